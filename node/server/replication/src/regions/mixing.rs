//! Finds keys whose newer write would become noncurrent if two buckets were merged. Version IDs
//! without a time sort below all IDs with one, whatever their age.

use std::collections::BTreeMap;

use vaultaire_data::region_clients;
use vaultaire_proto::catalog::{ListItem, ListPage, ListVersions, ListedVersion, queries};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::region::{FarBucket, RegionAnswer, RegionRequest};
use vaultaire_proto::{BucketId, Catalog, CatalogError, Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_storage::region::{Region, RegionError};

const PAGE: usize = 5000;
/// A request waits for the comparison, so only the start of each bucket is read.
const PAGES_MAX: usize = 4;

/// The ID and the time of the newest entry of each key.
#[derive(Debug, Default)]
pub(super) struct NewestEntries(BTreeMap<ObjectKey, (VersionId, TimeMs)>);

impl NewestEntries {
    pub(super) async fn here(
        catalog: &dyn Catalog,
        bucket: BucketId,
    ) -> Result<Self, CatalogError> {
        let mut newest = Self::default();
        let mut list = ListVersions { bucket, limit: PAGE, ..ListVersions::default() };

        for _ in 0..PAGES_MAX {
            let page = queries::list_versions(catalog, Consistency::Linearizable, list).await?;
            let Some((key, id)) = newest.add(page) else { break };
            list = ListVersions {
                bucket,
                key_marker: key.to_string(),
                version_marker: Some(VersionSelector::Id(id)),
                limit: PAGE,
                ..ListVersions::default()
            };
        }
        Ok(newest)
    }

    pub(super) async fn there(
        region: &dyn Region,
        bucket: &FarBucket,
    ) -> Result<Self, RegionError> {
        let mut newest = Self::default();
        let mut after = None;

        for _ in 0..PAGES_MAX {
            let request = RegionRequest::List { of: bucket.clone(), after };
            after = match region_clients::ask(region, request).await? {
                RegionAnswer::Listed { page, .. } => newest.add(page),
                other => return Err(RegionError::unexpected(&other)),
            };
            if after.is_none() {
                break;
            }
        }
        Ok(newest)
    }

    /// Returns the position after which the next page begins, if there is one.
    fn add(&mut self, page: ListPage<ListedVersion>) -> Option<(ObjectKey, VersionId)> {
        let mut last = None;
        for item in page.items {
            let ListItem::Entry(ListedVersion { key, entry, .. }) = item else { continue };
            self.0.entry(key.clone()).or_insert((entry.id(), entry.modified()));
            last = Some((key, entry.id()));
        }
        last.filter(|_| page.truncated)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first key whose later write has an ID without a time, and whose earlier write has one with a time.
    pub(super) fn first_misordered(&self, other: &Self) -> Option<&ObjectKey> {
        self.0.iter().find_map(|(key, own)| {
            let far = other.0.get(key)?;
            (sinks_below(*own, *far) || sinks_below(*far, *own)).then_some(key)
        })
    }
}

fn sinks_below(
    (id, modified): (VersionId, TimeMs),
    (other_id, other_modified): (VersionId, TimeMs),
) -> bool {
    id.time().is_none() && other_id.time().is_some() && modified > other_modified
}
