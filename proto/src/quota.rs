//! Divides quotas among the shards. A bucket's objects are in many shards, and each shard decides alone whether a
//! write fits. Each therefore has a *share* of the quota, and the shares never add up to more than the quota. When a
//! share is used up, the proposer begins a new *round*, which moves unused quota from the other shards to that one.
//!
//! Shares are lowered everywhere before any is raised, and shards refuse commands of earlier rounds. The sum
//! therefore stays within the quota if a round is interrupted, or if several run concurrently.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::{Catalog, CatalogError};
use crate::command::{BucketShare, Operation, ShareQuota};
use crate::id::{BucketId, GroupId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::quota::HeldShare;
use crate::shard_commands::{commit_to_shards, repeatable, shards, unexpected};

/// The most rounds that one call begins if later rounds keep superseding its own.
const ROUNDS_MAX: usize = 5;

/// One shard of one bucket.
type Place = (BucketId, GroupId);

/// The quota that a write needs in one shard of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeededRoom {
    pub shard: GroupId,
    pub size_bytes: u64,
    pub objects: u64,
}

/// The result of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// The shards have new shares, and the write fits unless another one uses the room first.
    Made,
    /// Some quota has no room for what is needed.
    Exhausted,
    /// Another proposer has begun a later round.
    Overtaken,
}

/// Divides the quotas that apply to a bucket: its own, and that of its owner, who may have other buckets.
pub async fn share_out(catalog: &dyn Catalog, bucket: BucketId) -> Result<(), CatalogError> {
    for _ in 0..ROUNDS_MAX {
        if share_once(catalog, bucket, None).await? != Room::Overtaken {
            break;
        }
    }
    Ok(())
}

/// Begins one round for a write that found no room.
pub async fn make_room(
    catalog: &dyn Catalog,
    bucket: BucketId,
    needed: NeededRoom,
) -> Result<Room, CatalogError> {
    share_once(catalog, bucket, Some(needed)).await
}

async fn share_once(
    catalog: &dyn Catalog,
    bucket: BucketId,
    needed: Option<NeededRoom>,
) -> Result<Room, CatalogError> {
    let begin = repeatable(GroupId::CONTROL, Operation::BeginQuotaRound { bucket });
    let (round, user, buckets) = match catalog.commit(begin).await? {
        Response::Sharing { round, user, buckets } => (round, user, buckets),
        Response::Rejected(Rejection::NoSuchBucket) => return Ok(Room::Made),
        other => return Err(unexpected(GroupId::CONTROL, &other)),
    };
    // Lowering to infinity changes nothing, and returns the usage of every shard.
    let all = buckets.iter().flat_map(|(bucket, _)| shards(catalog).map(|shard| (*bucket, shard)));
    let unchanged = all.map(|place| (place, [u64::MAX; 2])).collect();
    let Some(held) = push(catalog, round, false, &unchanged).await? else {
        return Ok(Room::Overtaken);
    };
    let limit = |limit: Option<u64>| limit.unwrap_or(u64::MAX);
    let limits = [
        Limits {
            user: limit(user.size_bytes),
            buckets: buckets.iter().map(|(id, quota)| (*id, limit(quota.size_bytes))).collect(),
        },
        Limits {
            user: limit(user.objects),
            buckets: buckets.iter().map(|(id, quota)| (*id, limit(quota.objects))).collect(),
        },
    ];
    let needed = needed.map(|needed| ((bucket, needed.shard), [needed.size_bytes, needed.objects]));
    let needed = needed.filter(|(place, _)| held.contains_key(place));
    let mut wanted = Shares::new();
    for (measure, limits) in limits.iter().enumerate() {
        let used = held.iter().map(|(place, held)| (*place, held.used()[measure])).collect();
        let needed = needed.map(|(place, amounts)| (place, amounts[measure]));
        let Some(divided) = limits.divide(&used, needed) else {
            return Ok(Room::Exhausted);
        };
        for (place, share) in divided {
            wanted.entry(place).or_default()[measure] = share;
        }
    }
    let Some(held) = push(catalog, round, false, &wanted).await? else {
        return Ok(Room::Overtaken);
    };
    let first = needed.map(|(place, _)| place);
    let mut raised: Shares = held.iter().map(|(place, held)| (*place, held.most())).collect();
    for (measure, limits) in limits.iter().enumerate() {
        limits.raise(measure, &held, &wanted, first, &mut raised);
    }
    raised.retain(|place, share| held.get(place).is_none_or(|held| held.most() != *share));
    let pushed = push(catalog, round, true, &raised).await?;
    Ok(pushed.map_or(Room::Overtaken, |_| Room::Made))
}

