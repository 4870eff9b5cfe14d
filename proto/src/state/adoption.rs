//! Refuses the changes of settings that an adopted bucket does not support.

use crate::command::changes::BucketChange;
use crate::level::{FENCED_CUTOVER_LEVEL, MINIO_EVENTS_LEVEL};
use crate::rejection::Rejection;
use crate::row::Bucket;
use crate::state::cluster_status;
use crate::state::context::Context;

/// Rejects a feature that adopted buckets do not support.
pub(crate) fn refuse_adopted(row: &Bucket) -> Result<(), Rejection> {
    row.rules.adoption.map_or(Ok(()), |_| Err(Rejection::Adopted))
}

pub(crate) fn check_change(
    context: &Context<'_>,
    row: &Bucket,
    change: &BucketChange,
) -> Result<(), Rejection> {
    // Older releases refuse these settings, and all replicas must decide alike.
    let level = || cluster_status::get(context.tables).command_level;
    let takes_own_settings = || !row.rules.is_forwarded() && level() >= FENCED_CUTOVER_LEVEL;

    match change {
        BucketChange::Events(_) if level() >= MINIO_EVENTS_LEVEL => Ok(()),
        BucketChange::Events(_) | BucketChange::Compression(_) if takes_own_settings() => Ok(()),
        BucketChange::SourceBucket { mode, .. } => match row.rules.adoption {
            None => Err(Rejection::NotAdopted),
            Some(former) if former == *mode => Ok(()),
            Some(_) if mode.has_rows() => Err(Rejection::StaleConfig),
            Some(former) if former.has_rows() => Err(Rejection::Owned),
            Some(_) => Ok(()),
        },
        BucketChange::Acl(_)
        | BucketChange::Import { .. }
        | BucketChange::Owner(_)
        | BucketChange::Sharing(_)
        | BucketChange::Website(_)
        | BucketChange::SwitchedOff(_) => Ok(()),
        BucketChange::Archive(_) if !row.rules.is_forwarded() => Ok(()),
        BucketChange::Encryption(_)
        | BucketChange::EncryptionRule(_)
        | BucketChange::Compression(_)
        | BucketChange::Packing(_)
        | BucketChange::SetFunction { .. }
        | BucketChange::SetFunctionInput { .. }
        | BucketChange::Ownership(_)
        | BucketChange::Lock(_)
        | BucketChange::Lifecycle(_)
        | BucketChange::TieringLifecycle(_)
        | BucketChange::CheckLifecycle { .. }
        | BucketChange::Quota(_)
        | BucketChange::Events(_)
        | BucketChange::Subscribe { .. }
        | BucketChange::Archive(_)
        | BucketChange::Replication(_)
        | BucketChange::AllowStaleReads(_)
        | BucketChange::BlockWrites(_) => refuse_adopted(row),
    }
}
