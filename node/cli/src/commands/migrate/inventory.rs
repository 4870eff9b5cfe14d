//! Counts the versions that a source bucket lists, page by page, for the plan of `vaultaire migrate`. It can also
//! send a HEAD for each version, since a standard listing does not show encryption.

use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Method, StatusCode};
use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_storage::source_bucket::histories::HistoryListing;
use vaultaire_storage::source_bucket::listing::{KeyRange, ListedOriginal, Listing, Scope};
use vaultaire_storage::source_bucket::{SourceRequest, ownership_marker};

use super::session::Session;
use super::source::{BucketAtSource, failed};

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
    /// The largest number of versions of one key.
    pub key_versions_max: u64,
    pub archived: Finding,
    /// The HEAD was refused, as it is for SSE-C.
    pub unreadable: Finding,
    /// The version ID of that example, in a versioned bucket.
    pub unreadable_id: Option<String>,
    /// Objects that the source lists under a different key than their own.
    pub mislisted: Finding,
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
    /// A HEAD only where the listing does not rule out encryption.
    Encryption,
    Headers,
}

enum Head {
    Plain,
    Encrypted,
    Refused,
    Absent,
}

/// A key, with a version ID if the bucket is versioned.
type VersionName<'a> = (&'a str, Option<&'a str>);

/// The pages of all versions with data, without the cluster's ownership marker.
pub struct Versions<'a>(Listing<'a>);

impl<'a> Versions<'a> {
    pub fn new(bucket: &'a BucketAtSource, versioning: &str) -> Self {
        let current = Scope::CurrentObjects(KeyRange::default());
        let scope = if versioning.is_empty() { current } else { Scope::AllVersions };
        Self(Listing::new(&bucket.client, scope))
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<ListedOriginal>>, Error> {
        let mut page = self.0.next_page().await.map_err(failed)?;
        if let Some(page) = &mut page {
            page.retain(|listed| listed.key != ownership_marker::KEY);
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
        bucket: &BucketAtSource,
        versioning: &str,
        depth: Depth,
    ) -> Result<Self, Error> {
        let mut inventory = Self::default();
        let mut versions = Versions::new(bucket, versioning);
        if depth == Depth::Encryption {
            versions = Versions(versions.0.with_metadata());
        }
        let mut reads_histories = false;

        while let Some(page) = versions.next_page().await? {
            for listed in &page {
                inventory.count(listed);
            }

            let unclear = page.iter().filter(|one| depth.needs_head(&one.key, one.is_unencrypted));
            let names: Vec<VersionName<'_>> = unclear.map(|one| (one.key.as_str(), None)).collect();
            if versioning.is_empty() {
                inventory.read_headers(bucket, &names).await?;
            } else {
                reads_histories |= !names.is_empty();
            }

            session.show(
                &bucket.name,
                "listing",
                &format!("{} versions", inventory.totals.versions),
            );
        }

        if reads_histories {
            inventory.read_histories(session, bucket, depth).await?;
        }
        Ok(inventory)
    }

    /// Only this kind of listing has the version IDs.
    async fn read_histories(
        &mut self,
        session: &Session,
        bucket: &BucketAtSource,
        depth: Depth,
    ) -> Result<(), Error> {
        let mut listing = HistoryListing::new(&bucket.client, "");
        let mut count = 0;

        while let Some(histories) = listing.next_page().await.map_err(failed)? {
            let mut names = Vec::new();
            for history in histories.iter().filter(|one| depth.needs_head(one.key.as_str(), false))
            {
                for version in history.versions.iter().filter(|version| version.etag.is_some()) {
                    let id = version.id.as_deref().unwrap_or("null");
                    names.push((history.key.as_str(), Some(id)));
                }
            }

            self.read_headers(bucket, &names).await?;
            count += names.len();
            session.show(&bucket.name, "reading headers", &format!("{count} versions"));
        }
        Ok(())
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
        bucket: &BucketAtSource,
        names: &[VersionName<'_>],
    ) -> Result<(), Error> {
        let heads = Vec::from_iter(names.iter().map(|name| head(bucket, *name)));
        let heads: Vec<Head> = stream::iter(heads).buffered(HEADS_AT_ONCE).try_collect().await?;

        for (name, head) in names.iter().zip(heads) {
            self.record(*name, head);
        }
        Ok(())
    }

    fn record(&mut self, (key, id): VersionName<'_>, head: Head) {
        match head {
            Head::Encrypted => self.has_encrypted = true,
            Head::Refused => {
                if self.unreadable.count == 0 {
                    self.unreadable_id = id.map(str::to_owned);
                }
                self.unreadable.add(key);
            }
            Head::Absent if may_be_mislisted(key) => self.mislisted.add(key),
            // An application may have deleted it since the listing.
            Head::Plain | Head::Absent => {}
        }
    }
}

impl Depth {
    fn needs_head(self, key: &str, is_unencrypted: bool) -> bool {
        match self {
            Self::Headers => true,
            Self::Encryption if !is_unencrypted => true,
            Self::Encryption | Self::Listing => may_be_mislisted(key),
        }
    }
}

/// SeaweedFS lists this character in place of those that XML cannot hold.
fn may_be_mislisted(key: &str) -> bool {
    key.contains(char::REPLACEMENT_CHARACTER)
}

async fn head(bucket: &BucketAtSource, (key, id): VersionName<'_>) -> Result<Head, Error> {
    let refusals = [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN];
    let query = Vec::from_iter(id.map(|id| ("versionId", id)));
    let request = SourceRequest { method: Method::HEAD, key, query, ..SourceRequest::default() };

    let head = match bucket.client.send(request).await {
        Ok(answer) if answer.headers().contains_key("x-amz-server-side-encryption") => {
            Head::Encrypted
        }
        Ok(_) => Head::Plain,
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => Head::Absent,
        Err(error) if refusals.iter().any(|status| error.has_status(*status)) => Head::Refused,
        Err(error) => return Err(failed(error)),
    };
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absent_key_with_a_replaced_character_is_mislisted() {
        let mut inventory = Inventory::default();
        inventory.record(("deleted", None), Head::Absent);
        inventory.record(("real\u{fffd}", None), Head::Plain);
        inventory.record(("control\u{fffd}", Some("1")), Head::Absent);

        assert_eq!(inventory.mislisted.count, 1);
        assert_eq!(inventory.mislisted.example, "control\u{fffd}");
    }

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
