//! Identifies the bucket that sites share, so that no version reaches another bucket of that name.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{BucketId, BucketName, Catalog, CatalogError, Consistency};

const STALE: Consistency = Consistency::Stale;

/// The lineage of a bucket that is sent to its own copy at another site. 0: the destination is not that.
pub async fn shared_epoch(
    catalog: &dyn Catalog,
    bucket: BucketId,
    remote: &str,
    destination: &BucketName,
) -> Result<u64, CatalogError> {
    let row = queries::bucket_by_id(catalog, STALE, bucket).await?;
    if !row.is_some_and(|row| row.rules.has_site_replicas && row.name == *destination) {
        return Ok(0);
    }

    let query = SiteQuery::Entry { subject: SubjectKind::Member.named(remote) };
    let site = queries::sites(catalog, STALE, query).await?.entries.pop();
    if site.and_then(|entry| entry.member()).is_none_or(|site| site.is_pending) {
        return Ok(0);
    }

    let query = SiteQuery::Entry { subject: SubjectKind::Bucket.named(destination.as_str()) };
    let entry = queries::sites(catalog, STALE, query).await?.entries.pop();
    Ok(entry.map_or(0, |entry| entry.lineage()))
}
