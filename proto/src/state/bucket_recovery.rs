//! Brings back a bucket that another site has deleted, while its recovery period lasts.

use crate::id::{BucketId, UserId};
use crate::name::BucketName;
use crate::rejection::Rejection;
use crate::row::quota::Quota;
use crate::row::rules::{BucketRules, ObjectOwnership};
use crate::row::{Bucket, BucketExtras, BucketPhase, PublicAccessBlock};
use crate::site::policy::renaming;
use crate::state::context::{ApplyResult, Context};
use crate::state::{bucket, deleted_bucket, key, rows, share, site_limits};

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

    let owner_name = rows::user::get(context.tables, owner)?.name;
    site_limits::check_room(context.tables, name.as_str())?;
    if rows::bucket::by_name(context.tables, name).is_some() {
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
            || rows::user_rules::of(context.tables, owner).quota != Quota::default(),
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

    deleted_bucket::forget(context, id);
    share::delete_of_bucket(context, id);
    bucket::add_to_indexes(context, &row);
    let response = bucket::put_changed(context, row);
    bucket::change_extras(context, id, |extras| {
        *extras = BucketExtras { policy, public_access, former_owners, ..kept };
    });
    Ok(response)
}
