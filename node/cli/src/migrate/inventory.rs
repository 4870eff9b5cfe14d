//! Counts what a source bucket lists, a page at a time. A dry run also sends a HEAD for each current
//! object, since a listing does not show encryption.

use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Method, StatusCode};
use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_storage::origin::listing::{KeyRange, ListedOriginal, Listing, Scope};
use vaultaire_storage::origin::{OriginRequest, deed};

use super::session::Session;
use super::source::{SourceBucket, failed};

const HEADS_AT_ONCE: usize = 32;
const SAMPLE_KEYS_MAX: usize = 64;
const ARCHIVE_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// Delete markers are not counted.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Totals {
    pub objects: u64,
    pub versions: u64,
    pub size_bytes: u64,
}

#[derive(Debug, Default)]
pub struct Inventory {
    pub totals: Totals,
    /// The longest history of one key.
    pub key_versions_max: u64,
    pub archived: Finding,
    /// The HEAD was refused, as it is for SSE-C.
    pub unreadable: Finding,
    pub has_encrypted: bool,
    /// Current objects with data, by key and size, for the estimate.
    pub sample: Vec<(String, u64)>,
    pub largest: Option<(String, u64)>,
    last_key: String,
    last_key_versions: u64,
}

/// Objects of one kind.
#[derive(Debug, Default)]
pub struct Finding {
    pub count: u64,
    pub example: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    Listing,
    Headers,
}

enum Head {
    Plain,
    Encrypted,
    Refused,
}

/// The pages of all versions with data, without the cluster's ownership marker.
pub struct Versions<'a>(Listing<'a>);

impl<'a> Versions<'a> {
    pub fn new(bucket: &'a SourceBucket, versioning: &str) -> Self {
        let current = Scope::CurrentObjects(KeyRange::default());
        let scope = if versioning.is_empty() { current } else { Scope::AllVersions };
        Self(Listing::new(&bucket.client, scope))
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<ListedOriginal>>, Error> {
        let mut page = self.0.next_page().await.map_err(failed)?;
        if let Some(page) = &mut page {
            page.retain(|listed| listed.key != deed::KEY);
        }
        Ok(page)
    }
}

impl Totals {
    pub fn count(&mut self, listed: &ListedOriginal) {
        self.objects += u64::from(listed.is_latest);
        self.versions += 1;
        self.size_bytes = self.size_bytes.saturating_add(listed.size_bytes);
    }
}

impl Finding {
    pub fn add(&mut self, key: &str) {
        if self.count == 0 {
            key.clone_into(&mut self.example);
        }
        self.count += 1;
    }
}

impl Inventory {
    pub async fn take(
        session: &Session,
        bucket: &SourceBucket,
        versioning: &str,
        depth: Depth,
    ) -> Result<Self, Error> {
        let mut inventory = Self::default();
        let mut versions = Versions::new(bucket, versioning);

        while let Some(page) = versions.next_page().await? {
            for listed in &page {
                inventory.count(listed);
            }
            if depth == Depth::Headers {
                inventory.read_headers(bucket, &page).await?;
            }
            session.show(
                &bucket.name,
                "listing",
                &format!("{} versions", inventory.totals.versions),
            );
        }
        Ok(inventory)
    }

    fn count(&mut self, listed: &ListedOriginal) {
        self.totals.count(listed);

        if self.last_key != listed.key {
            self.last_key.clone_from(&listed.key);
            self.last_key_versions = 0;
        }
        self.last_key_versions += 1;
        self.key_versions_max = self.key_versions_max.max(self.last_key_versions);

        if ARCHIVE_CLASSES.contains(&listed.storage_class.as_str()) {
            self.archived.add(&listed.key);
        } else if listed.is_latest && listed.size_bytes > 0 {
            self.add_to_sample(listed);
        }
    }

    fn add_to_sample(&mut self, listed: &ListedOriginal) {
        if self.sample.len() < SAMPLE_KEYS_MAX {
            self.sample.push((listed.key.clone(), listed.size_bytes));
        }
        if self.largest.as_ref().is_none_or(|(_, size_bytes)| *size_bytes < listed.size_bytes) {
            self.largest = Some((listed.key.clone(), listed.size_bytes));
        }
    }

    async fn read_headers(
        &mut self,
        bucket: &SourceBucket,
        page: &[ListedOriginal],
    ) -> Result<(), Error> {
        let keys = page.iter().filter(|listed| listed.is_latest).map(|listed| listed.key.as_str());
        let heads = Vec::from_iter(keys.map(|key| head(bucket, key)));
        let mut heads = stream::iter(heads).buffered(HEADS_AT_ONCE);

        while let Some((key, head)) = heads.try_next().await? {
            match head {
                Head::Plain => {}
                Head::Encrypted => self.has_encrypted = true,
                Head::Refused => self.unreadable.add(key),
            }
        }
        Ok(())
    }
}

async fn head<'a>(bucket: &SourceBucket, key: &'a str) -> Result<(&'a str, Head), Error> {
    let refusals = [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN];
    let request = OriginRequest { method: Method::HEAD, key, ..OriginRequest::default() };

    let head = match bucket.client.send(request).await {
        Ok(answer) if answer.headers().contains_key("x-amz-server-side-encryption") => {
            Head::Encrypted
        }
        Ok(_) => Head::Plain,
        // An application has deleted it since the listing.
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => Head::Plain,
        Err(error) if refusals.iter().any(|status| error.has_status(*status)) => Head::Refused,
        Err(error) => return Err(failed(error)),
    };
    Ok((key, head))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_counted_by_key_and_archives_are_not_sampled() {
        let mut inventory = Inventory::default();
        for (key, size_bytes, is_latest, class) in
            [("a", 5, true, ""), ("a", 9, false, ""), ("b", 70, true, "GLACIER")]
        {
            inventory.count(&ListedOriginal {
                key: key.to_owned(),
                size_bytes,
                is_latest,
                storage_class: class.to_owned(),
                ..ListedOriginal::default()
            });
        }

        let Totals { objects, versions, size_bytes } = inventory.totals;
        assert_eq!((objects, versions, size_bytes, inventory.key_versions_max), (2, 3, 84, 2));
        assert_eq!(inventory.archived.example, "b");
        assert_eq!(inventory.largest, Some(("a".to_owned(), 5)));
    }
}
