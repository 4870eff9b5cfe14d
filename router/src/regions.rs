//! The parts of cross-region replication that clients see: headers with the replication status and progress, and
//! requests that wait or are refused while clients move from one region to another. `ops/replicate.rs` receives the
//! requests of other regions, and the node's workers send to them.

pub mod repairing;
pub mod owner_permissions;

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::row::replication::{self, RULE_PREFIX, RecoveryPoint};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{BucketId, Catalog, CatalogError, Consistency, shard_commands};

use crate::access::rules;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::http_date;
use crate::operation::S3Operation;

const STATUS: HeaderName = HeaderName::from_static("x-amz-replication-status");
const RECOVERY_POINT: HeaderName = HeaderName::from_static("x-vaultaire-replicated-until");

/// Sets `x-amz-replication-status`.
pub fn describe(headers: &mut HeaderMap, version: &Version) {
    if let Some(status) = status_name(version.replication.status) {
        headers.insert(STATUS, HeaderValue::from_static(status));
    }
}

pub fn status_name(status: ReplicationStatus) -> Option<&'static str> {
    match status {
        ReplicationStatus::Unasked | ReplicationStatus::Local => None,
        ReplicationStatus::Completed => Some("COMPLETED"),
        ReplicationStatus::Pending => Some("PENDING"),
        ReplicationStatus::Failed => Some("FAILED"),
        ReplicationStatus::Replica => Some("REPLICA"),
    }
}

/// Sets the header with the bucket's recovery point: the time up to which all writes of other regions have arrived.
/// An older recovery point is true too, so a stale read suffices.
pub async fn describe_recovery_point(
    ctx: &Context,
    bucket: &Bucket,
    headers: &mut HeaderMap,
) -> Result<(), Error> {
    let (catalog, stale) = (&*ctx.catalog, Consistency::Stale);
    if bucket.versioning == Versioning::Off || !queries::knows_regions(catalog, stale).await? {
        return Ok(());
    }
    let notes = queries::recovery_point_notes(catalog, stale).await?;
    let recovery_points =
        replication::recovery_points(&notes).into_iter().map(|(_, recovery_point)| recovery_point);
    let joined = recovery_points
        .filter(|recovery_point| recovery_point.bucket == bucket.id)
        .reduce(RecoveryPoint::and);
    let Some(RecoveryPoint { until: Some(until), except, .. }) = joined else { return Ok(()) };
    // The senders may not have heard of a loss yet.
    if repairing::is_repairing(ctx).await? {
        return Ok(());
    }
    let text = match except {
        0 => http_date::iso8601(until),
        _ => format!("{}; except={except}", http_date::iso8601(until)),
    };
    headers.extend(HeaderValue::try_from(text).map(|value| (RECOVERY_POINT, value)));
    Ok(())
}

/// Refuses a client's write to a bucket during its switchover to another region. The shard refuses a write that
/// passed this check earlier, since the bucket has changed.
pub fn check_no_switchover(ctx: &Context, bucket: &Bucket, call: &Call) -> Result<(), Error> {
    // ACLs and open uploads do not replicate, so no other region can revoke or abort them.
    let is_exempt = matches!(
        call.operation,
        S3Operation::Replicate | S3Operation::PutObjectAcl | S3Operation::AbortMultipartUpload
    );

    match bucket.rules.writes_blocked_until() {
        Some(until) if until > ctx.clock.now() && !is_exempt => Err(Error::slow_down(
            "The bucket is in a switchover to another region; try again, or write to that region.",
        )),
        Some(_) | None => Ok(()),
    }
}

/// Whether a bucket has versions of its own whose ids say nothing of their order in another region.
pub async fn had_versions(catalog: &dyn Catalog, bucket: BucketId) -> Result<bool, CatalogError> {
    for shard in shard_commands::shards(catalog) {
        let row = queries::shard_bucket(catalog, Consistency::Linearizable, shard, bucket).await?;
        let row =
            row.filter(|row| !row.has_only_timed_ids && (row.objects > 0 || row.size_bytes > 0));
        if row.is_some_and(|row| row.shared.is_none_or(|shared| shared.had_versions)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the bucket replicates between sites now.
pub async fn is_shared_with_sites(ctx: &Context, bucket: &Bucket) -> Result<bool, Error> {
    if !bucket.rules.has_site_replicas {
        return Ok(false);
    }

    let outgoing = rules::extras(ctx, bucket.id).await?.replication.rules;
    Ok(outgoing.iter().any(|rule| rule.id.starts_with(RULE_PREFIX)))
}