/// Bytes and objects.
type Shares = BTreeMap<Place, [u64; 2]>;

impl HeldShare {
    fn used(&self) -> [u64; 2] {
        [self.size_bytes, self.objects]
    }

    fn most(&self) -> [u64; 2] {
        [self.size_bytes_max, self.objects_max]
    }
}

/// Changes shares, and returns the usage and the new share of each shard. None: a later round has begun.
async fn push(
    catalog: &dyn Catalog,
    round: u64,
    raises: bool,
    wanted: &Shares,
) -> Result<Option<BTreeMap<Place, HeldShare>>, CatalogError> {
    let share = |shard: GroupId| {
        let of_shard = wanted.iter().filter(|((_, of), _)| *of == shard);
        let shares: Vec<BucketShare> = of_shard
            .map(|((bucket, _), [size_bytes, objects])| BucketShare {
                bucket: *bucket,
                size_bytes: *size_bytes,
                objects: *objects,
            })
            .collect();
        let share = Operation::ShareQuota(ShareQuota { round, raises, shares });
        (shard, share)
    };
    let concerned: BTreeSet<GroupId> = wanted.keys().map(|(_, shard)| *shard).collect();
    let mut held = BTreeMap::new();
    for (shard, response) in commit_to_shards(catalog, concerned.into_iter().map(share)).await? {
        match response {
            Response::Shares(shares) => {
                held.extend(shares.into_iter().map(|share| ((share.bucket, shard), share)));
            }
            Response::Rejected(Rejection::Superseded) => return Ok(None),
            other => return Err(unexpected(shard, &other)),
        }
    }
    Ok(Some(held))
}

/// The limits on bytes, or those on objects. `u64::MAX` is none.
#[derive(Clone, Debug)]
struct Limits {
    /// On all buckets together.
    user: u64,
    buckets: BTreeMap<BucketId, u64>,
}

impl Limits {
    fn take(&mut self, bucket: BucketId, amount: u64) {
        self.user = self.user.saturating_sub(amount);
        if let Some(left) = self.buckets.get_mut(&bucket) {
            *left = left.saturating_sub(amount);
        }
    }

    fn room(&self, bucket: BucketId) -> u64 {
        self.user.min(self.buckets.get(&bucket).copied().unwrap_or(u64::MAX))
    }

    /// Computes the target shares. The shard that needs room also gets half of the remaining free space, since more
    /// writes are likely to follow. None: there is not enough room.
    fn divide(
        &self,
        used: &BTreeMap<Place, u64>,
        needed: Option<(Place, u64)>,
    ) -> Option<BTreeMap<Place, u64>> {
        let mut free = self.clone();
        used.iter().for_each(|((bucket, _), amount)| free.take(*bucket, *amount));
        let mut shares = used.clone();
        if let Some((place, amount)) = needed {
            let room = free.room(place.0);
            let spare = room.checked_sub(amount)?;
            let extra = amount.saturating_add(spare / 2);
            free.take(place.0, extra);
            let share = shares.entry(place).or_default();
            *share = share.saturating_add(extra);
        }
        let places = u64::try_from(shares.len()).unwrap_or(u64::MAX).max(1);
        let buckets = u64::try_from(self.buckets.len()).unwrap_or(u64::MAX).max(1);
        let shards = places.div_ceil(buckets);
        for ((bucket, _), share) in &mut shares {
            let of_bucket = free.buckets.get(bucket).copied().unwrap_or(u64::MAX) / shards;
            *share = share.saturating_add(of_bucket.min(free.user / places));
        }
        Some(shares)
    }

    /// Raises shares to what is wanted, as far as the others leave room: meanwhile, shards may have
    /// used more than they had when the shares were divided.
    fn raise(
        &self,
        measure: usize,
        held: &BTreeMap<Place, HeldShare>,
        wanted: &Shares,
        first: Option<Place>,
        raised: &mut Shares,
    ) {
        let mut free = self.clone();
        for ((bucket, _), held) in held {
            free.take(*bucket, held.used()[measure].max(held.most()[measure]));
        }
        for place in first.iter().chain(held.keys()) {
            let (Some(share), Some(wanted)) = (raised.get_mut(place), wanted.get(place)) else {
                continue;
            };
            let more = wanted[measure].saturating_sub(share[measure]).min(free.room(place.0));
            free.take(place.0, more);
            share[measure] = share[measure].saturating_add(more);
        }
    }
}

#[cfg(test)]
mod tests;
