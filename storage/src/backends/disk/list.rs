//! Lists a disk's keys in order, with memory for only one page. The file system returns a folder's entries
//! unordered, so each pass over a folder keeps only the smallest ones that the page can need.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;

use rustix::fs::AtFlags;
use rustix::io::Errno;
use vaultaire_proto::BackendKey;

use super::directories::each_entry;
use super::layout::{BlobLocation, blob_name, is_segment, join};
use super::pack;
use super::root::DiskRoot;
use crate::backend::ListedBlob;
use crate::error::Error;

/// How many entries a pass keeps beyond what a page needs, since folders may turn out to be empty.
const SPARE_ENTRIES: usize = 64;

/// One page of the keys that begin with `prefix` and come after `after`.
pub fn page(
    root: &DiskRoot,
    prefix: &str,
    after: Option<&BackendKey>,
    limit: usize,
) -> Result<Vec<ListedBlob>, Error> {
    let view = if prefix.starts_with(pack::UNINDEXED) { View::UnindexedPacks } else { View::Blobs };
    let prefix = view.path_of(prefix);
    let after = after.map(|after| view.path_of(after.as_str()));

    let (folder, _rest) = prefix.rsplit_once('/').unwrap_or(("", prefix));
    if !folder.is_empty() && !folder.split('/').all(is_segment) {
        // No key can have this prefix, and no path may be made of it.
        return Ok(Vec::new());
    }
    let mut walk = Walk { root, view, prefix, after, limit, found: Vec::new() };
    walk.folder(folder).map_err(|error| Error::file(root.id, "list", prefix, error))?;
    Ok(walk.found)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum View {
    Blobs,
    UnindexedPacks,
}

impl View {
    fn key_prefix(self) -> &'static str {
        match self {
            Self::Blobs => "",
            Self::UnindexedPacks => pack::UNINDEXED,
        }
    }

    fn path_of(self, key: &str) -> &str {
        key.strip_prefix(self.key_prefix()).unwrap_or(key)
    }
}

struct Walk<'walk> {
    root: &'walk DiskRoot,
    view: View,
    prefix: &'walk str,
    after: Option<&'walk str>,
    limit: usize,
    found: Vec<ListedBlob>,
}

/// The entries of a folder in the order of keys. A blob is sorted by its key, and a folder by its
/// path and a slash, which every key below it begins with. A member of a pack comes with its size.
type Entries = BTreeMap<String, Option<u64>>;

