//! Counts the billable bytes in a tier from the catalog's blob rows, including whole packs, garbage that is not deleted
//! yet, and the minimum billable size of each blob. No request is sent to a backend.

use std::collections::BTreeMap;

use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_learner::metering::quantities::{SHARED, Stored, billed_bytes};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::Tier;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BackendId, BlobKey, BucketId, Consistency, EpochId, GroupId, NodeId};

use super::layout::Layout;
use super::usage::bucket_of;

/// Sorts before every blob key, since write epochs begin at one.
const BEFORE_ALL: BlobKey = BlobKey {
    generation: 0,
    shard: GroupId(0),
    node: NodeId(0),
    epoch: EpochId(0),
    seq: 0,
    form: BlobForm::Single,
};

pub struct TierCount<'a> {
    pub objects: &'a InternalBucket,
    pub layout: &'a Layout,
    pub backends: &'a [BackendId],
    /// None: the tier has no price.
    pub class: Option<&'a Tier>,
    pub is_of_disks: bool,
}

#[derive(Default)]
struct Tally {
    stored: Stored,
    /// The live bytes that save nothing: missing copies, further copies of a blob, and blobs with a copy in another tier.
    extra_bytes: u128,
}

impl TierCount<'_> {
    /// By the ID of the bucket.
    pub async fn run(&self) -> Result<BTreeMap<u64, Stored>, Error> {
        let mut tallies = BTreeMap::new();
        for shard in self.objects.proposer.shards() {
            for backend in self.backends {
                self.add_backend(&mut tallies, shard, *backend).await?;
            }
        }

        let mut buckets = BTreeMap::new();
        for (bucket, Tally { mut stored, extra_bytes }) in tallies {
            if bucket != SHARED {
                let copies = self.layout.hot_copies(self.objects, BucketId(bucket)).await?;
                let moved_bytes = stored.live_bytes.saturating_sub(extra_bytes);
                stored.displaced_bytes = moved_bytes * u128::from(copies);
            }
            buckets.insert(bucket, stored);
        }
        Ok(buckets)
    }

    /// The rows of a shard are ordered by backend, so those of other tiers are not read.
    async fn add_backend(
        &self,
        tallies: &mut BTreeMap<u64, Tally>,
        shard: GroupId,
        backend: BackendId,
    ) -> Result<(), Error> {
        let proposer = &self.objects.proposer;
        let consistency = Consistency::Stale;
        let mut after = Some(Location { backend, key: BEFORE_ALL });

        while after.is_some() {
            let mut page =
                queries::blobs(proposer.catalog(), consistency, shard, after, queries::PAGE)
                    .await?;
            page.retain(|(location, _)| location.backend == backend);
            after = page.last().map(|(location, _)| *location);

            for (location, row) in &page {
                if let Some(stored) = of_row(*location, row, self.class) {
                    tallies.entry(bucket_of(row)).or_default().stored.add_times(&stored, 1);
                }
            }

            // A repair or a drain may put one of several copies into a cloud, but never into a pack there.
            page.retain(|(location, row)| {
                let may_have_copies = self.is_of_disks || location.in_pack().is_none();
                (may_have_copies || self.is_missing(*location))
                    && matches!(row.state, BlobState::Live(_))
            });
            let locations = page.iter().map(|(location, _)| *location).collect();
            let blobs = BulkReader { proposer, shard, consistency }.blobs_of(locations).await?;

            for ((location, row), blob) in page.iter().zip(blobs) {
                let is_moved = blob.is_some_and(|blob| self.stands_for(*location, &blob.copies));
                if !is_moved || self.is_missing(*location) {
                    let tally = tallies.entry(bucket_of(row)).or_default();
                    tally.extra_bytes += u128::from(row.size_bytes);
                }
            }
        }
        Ok(())
    }

    fn is_missing(&self, copy: Location) -> bool {
        self.layout.missing.contains(copy, self.objects.proposer.catalog().cluster().cluster)
    }

    /// Whether this is the one copy through which its blob is counted as moved to this tier. Lost copies are ignored.
    fn stands_for(&self, copy: Location, copies: &[Location]) -> bool {
        let mut remaining = copies.iter().filter(|one| self.layout.has(one.backend));
        remaining.next() == Some(&copy) && remaining.all(|one| self.backends.contains(&one.backend))
    }
}

/// The stored quantities of a blob row. None: the row corresponds to no file or object on the backend.
fn of_row(location: Location, row: &BlobRow, class: Option<&Tier>) -> Option<Stored> {
    if location.in_pack().is_some() {
        return None;
    }
    let live_bytes = match &row.state {
        BlobState::Live(_) => row.size_bytes,
        BlobState::Pack(pack) => pack.live_bytes,
        BlobState::Garbage { .. } => 0,
        BlobState::Spent => return None,
    };

    let billed = class.map_or(row.size_bytes, |class| billed_bytes(class, row.size_bytes));
    Some(Stored {
        blobs: 1,
        stored_bytes: row.size_bytes.into(),
        billed_bytes: billed.into(),
        live_bytes: live_bytes.into(),
        displaced_bytes: 0,
    })
}
