//! The fees for copying blobs into and out of a tier. Tiering plans, and the estimates of evacuations, migrations,
//! replication and verification all take them from here. Egress depends on where the nodes run, so callers add it.

use crate::money::NanoUsd;
use crate::prices::exact::ExactAmount;
use crate::prices::{Book, Requests, Tier};
use crate::transfer::{Transfer, Volume};

/// What a tier charges for one copy of some blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyFees {
    /// All requests that write them.
    pub upload: ExactAmount,
    /// One GET or HEAD for each of them.
    pub gets: ExactAmount,
    /// Reading their bytes, without a restore.
    pub retrieval: ExactAmount,
}

/// The prices of the requests of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadPrices {
    /// The PUT of a blob, or the completion of its multipart upload.
    pub blob: NanoUsd,
    /// The lookup and the start of a multipart upload.
    pub start: NanoUsd,
    pub part: NanoUsd,
}

impl Book {
    /// The fees of a cloud backend. For disks, pass [`Volume::on_disks`].
    pub fn copy_fees(&self, tier: &Tier, volume: Volume) -> CopyFees {
        CopyFees {
            upload: self.once(UploadPrices::of(tier.requests).total(volume.transfer)),
            gets: self.once(tier.requests.get).times(volume.transfer.blobs.into()),
            retrieval: self.for_bytes(tier.retrieval, volume.size_bytes),
        }
    }

    /// The egress for some bytes at the highest price, for an upper bound when their destination is unknown.
    pub fn egress_max(&self, size_bytes: u64) -> ExactAmount {
        let price = self.egress.iter().map(|(_, price)| *price).max().unwrap_or_default();
        self.for_bytes(price, size_bytes)
    }
}

impl CopyFees {
    /// Reading each blob once.
    pub fn read(&self) -> ExactAmount {
        self.gets + self.retrieval
    }
}

impl UploadPrices {
    pub fn of(Requests { put, part, get, .. }: Requests) -> Self {
        Self { blob: put, start: NanoUsd(get.0.saturating_add(part.0)), part }
    }

    pub fn total(self, transfer: Transfer) -> NanoUsd {
        let requests = [
            (self.blob, transfer.blobs),
            (self.start, transfer.multipart_blobs),
            (self.part, transfer.parts),
        ];

        let amounts = requests.map(|(price, count)| price.0.saturating_mul(count.into()));
        NanoUsd(amounts.into_iter().fold(0, i128::saturating_add))
    }
}
