//! Deleted buckets that may still have versions: in their recovery area, which holds the deleted versions of a
//! mirrored bucket, or because another site has deleted the bucket. Each keeps a few settings under the ID of its
//! recovery area, and these rows also serve as the index of such buckets.

use std::ops::Bound;

use crate::id::{BucketId, UserId};
use crate::level::MIRROR_LEVEL;
use crate::name::BucketName;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::mirror::RECOVERY_GENERATION;
use crate::row::quota::Quota;
use crate::row::rules::{BucketRules, ObjectOwnership};
use crate::row::{Bucket, BucketExtras, BucketPhase, PublicAccessBlock};
use crate::site::policy::renaming;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{bucket, cluster_status, rows, share, site, user, user_rules};
use crate::tables::{Reader, prefix_end};

/// Workers look up the bucket of each version that they repair or move, so a recovery area has a row too.
pub fn row_or_area(reader: &dyn Reader, id: BucketId) -> Option<Bucket> {
    let row: Bucket = rows::get(reader, &key::bucket(id.original()))?;
    if !id.is_recovery_area() {
        return Some(row);
    }

    Some(Bucket {
        id,
        generation: RECOVERY_GENERATION,
        phase: BucketPhase::Open,
        settled: true,
        has_policy: false,
        rules: BucketRules { packing: row.rules.packing, ..BucketRules::default() },
        ..row
    })
}

pub fn recoverable(reader: &dyn Reader) -> Vec<Bucket> {
    let first = key::bucket_extras(BucketId(0).recovery_area());
    let end = prefix_end(&key::all(Prefix::BucketExtras)).unwrap_or_default();

    let index = reader.range(Bound::Included(&first), Bound::Excluded(&end));
    let ids = index.filter_map(|(row_key, _)| row_key.get(1..)?.try_into().ok());
    let ids = ids.map(|bytes| BucketId(u64::from_be_bytes(bytes)).original());
    ids.filter_map(|id| rows::get(reader, &key::bucket(id))).collect()
}

/// Call it before the bucket's settings are deleted.
pub(super) fn remember(context: &mut Context<'_>, row: &Bucket) {
    if !row.rules.has_site_replicas
        || cluster_status::get(context.tables).command_level < MIRROR_LEVEL
    {
        return;
    }

    let BucketExtras { policy, tags, encryption, sharing, former_owners, .. } =
        bucket::extras(context.tables, row.id);
    let kept = BucketExtras {
        policy,
        tags,
        encryption,
        sharing,
        former_owners,
        ..BucketExtras::default()
    };
    rows::put(context.tables, key::bucket_extras(row.id.recovery_area()), &kept);
}

pub(crate) fn forget(context: &mut Context<'_>, id: BucketId) -> Response {
    context.tables.delete(&key::bucket_extras(id.recovery_area()));
    Response::Done
}

/// Restores the bucket as a private one, without share links or lifecycle rules. The site that deleted it may have
/// revoked its permissions and withdrawn its rules.
pub(crate) fn restore(
    context: &mut Context<'_>,
    id: BucketId,
    name: &BucketName,
    owner: UserId,
) -> ApplyResult {
    let kept: Option<BucketExtras> =
        rows::get(context.tables, &key::bucket_extras(id.recovery_area()));
    let row: Option<Bucket> = rows::get(context.tables, &key::bucket(id));
    let (kept, row) = kept.zip(row).ok_or(Rejection::NoSuchBucket)?;

    let owner_name = user::get(context.tables, owner)?.name;
    site::rules::check_room(context.tables, name.as_str())?;
    if bucket::by_name(context.tables, name).is_some() {
        return Err(Rejection::BucketAlreadyExists);
    }
    if !row.settled {
        return Err(Rejection::OperationAborted);
    }

    // The configured defaults may be less strict than the settings that the bucket had.
    let public_access = Some(PublicAccessBlock::default());
    let rules = BucketRules {
        ownership: Some(ObjectOwnership::BucketOwnerEnforced),
        encrypts: row.rules.encrypts,
        encrypts_for_sites: row.rules.encrypts_for_sites,
        compresses: row.rules.compresses,
        packing: row.rules.packing,
        lock: row.rules.lock,
        keys: row.rules.keys,
        has_quota: row.rules.has_quota
            || user_rules::of(context.tables, owner).quota != Quota::default(),
        has_replication: true,
        has_site_replicas: true,
        ..BucketRules::default()
    };
    let policy = renaming::of_recovered_bucket(&kept.policy, name.as_str(), &owner_name);

    let mut former_owners = kept.former_owners;
    former_owners.push(row.owner);
    former_owners.retain(|user| *user != owner);

    let row = Bucket {
        name: name.clone(),
        owner,
        phase: BucketPhase::Open,
        has_policy: true,
        rules,
        ..row
    };

    forget(context, id);
    share::delete_of_bucket(context, id);
    bucket::add_to_indexes(context, &row);
    let response = bucket::put_changed(context, row);
    bucket::change_extras(context, id, |extras| {
        *extras = BucketExtras { policy, public_access, former_owners, ..kept };
    });
    Ok(response)
}
