//! Finds the lineage of a bucket that sites share: a number that distinguishes it from earlier or unrelated buckets of
//! the same name. It is sent with each version, so that none reaches the wrong bucket.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{BucketId, BucketName, Catalog, CatalogError, Consistency};

const STALE: Consistency = Consistency::Stale;

/// The lineage to send. 0: the destination is not the same shared bucket at another site.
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
