//! Lists the current objects of a source bucket in S3's order, also if the store lists folder by folder.
//!
//! Such a store sorts the names within each folder, so `docs/a` comes before `docs.html`, although a
//! dot sorts before a slash. Here each folder is listed with a delimiter, and a subfolder is entered
//! only after all names that sort before it. That costs a request for each folder.

use std::collections::BTreeMap;

use super::SourceClient;
use super::listing::{FolderPage, KeyRange, ListedOriginal, Listing, Scope, folder_page};
use super::refusal::SourceError;
use crate::provider::Support;

/// A page ends after so many objects, or after so many requests if it has an object.
const PAGE_OBJECTS_MAX: usize = 1000;
const PAGE_REQUESTS_MAX: usize = 50;

/// The caller must still check the order, because an unknown provider's listing is passed through unchanged.
#[derive(Debug)]
pub struct SortedListing<'a> {
    client: &'a SourceClient,
    source: Source<'a>,
}

#[derive(Debug)]
enum Source<'a> {
    Flat(Listing<'a>),
    Folders(Walk<'a>),
}

#[derive(Debug)]
struct Walk<'a> {
    after: &'a str,
    /// From the top of the bucket to the folder that is being listed.
    path: Vec<Folder>,
}

#[derive(Debug)]
struct Folder {
    prefix: String,
    start_after: String,
    /// The token of the next page. Empty: the first page. `None`: the last page was read.
    token: Option<String>,
    /// The greatest name so far, without a final slash. All entries still to come are greater.
    horizon: String,
    /// Objects by their keys, and subfolders by their prefixes, each with its marker object if that
    /// is known.
    entries: BTreeMap<String, Option<ListedOriginal>>,
}

impl<'a> SortedListing<'a> {
    /// Lists the keys after `after`. The client must have had a response from its store, since that
    /// identifies the provider.
    pub fn new(client: &'a SourceClient, after: &'a str) -> Self {
        let source = if client.capabilities().sorted_listing == Support::No {
            Source::Folders(Walk::new(after))
        } else {
            let after = Some(after).filter(|key| !key.is_empty());
            let range = KeyRange { after, ..KeyRange::default() };
            Source::Flat(Listing::new(client, Scope::CurrentObjects(range)))
        };

        Self { client, source }
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<ListedOriginal>>, SourceError> {
        let walk = match &mut self.source {
            Source::Flat(listing) => return listing.next_page().await,
            Source::Folders(walk) => walk,
        };

        let mut objects = Vec::new();
        let mut requests = 0;
        while let Some(folder) = walk.advance(&mut objects) {
            let has_waited = requests >= PAGE_REQUESTS_MAX && !objects.is_empty();
            if has_waited || objects.len() >= PAGE_OBJECTS_MAX {
                break;
            }

            let token = folder.token.as_deref().unwrap_or_default();
            let page = folder_page(self.client, &folder.prefix, &folder.start_after, token).await?;
            walk.add(page);
            requests += 1;
        }

        Ok((!objects.is_empty()).then_some(objects))
    }
}

impl<'a> Walk<'a> {
    fn new(after: &'a str) -> Self {
        Self { after, path: vec![Folder::new(String::new(), after)] }
    }

    /// Collects objects until a folder needs its next page, and returns that folder. None: the end.
    fn advance(&mut self, objects: &mut Vec<ListedOriginal>) -> Option<&Folder> {
        loop {
            let folder = self.path.last_mut()?;
            let is_complete = folder.token.is_none();
            let next = folder.entries.first_entry();
            let next = next.filter(|entry| is_complete || *entry.key() <= folder.horizon);

            match next.map(|entry| entry.remove_entry()) {
                Some((key, Some(object))) if !key.ends_with('/') || key == folder.prefix => {
                    objects.push(object);
                }
                // Some releases of SeaweedFS list a folder that has a marker only as that object.
                Some((prefix, marker)) => {
                    let mut subfolder = Folder::new(prefix.clone(), self.after);
                    subfolder.entries.extend(marker.map(|marker| (prefix, Some(marker))));
                    self.path.push(subfolder);
                }
                None if is_complete => _ = self.path.pop(),
                None => return self.path.last(),
            }
        }
    }

