//! Deleted buckets that may still have versions: in their recovery area, which holds the deleted versions of a
//! mirrored bucket, or because another site has deleted the bucket. Each keeps a few settings under the ID of its
//! recovery area, and these rows also serve as the index of such buckets.

use std::ops::Bound;

use crate::id::BucketId;
use crate::level::MIRROR_LEVEL;
use crate::response::Response;
use crate::row::mirror::RECOVERY_GENERATION;
use crate::row::rules::BucketRules;
use crate::row::{Bucket, BucketExtras, BucketPhase};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, rows};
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
        rows::bucket::extras(context.tables, row.id);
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
