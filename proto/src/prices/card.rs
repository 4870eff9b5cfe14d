//! Computes from a price book what it costs to write, store, read and move one object in each tier. Storage is priced
//! per *tick*, the fraction of a month that `calendar.rs` defines.

use crate::id::form::{MEMBER_BYTES_MAX, MEMBER_OVERHEAD_BYTES, MEMBERS_MAX, PACK_BYTES_MAX};
use crate::money::NanoUsd;
use crate::prices::calendar::DAY_S;
use crate::prices::exact::ExactAmount;
use crate::prices::{Book, Tier};

/// What one object costs in one tier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectPrices {
    /// Writing it as a new object.
    pub put: ExactAmount,
    /// The request of a read.
    pub get: ExactAmount,
    /// Reading one byte.
    pub read_byte: ExactAmount,
    /// Moving it here. The tier that it leaves may charge more.
    pub transition: ExactAmount,
    /// Storing it, by how long it was not read: at least one phase, none dearer than the one
    /// before.
    pub phases: Vec<Phase>,
    /// Monitoring it for one tick.
    pub monitoring: ExactAmount,
    /// Storage is charged for at least this time.
    pub min_duration_s: u64,
    /// Restoring it. None: it is always readable.
    pub restore: Option<RestoreCard>,
}

/// The storage price after some time without a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Phase {
    pub idle_s: u64,
    /// For one tick.
    pub storage: ExactAmount,
}

/// The prices of restoring an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreCard {
    /// The request, and the retrieval of all bytes.
    pub retrieval: ExactAmount,
    /// Storing the copy for one tick.
    pub copy: ExactAmount,
}

impl Book {
    /// The prices of every tier for an object of this size.
    pub fn cards(&self, size_bytes: u64) -> Vec<ObjectPrices> {
        let card = |tier: &Tier| match tier.takes_packs && size_bytes <= MEMBER_BYTES_MAX {
            true => self.member_card(tier, size_bytes),
            false => self.card(tier, size_bytes),
        };
        self.tiers.iter().map(card).collect()
    }

    /// The same for an object that is known not to be in a pack.
    pub fn single_cards(&self, size_bytes: u64) -> Vec<ObjectPrices> {
        self.tiers.iter().map(|tier| self.card(tier, size_bytes)).collect()
    }

    /// A packed object pays its share of a full pack of objects of its size. Packing it takes one GET, and restoring
    /// it restores the whole pack.
    fn member_card(&self, tier: &Tier, size_bytes: u64) -> ObjectPrices {
        let members = (PACK_BYTES_MAX / size_bytes.max(1)).min(MEMBERS_MAX as u64);
        let pack_bytes = members * (size_bytes + MEMBER_OVERHEAD_BYTES);
        let billed = pack_bytes.max(tier.billed_bytes_min).saturating_add(tier.overhead_bytes);
        let (hot, share) = (self.hot_tier(), |bytes: u64| bytes.div_ceil(members));
        let storage = self.rent(tier.storage, share(billed))
            + self.rent(hot.storage, share(tier.overhead_hot_bytes));
        let transition = self.once(NanoUsd(tier.transition.0 / i128::from(members)))
            + self.once(hot.requests.get);
        ObjectPrices {
            transition,
            phases: vec![Phase { idle_s: 0, storage }],
            ..self.card(tier, pack_bytes)
        }
    }

    fn card(&self, tier: &Tier, size_bytes: u64) -> ObjectPrices {
        let billed = size_bytes.max(tier.billed_bytes_min).saturating_add(tier.overhead_bytes);
        let hot = self.hot_tier().storage;
        let beside = self.rent(hot, tier.overhead_hot_bytes);
        let mut phases =
            vec![Phase { idle_s: 0, storage: self.rent(tier.storage, billed) + beside }];
        let mut monitoring = ExactAmount::ZERO;
        if let Some(native) = tier.native.as_ref().filter(|native| size_bytes >= native.bytes_min) {
            monitoring = self.rent_of_one(native.monitoring);
            phases.extend(native.steps.iter().map(|step| Phase {
                idle_s: u64::from(step.idle_days) * DAY_S,
                storage: self.rent(step.storage, billed) + beside,
            }));
        }
        let restore = tier.restore.map(|restore| RestoreCard {
            retrieval: self.once(restore.request) + self.for_bytes(restore.retrieval, size_bytes),
            copy: self.rent(hot, size_bytes),
        });
        ObjectPrices {
            put: self.once(tier.requests.put),
            get: self.once(tier.requests.get),
            read_byte: self.for_bytes(tier.retrieval, 1),
            transition: self.once(tier.transition),
            phases,
            monitoring,
            min_duration_s: u64::from(tier.min_duration_days) * DAY_S,
            restore,
        }
    }
}

impl ObjectPrices {
    /// Reading some bytes, without the request.
    pub fn retrieval(&self, bytes: u64) -> ExactAmount {
        self.read_byte.times(i128::from(bytes))
    }

    /// Storing it for one tick in the first phase, which is also the price of the rest of a minimum
    /// stay.
    pub fn storage(&self) -> ExactAmount {
        self.phases.first().map_or(ExactAmount::ZERO, |phase| phase.storage)
    }
}
