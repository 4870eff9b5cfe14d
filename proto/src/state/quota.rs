//! Enforces the quotas of buckets and users. Each shard has a share of a quota, and decides from that share alone
//! whether a write fits. The crate's top-level `quota.rs` computes the shares.

use crate::command::{ShareQuota, Target};
use crate::id::{BucketId, UserId};
use crate::object::Version;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::quota::{HeldShare, Quota, QuotaShare};
use crate::row::rules::BucketRules;
use crate::row::{Bucket, ShardBucket};
use crate::state::context::{ApplyResult, Context};
use crate::state::{key, rows, version};

/// Whether a write of `added` bytes fits into this shard's share. One that makes the bucket no
/// larger always does. Refused bytes get no row, so the command can be repeated with them.
pub(crate) fn check(
    context: &Context<'_>,
    target: &Target,
    row: &ShardBucket,
    head: Option<&Version>,
    added: u64,
) -> Result<(), Rejection> {
    let Some(share) = row.share else { return Ok(()) };
    let replaced = version::replaced_by_write(context.tables, target, row.versioning, head);
    let replaced = replaced.map_or(0, |version| version.size_bytes);
    let size_bytes = row.size_bytes.saturating_sub(replaced).saturating_add(added);
    let fits = (added <= replaced || size_bytes <= share.size_bytes)
        && (head.is_some() || row.objects < share.objects);
    if fits { Ok(()) } else { Err(Rejection::QuotaExceeded) }
}

/// Marks the buckets of a user whose quota has changed.
pub(crate) fn mark_buckets(context: &mut Context<'_>, user: UserId) {
    for row in rows::bucket::of_owner(context.tables, user) {
        let rules = BucketRules { has_quota: true, ..row.rules };
        rows::put(context.tables, key::bucket(row.id), &Bucket { rules, ..row });
    }
}

/// Begins a round of dividing quotas, which is numbered by its log position. A user's quota covers all of its
/// buckets.
pub(crate) fn begin_quota_round(context: &mut Context<'_>, id: BucketId) -> ApplyResult {
    let row: Bucket = rows::get(context.tables, &key::bucket(id)).ok_or(Rejection::NoSuchBucket)?;
    let user = rows::user_rules::of(context.tables, row.owner).quota;
    let buckets = match user == Quota::default() {
        true => vec![row],
        false => rows::bucket::of_owner(context.tables, row.owner),
    };
    let limited = |row: Bucket| (row.id, rows::bucket::extras(context.tables, row.id).quota);
    let buckets = buckets.into_iter().map(limited).collect();
    Ok(Response::Sharing { round: context.position_number(), user, buckets })
}

/// Changes shares of this shard: all of them, or none if a later round has begun.
pub(crate) fn share(context: &mut Context<'_>, share: &ShareQuota) -> ApplyResult {
    let mut rows = Vec::with_capacity(share.shares.len());
    for new in &share.shares {
        let row_key = key::shard_bucket(new.bucket);
        // A bucket that is new to the shard gets its share when it is configured here.
        let Some(mut row) = rows::get::<ShardBucket>(context.tables, &row_key) else { continue };
        let unlimited = QuotaShare { round: 0, size_bytes: u64::MAX, objects: u64::MAX };
        let former = row.share.unwrap_or(unlimited);
        if former.round > share.round {
            return Err(Rejection::Superseded);
        }
        let lowered = |former: u64, new: u64| if share.raises { new } else { former.min(new) };
        row.share = Some(QuotaShare {
            round: share.round,
            size_bytes: lowered(former.size_bytes, new.size_bytes),
            objects: lowered(former.objects, new.objects),
        });
        rows.push((new.bucket, row_key, row));
    }
    let mut held = Vec::with_capacity(rows.len());
    for (bucket, row_key, row) in rows {
        rows::put(context.tables, row_key, &row);
        let Some(share) = row.share else { continue };
        held.push(HeldShare {
            bucket,
            size_bytes: row.size_bytes,
            objects: row.objects,
            size_bytes_max: share.size_bytes,
            objects_max: share.objects,
        });
    }
    Ok(Response::Shares(held))
}
