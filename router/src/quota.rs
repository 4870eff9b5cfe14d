//! Redistributes a quota among the shards when a write does not fit. Each shard holds a share of the quota, and refuses
//! a write that exceeds the rest of its share, although others may have plenty. A *round* is one redistribution.

use std::sync::atomic::Ordering;

use tokio::time::{Instant, timeout_at};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::quota::{self, NeededRoom, Room};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{BucketId, Catalog, CatalogError, ObjectKey, Rejection};

use crate::access::rules;
use crate::call::Context;
use crate::error::Error;
use crate::quota_turn::SharingTurn;

/// Gets the key's shard a larger share. The write must then be repeated, since another write may have
/// used the room.
pub async fn make_room(
    ctx: &Context,
    deadline: Instant,
    bucket: &Bucket,
    key: &ObjectKey,
    adds_bytes: u64,
) -> Result<(), Error> {
    let needed = needed(ctx, bucket, key, adds_bytes).await?;
    let SharingTurn { turn, rounds } = &ctx.sharing;
    let seen = rounds.load(Ordering::Acquire);
    let shared = async {
        let mut refused = turn.lock().await;
        let is_refused = refused.is_some_and(|(id, other)| {
            id == bucket.id
                && other.size_bytes <= needed.size_bytes
                && other.objects <= needed.objects
        });
        match rounds.load(Ordering::Acquire) - seen {
            1.. if refused.is_none() => return Ok(Room::Made),
            // Only a round that began after this request has seen every deletion before it.
            2.. if is_refused => return Ok(Room::Exhausted),
            _ => {}
        }

        let room = share_out(&*ctx.catalog, bucket.id, needed).await;
        *refused = matches!(room, Ok(Room::Exhausted)).then_some((bucket.id, needed));
        rounds.fetch_add(1, Ordering::AcqRel);
        room
    };
    match timeout_at(deadline, shared).await {
        Ok(room) => match room? {
            Room::Exhausted => Err(Rejection::QuotaExceeded.into()),
            Room::Made | Room::Overtaken => Ok(()),
        },
        Err(_) => Err(Error::slow_down(
            "The bucket's quota is being redistributed among shards; try again in a second.",
        )),
    }
}

/// Runs a round. If another node has begun a later one, this node waits for it to end, and longer each time,
/// or the nodes would keep overtaking each other.
async fn share_out(
    catalog: &dyn Catalog,
    bucket: BucketId,
    needed: NeededRoom,
) -> Result<Room, CatalogError> {
    let mut rounds = 1;
    loop {
        let began = Instant::now();
        let room = quota::make_room(catalog, bucket, needed).await?;
        if room != Room::Overtaken {
            return Ok(room);
        }
        tokio::time::sleep(began.elapsed().saturating_mul(rounds)).await;
        rounds = rounds.saturating_add(1);
    }
}

/// The bytes and objects that a write adds to its bucket, less the version that it replaces.
async fn needed(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    adds_bytes: u64,
) -> Result<NeededRoom, Error> {
    let current = rules::existing(ctx, bucket.id, key, None).await?;
    let objects = u64::from(current.is_none());
    let replaced = match bucket.versioning {
        Versioning::Enabled => None,
        Versioning::Off => current,
        Versioning::Suspended => {
            rules::existing(ctx, bucket.id, key, Some(VersionSelector::Null)).await?
        }
    };
    let replaced = replaced.map_or(0, |version| version.size_bytes);
    let size_bytes = adds_bytes.saturating_sub(replaced);
    Ok(NeededRoom { shard: ctx.shard(bucket, key), size_bytes, objects })
}
