//! Finds keys whose newer write would become noncurrent if two buckets were merged. Version IDs
//! without a time sort below all IDs with one, whatever their age.

use std::collections::VecDeque;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::{ListItem, ListPage, ListVersions, ListedVersion, queries};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::id::order::TIME_MAX;
use vaultaire_proto::region::{FarBucket, RegionAnswer, RegionRequest};
use vaultaire_proto::site::call::DatedVersion;
use vaultaire_proto::{BucketId, Catalog, Consistency, ObjectKey, VersionId};
use vaultaire_storage::region::{Region, RegionError};

const PAGE: usize = 5000;
const DURATION_MAX: Duration = Duration::from_secs(6 * 3600);

/// The place in a listing after a key and a version ID. None: its start.
pub(crate) type Position = Option<(ObjectKey, VersionId)>;

#[derive(Debug, Default)]
pub(crate) struct Page {
    pub versions: Vec<DatedVersion>,
    pub has_more: bool,
}

/// The versions of a bucket, by key and newest first.
#[async_trait]
pub(crate) trait Listing: Sync {
    /// The error is a complete clause.
    async fn page(&self, after: Position) -> Result<Page, String>;
}

pub(crate) struct LocalListing<'a> {
    pub catalog: &'a dyn Catalog,
    pub bucket: BucketId,
}

pub(super) struct RegionListing<'a> {
    pub remote: &'a str,
    pub region: &'a dyn Region,
    pub bucket: &'a FarBucket,
}

#[async_trait]
impl Listing for LocalListing<'_> {
    async fn page(&self, after: Position) -> Result<Page, String> {
        let (key_marker, version_marker) =
            after.map(|(key, id)| (key.to_string(), VersionSelector::Id(id))).unzip();
        let list = ListVersions {
            bucket: self.bucket,
            key_marker: key_marker.unwrap_or_default(),
            version_marker,
            limit: PAGE,
            ..ListVersions::default()
        };
        let page = queries::list_versions(self.catalog, Consistency::Linearizable, list).await;
        page.map(dated).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Listing for RegionListing<'_> {
    async fn page(&self, after: Position) -> Result<Page, String> {
        let request = RegionRequest::List { of: self.bucket.clone(), after };
        let error = match region_clients::ask(self.region, request).await {
            Ok(RegionAnswer::Listed { page, .. }) => return Ok(dated(page)),
            Ok(other) => RegionError::unexpected(&other),
            Err(error) => error,
        };
        Err(format!("{} {error}", self.remote))
    }
}

fn dated(page: ListPage<ListedVersion>) -> Page {
    let versions = page.items.into_iter().filter_map(|item| {
        let ListItem::Entry(ListedVersion { key, entry, .. }) = item else { return None };
        Some(DatedVersion { key, id: entry.id(), modified: entry.modified() })
    });
    Page { versions: versions.collect(), has_more: page.truncated }
}

/// Reads a listing forwards, and skips the pages that it does not need.
struct Cursor<'a> {
    listing: &'a dyn Listing,
    versions: VecDeque<DatedVersion>,
    has_more: bool,
}

impl<'a> Cursor<'a> {
    fn new(listing: &'a dyn Listing) -> Self {
        Self { listing, versions: VecDeque::new(), has_more: true }
    }

    async fn first_after(&mut self, position: Position) -> Result<Option<DatedVersion>, String> {
        while self.versions.front().is_some_and(|version| !is_after(version, &position)) {
            self.versions.pop_front();
        }

        if self.versions.is_empty() && self.has_more {
            let page = self.listing.page(position).await?;
            if page.versions.is_empty() && page.has_more {
                return Err("a listing has ended early".to_owned());
            }
            self.versions = page.versions.into();
            self.has_more = page.has_more;
        }
        Ok(self.versions.front().cloned())
    }
}

fn is_after(version: &DatedVersion, position: &Position) -> bool {
    position
        .as_ref()
        .is_none_or(|(key, id)| version.key > *key || version.key == *key && version.id < *id)
}

/// Compares the newest versions of all common keys. An error means that the order is unknown.
pub(crate) async fn first_misordered(
    one: &dyn Listing,
    other: &dyn Listing,
) -> Result<Option<ObjectKey>, String> {
    let before = |key: &ObjectKey| Some((key.clone(), VersionId::last_at(TIME_MAX)));
    let deadline = Instant::now() + DURATION_MAX;
    let mut one = Cursor::new(one);
    let mut other = Cursor::new(other);

    let mut position = None;
    while Instant::now() < deadline {
        let Some(own) = one.first_after(position).await? else { return Ok(None) };
        let Some(far) = other.first_after(before(&own.key)).await? else { return Ok(None) };

        if far.key != own.key {
            position = before(&far.key);
        } else if sinks_below(&own, &far) || sinks_below(&far, &own) {
            return Ok(Some(own.key));
        } else {
            position = Some((own.key, VersionId::default()));
        }
    }
    Err(format!("the comparison has not ended within {} hours", DURATION_MAX.as_secs() / 3600))
}

fn sinks_below(version: &DatedVersion, other: &DatedVersion) -> bool {
    version.id.time().is_none() && version.id < other.id && version.modified > other.modified
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::TimeMs;

    use super::*;

    #[async_trait]
    impl Listing for Vec<DatedVersion> {
        async fn page(&self, after: Position) -> Result<Page, String> {
            let rest = &self[self.partition_point(|version| !is_after(version, &after))..];
            let versions = rest.iter().take(PAGE).cloned().collect();
            Ok(Page { versions, has_more: rest.len() > PAGE })
        }
    }

    fn bucket(numbers: impl Iterator<Item = u32>, id: VersionId, at: u64) -> Vec<DatedVersion> {
        let key = |number| ObjectKey::parse(&format!("{number:06}")).unwrap();
        numbers.map(|number| DatedVersion { key: key(number), id, modified: TimeMs(at) }).collect()
    }

    #[tokio::test]
    async fn the_last_common_key_of_large_buckets_is_compared() {
        let mut untimed = bucket(0..30_001, VersionId { generation: 1, index: 9, sub: 0 }, 10);
        let timed = bucket((0..40_000).step_by(3), VersionId::last_at(TimeMs(20)), 20);
        assert_eq!(first_misordered(&untimed, &timed).await, Ok(None));

        untimed[30_000].modified = TimeMs(30);
        let last = Ok(Some(untimed[30_000].key.clone()));
        assert_eq!(first_misordered(&untimed, &timed).await, last);
        assert_eq!(first_misordered(&timed, &untimed).await, last);
    }
}
