//! Keeps site replication from enabling versioning on a migrated bucket. A bucket begins to replicate when its
//! migration ends, and the applications, quota and policies of an unversioned one rely on deletions being final.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{BucketName, Catalog};
use vaultaire_router::sites;

use crate::FRESH;

/// Why an unversioned bucket must not be migrated to this name, with the next steps.
pub async fn versioning_conflict(
    catalog: &dyn Catalog,
    name: &BucketName,
) -> Result<Option<String>, Error> {
    // The join of a second site announces its own effect on versioning.
    let members = sites::members(catalog).await?.entries;
    if members.iter().filter_map(SiteEntry::member).count() < 2 {
        return Ok(None);
    }

    let query = SiteQuery::Entry { subject: SubjectKind::Bucket.named(name.as_str()) };
    let entry = queries::sites(catalog, FRESH, query).await?.entries.pop();
    if entry.is_some_and(|entry| entry.is_excluded()) {
        return Ok(None);
    }

    Ok(Some(format!(
        "site replication enables versioning, which this bucket does not have. Overwritten and \
         deleted objects would then count towards its quota, and could be read by version ID, until \
         a lifecycle rule expires noncurrent versions. To keep it unversioned and only at this site, \
         run `vaultaire site bucket {name} --exclude`. To replicate it, enable versioning at the \
         source before the cutover, or exclude it now and use --include after the migration"
    )))
}
