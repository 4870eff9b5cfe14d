//! Lists the versions and delete markers of a bucket, page by page.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, ListedVersion, queries};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::{BucketId, Catalog, Consistency};

/// The query for the next page. None: the listing is complete.
#[derive(Debug)]
pub struct VersionPages(Option<ListVersions>);

impl VersionPages {
    pub fn new(bucket: BucketId, prefix: String, limit: usize) -> Self {
        Self(Some(ListVersions { bucket, prefix, limit, ..ListVersions::default() }))
    }

    pub async fn next(
        &mut self,
        catalog: &dyn Catalog,
    ) -> Result<Option<Vec<ListedVersion>>, Error> {
        let Some(list) = self.0.take() else { return Ok(None) };
        let page = queries::list_versions(catalog, Consistency::Linearizable, list.clone()).await?;

        let mut versions = Vec::new();
        for item in page.items {
            let ListItem::Entry(listed) = item else { continue };
            versions.push(listed);
        }

        self.0 = versions.last().filter(|_| page.truncated).map(|last| ListVersions {
            key_marker: last.key.to_string(),
            version_marker: Some(VersionSelector::Id(last.entry.id())),
            ..list
        });
        Ok(Some(versions))
    }

    pub fn is_complete(&self) -> bool {
        self.0.is_none()
    }
}