impl Walk<'_> {
    /// Visits one folder. The recursion ends, since a key has at most as many segments as bytes.
    fn folder(&mut self, path: &str) -> io::Result<()> {
        let mut passed: Option<String> = None;
        while self.found.len() < self.limit {
            let keep = self.limit - self.found.len() + SPARE_ENTRIES;
            let entries = self.smallest(path, passed.as_deref(), keep)?;
            let was_all = entries.len() < keep;
            for (sorted, size_bytes) in entries {
                if self.found.len() == self.limit {
                    return Ok(());
                }
                match sorted.strip_suffix('/') {
                    Some(folder) => self.folder(folder)?,
                    None => self.blob(&sorted, size_bytes)?,
                }
                passed = Some(sorted);
            }
            if was_all {
                return Ok(());
            }
        }
        Ok(())
    }

    /// The smallest entries of a folder after `passed`.
    fn smallest(&self, path: &str, passed: Option<&str>, keep: usize) -> io::Result<Entries> {
        let (mut entries, mut packs) = (Entries::new(), Vec::new());
        let mut offer = |sorted: &str, size_bytes| {
            let is_beyond = |(last, _): (&String, _)| sorted > last.as_str();
            if entries.len() == keep && entries.last_key_value().is_some_and(is_beyond) {
                return;
            }

            if passed.is_none_or(|passed| sorted > passed) && self.wants(sorted) {
                entries.insert(sorted.to_owned(), size_bytes);
            }
            if entries.len() > keep {
                entries.pop_last();
            }
        };
        each_entry(self.root.directories.top(), path, |name, is_folder| {
            match sort_text(path, name, is_folder) {
                Some(sorted) if is_folder || self.view == View::Blobs => offer(&sorted, None),
                None if !is_folder => {
                    packs.extend(pack::number_in(name).map(|number| (number, join(path, name))))
                }
                Some(_) | None => {}
            }
        })?;

        // Earlier packs mostly have smaller keys, so later members are refused without an allocation.
        packs.sort_unstable();
        let mut key = format!("{path}/");
        let folder_bytes = key.len();

        for (number, pack) in packs {
            let listed = match self.view {
                View::Blobs => pack::read::sizes(self.root, &pack)?,
                View::UnindexedPacks => {
                    let size_bytes = pack::read::size_if_unindexed(self.root, &pack)?;
                    Vec::from_iter(size_bytes.map(|size_bytes| (number, size_bytes)))
                }
            };
            for (number, size_bytes) in listed {
                key.truncate(folder_bytes);
                // Writing to a string cannot fail.
                let _ = write!(key, "{number}");
                offer(&key, Some(size_bytes));
            }
        }
        Ok(entries)
    }

    /// Whether the page may need a blob, or a folder for what is in it.
    fn wants(&self, sorted: &str) -> bool {
        let is_folder = sorted.ends_with('/');
        let has_prefix =
            sorted.starts_with(self.prefix) || (is_folder && self.prefix.starts_with(sorted));
        let is_later = |after: &str| sorted > after || (is_folder && after.starts_with(sorted));
        has_prefix && self.after.is_none_or(is_later)
    }

    fn blob(&mut self, key: &str, packed_bytes: Option<u64>) -> io::Result<()> {
        let Ok(key) = BackendKey::parse(&[self.view.key_prefix(), key].concat()) else {
            return Ok(());
        };
        if let Some(size_bytes) = packed_bytes {
            self.found.push(ListedBlob { key, size_bytes });
            return Ok(());
        }
        let path = BlobLocation::of(&key).path();
        match rustix::fs::statat(self.root.directories.top(), path, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => {
                let size_bytes = u64::try_from(stat.st_size).unwrap_or(0);
                self.found.push(ListedBlob { key, size_bytes });
                Ok(())
            }
            // Deleted since the folder was read.
            Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn sort_text(path: &str, name: &str, is_folder: bool) -> Option<String> {
    match is_folder {
        true => is_segment(name).then(|| format!("{}/", join(path, name))),
        false => Some(join(path, blob_name(name)?)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use std::path::Path;

    use proptest::prelude::*;

    use super::super::settings::Settings;
    use super::*;
    use crate::identity::ExpectedIdentity;

    fn disk(path: &Path) -> DiskRoot {
        DiskRoot::open(path, &Settings::of_test(path, ExpectedIdentity::FreshOrOurs).into())
            .unwrap()
    }

    fn place_empty_blob(folder: &Path, key: &BackendKey) {
        let file = folder.join("blobs").join(BlobLocation::of(key).path());
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, b"").unwrap();
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn pages_are_the_sorted_keys(
            keys in proptest::collection::btree_set("[ab.0-]{1,3}(/[ab.0-]{1,2}){0,2}", 0..24),
            prefix in "[ab.0-]{0,2}(/[ab.0-]{0,1}){0,1}",
            limit in 1_usize..6,
        ) {
            let keys: BTreeSet<BackendKey> = keys.iter().filter_map(|key| BackendKey::parse(key).ok()).collect();
            let folder = tempfile::tempdir().unwrap();
            let root = disk(folder.path());
            for key in &keys {
                place_empty_blob(folder.path(), key);
            }
            let mut listed = Vec::new();
            loop {
                let next = page(&root, &prefix, listed.last(), limit).unwrap();
                prop_assert!(next.len() <= limit);
                if next.is_empty() {
                    break;
                }
                listed.extend(next.into_iter().map(|row| row.key));
            }
            let expected: Vec<_> = keys.into_iter().filter(|key| key.as_str().starts_with(&prefix)).collect();
            prop_assert_eq!(listed, expected);
        }
    }

    #[test]
    fn a_pass_that_meets_only_empty_folders_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        let root = disk(folder.path());
        for number in 0..3 * SPARE_ENTRIES {
            std::fs::create_dir_all(folder.path().join(format!("blobs/a/{number:05}"))).unwrap();
        }
        let last = BackendKey::parse("a/z").unwrap();
        place_empty_blob(folder.path(), &last);
        let found = page(&root, "a/", None, 1).unwrap();
        assert_eq!(found, [ListedBlob { key: last, size_bytes: 0 }]);
    }

    #[test]
    fn a_prefix_cannot_leave_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let root = disk(folder.path());
        for prefix in ["../", "/", "a/../../", "a//b"] {
            assert_eq!(page(&root, prefix, None, 10).unwrap(), [], "{prefix}");
        }
    }
}
