//! Computes from a price book what it costs to write, store, read and move one object in each tier. Storage is priced
//! per *tick*, the fraction of a month that `calendar.rs` defines.

use crate::id::form::{MEMBER_BYTES_MAX, MEMBER_OVERHEAD_BYTES, MEMBERS_MAX, PACK_BYTES_MAX};
use crate::money::NanoUsd;
use crate::prices::calendar::DAY_S;
use crate::prices::copying::UploadPrices;
use crate::prices::exact::ExactAmount;
use crate::prices::{Book, Tier};
use crate::transfer::Transfer;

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
    /// The requests that read it for a move to another tier.
    pub exit: ExactAmount,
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
        self.cards_of(size_bytes, Transfer::default())
    }

    /// The same for an object that a node moves. A provider bills each blob as an object.
    pub fn cards_of(&self, size_bytes: u64, transfer: Transfer) -> Vec<ObjectPrices> {
        let may_be_packed = transfer.blobs <= 1 && size_bytes <= MEMBER_BYTES_MAX;
        let card = |tier: &Tier| match tier.takes_packs && may_be_packed {
            true => self.member_card(tier, size_bytes),
            false => self.card_of_blobs(tier, size_bytes, transfer),
        };
        self.tiers.iter().map(card).collect()
    }

    /// The same for an object that is known not to be in a pack.
    pub fn single_cards(&self, size_bytes: u64) -> Vec<ObjectPrices> {
        self.tiers.iter().map(|tier| self.card(tier, size_bytes)).collect()
    }

    /// The rest of the minimum storage duration of an object that leaves its tier at `now_s`.
    pub fn early_deletion(&self, card: &ObjectPrices, entered_s: u64, now_s: u64) -> ExactAmount {
        let bound_until_s = entered_s + card.min_duration_s;
        card.storage().times(self.ticks(now_s.min(bound_until_s), bound_until_s))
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

    fn card_of_blobs(&self, tier: &Tier, size_bytes: u64, transfer: Transfer) -> ObjectPrices {
        if transfer.is_unknown() || !tier.takes_uploads {
            return self.card(tier, size_bytes);
        }

        let blobs = i128::from(transfer.blobs);
        let one = self.card(tier, size_bytes.div_ceil(transfer.blobs));
        let all = |amount: ExactAmount| amount.times(blobs);

        // The transition fee of a class that tiers by itself applies only to the provider's lifecycle rules.
        let blob = if tier.native.is_some() { tier.requests.put } else { tier.transition };
        let upload = UploadPrices { blob, ..UploadPrices::of(tier.requests) }.total(transfer);
        // A node looks up each new blob before it deletes the former copy.
        let checks = all(one.get);

        let phases = one.phases.iter().map(|phase| Phase { storage: all(phase.storage), ..*phase });
        let restore = one.restore.map(|RestoreCard { retrieval, copy }| RestoreCard {
            retrieval: all(retrieval),
            copy: all(copy),
        });
        ObjectPrices {
            transition: self.once(upload) + checks,
            exit: all(one.get),
            phases: phases.collect(),
            monitoring: all(one.monitoring),
            restore,
            ..one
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
            exit: ExactAmount::ZERO,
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

    /// Reading all of it for a move, without a restore.
    pub fn leaving(&self, size_bytes: u64) -> ExactAmount {
        self.exit + self.retrieval(size_bytes)
    }

    /// Storing it for one tick in the first phase, which is also the price of the rest of a minimum
    /// stay.
    pub fn storage(&self) -> ExactAmount {
        self.phases.first().map_or(ExactAmount::ZERO, |phase| phase.storage)
    }
}
