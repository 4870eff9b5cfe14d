//! Batches one shard's small objects that move to the same tier, so that packs are full even if the mover is faster
//! than moves are queued. The batches are only in memory. The queued moves stay in the catalog, so a crash loses
//! nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::{BackendId, BucketId, GroupId};

use super::writer::{PackWriter, fits};
use crate::data::DataContext;
use crate::data::limits::MoveLimits;
use crate::data::suspension::AttemptError;
use crate::packs::member::NewMember;

/// The longest time that a pack waits for more members.
const WAIT_MAX: Duration = Duration::from_secs(60);
const WAYS_MAX: usize = 64;

/// The destination of a pack. A pack holds objects of one bucket, so that its members tend to be deleted together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub bucket: BucketId,
    pub tier: String,
    pub backends: Vec<BackendId>,
    pub archive: Option<String>,
    pub reads_back: bool,
}

#[derive(Debug, Default)]
pub struct Gathering(Vec<PlannedPack>);

#[derive(Debug)]
pub struct PlannedPack {
    destination: Destination,
    members: BTreeMap<u64, NewMember>,
    size_bytes: u64,
    begun: Instant,
    grown: Instant,
}

impl Gathering {
    /// Adds a member. Returns a pack that must be written now, because it is full or too many packs are pending.
    pub fn add(
        &mut self,
        transition: u64,
        member: NewMember,
        mut destination: Destination,
    ) -> Option<PlannedPack> {
        let is_same = |other: &Destination| {
            (other.bucket, &other.tier) == (destination.bucket, &destination.tier)
        };
        let place = self.0.iter().position(|pack| is_same(&pack.destination));
        let (now, size_bytes) = (Instant::now(), member.blob.size_bytes);
        if let Some(pack) = place.map(|place| &mut self.0[place]) {
            // The mover has restarted from the beginning of its queue.
            if pack.members.contains_key(&transition) {
                return None;
            }
            if fits(pack.members.len() + 1, pack.size_bytes + size_bytes) {
                destination.reads_back |= pack.destination.reads_back;
                pack.members.insert(transition, member);
                (pack.destination, pack.size_bytes, pack.grown) =
                    (destination, pack.size_bytes + size_bytes, now);
                return None;
            }
        }
        self.0.push(PlannedPack {
            destination,
            members: [(transition, member)].into(),
            size_bytes,
            begun: now,
            grown: now,
        });
        place.or((self.0.len() > WAYS_MAX).then_some(0)).map(|place| self.0.remove(place))
    }

    pub fn take_overdue(&mut self) -> Vec<PlannedPack> {
        self.0.extract_if(.., |pack| pack.begun.elapsed() >= WAIT_MAX).collect()
    }

    /// Takes the packs that have not grown for `quiet`. Call this only at the end of the queue: before that, a pause
    /// only means that the mover was busy.
    pub fn take_quiet(&mut self, quiet: Duration) -> Vec<PlannedPack> {
        self.0.extract_if(.., |pack| pack.grown.elapsed() >= quiet).collect()
    }
}

impl PlannedPack {
    pub fn transitions(&self) -> Vec<u64> {
        self.members.keys().copied().collect()
    }

    /// Writes the pack. Fails unless all members were moved.
    pub async fn send(
        self,
        context: &DataContext,
        limits: &MoveLimits,
        shard: GroupId,
    ) -> Result<(), AttemptError> {
        let (Destination { bucket, tier, backends, archive, reads_back }, count) =
            (self.destination, self.members.len());
        limits.commands.take(1).await;
        let writer = PackWriter {
            context,
            throttle: &limits.bytes,
            shard,
            bucket,
            to: &backends,
            archive: archive.as_deref(),
            reads_back,
        };
        let arrived = writer.write(self.members.into_values().collect()).await?;
        for NewMember { blob, attributes, .. } in &arrived {
            context.metrics.copies_sent(backends.len(), blob.size_bytes * backends.len() as u64);
            if let Some(notes) = &context.notes {
                notes.moved(
                    context.proposer.clock().now(),
                    &attributes.bucket,
                    &attributes.key,
                    &tier,
                );
            }
        }
        match count - arrived.len() {
            0 => Ok(()),
            left => Err(Error::Problem(format!(
                "{left} members of a pack cannot be read, or were changed meanwhile"
            ))
            .into()),
        }
    }
}