    /// Takes the page that `advance` has asked for.
    fn add(&mut self, page: FolderPage) {
        let Some(folder) = self.path.last_mut() else { return };
        folder.token = page.token;

        let objects = page.objects.into_iter().map(|object| (object.key.clone(), Some(object)));
        let subfolders = page.folders.into_iter().filter(|prefix| *prefix != folder.prefix);

        for (name, object) in objects.chain(subfolders.map(|prefix| (prefix, None))) {
            let stem = name.strip_suffix('/').unwrap_or(&name);
            if stem > folder.horizon.as_str() {
                stem.clone_into(&mut folder.horizon);
            }

            if name.as_str() > self.after && name.starts_with(&folder.prefix) {
                let entry = folder.entries.entry(name).or_default();
                *entry = object.or(entry.take());
            }
        }
    }
}

impl Folder {
    fn new(prefix: String, after: &str) -> Self {
        let rest = after.strip_prefix(&prefix).unwrap_or_default();
        let name = rest.split('/').next().unwrap_or_default();

        // A listing that starts after `docs.html` skips the folder `docs/`, whose keys sort later.
        // So each such folder is tried, and so is the one that contains `after`.
        let stems = name.match_indices(|letter| letter < '/').map(|(end, _)| &name[..end]);
        let stems = stems.chain([name]).filter(|stem| !stem.is_empty());
        let entries = stems.map(|stem| (format!("{prefix}{stem}/"), None)).collect();

        let start_after = if name.is_empty() { String::new() } else { format!("{prefix}{name}") };
        Self { prefix, start_after, token: Some(String::new()), horizon: String::new(), entries }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 13] = [
        "d/",
        "d/x",
        "doc",
        "docs/a",
        "docs/s/x",
        "docs/s t/y",
        "docs/s.t",
        "docs-2/b",
        "docs-2.1/c",
        "docs.html",
        "docs0",
        "e/",
        "ü/z",
    ];

    /// Answers as SeaweedFS does: by names without their final slash.
    fn page_of(folder: &Folder, count: usize, lists_markers: bool) -> FolderPage {
        let token = folder.token.as_deref().filter(|token| !token.is_empty());
        let after = token.unwrap_or(&folder.start_after);

        let mut entries = BTreeMap::new();
        for key in KEYS {
            let Some(rest) = key.strip_prefix(&folder.prefix) else { continue };
            let stem = &key[..folder.prefix.len() + rest.find('/').unwrap_or(rest.len())];
            if stem > after {
                entries.insert(stem, stem != key);
            }
        }

        let mut page = FolderPage { objects: Vec::new(), folders: Vec::new(), token: None };
        for (stem, is_folder) in entries.iter().take(count) {
            page.token = (entries.len() > count).then(|| (*stem).to_owned());
            let prefix = format!("{stem}/");
            if *is_folder && lists_markers && KEYS.contains(&prefix.as_str()) {
                page.objects.push(ListedOriginal { key: prefix, ..Default::default() });
            } else if *is_folder {
                page.folders.push(prefix);
            } else {
                page.objects.push(ListedOriginal { key: (*stem).to_owned(), ..Default::default() });
            }
        }
        page
    }

    #[test]
    fn folders_are_merged_into_byte_order_from_any_key_on() {
        let absent = ["", "d", "docs", "docs-", "docs/", "docs/s", "docs.a/b", "zz"];
        for after in KEYS.into_iter().chain(absent) {
            let counts = [1, 2, 3, 100];
            for (count, lists_markers) in counts.into_iter().flat_map(|n| [(n, false), (n, true)]) {
                let mut walk = Walk::new(after);
                let mut objects = Vec::new();
                while let Some(folder) = walk.advance(&mut objects) {
                    let page = page_of(folder, count, lists_markers);
                    walk.add(page);
                }

                let mut expected = Vec::from_iter(KEYS.into_iter().filter(|key| *key > after));
                expected.sort_unstable();
                let listed = Vec::from_iter(objects.iter().map(|object| object.key.as_str()));
                assert_eq!(listed, expected, "after {after:?}, in pages of {count}");
            }
        }
    }
}
