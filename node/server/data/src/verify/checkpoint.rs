//! Checkpoints of a verification: its position, and its results up to there. A verification that resumes from a
//! checkpoint counts and reports everything exactly once.

use vaultaire_cluster::error::Error;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::stored_operation::StoredOperation;
use vaultaire_proto::stored::Stored;
use vaultaire_runtime::admin::{VerifyCheckpoint, VerifyPhase, verify_checkpoint};
use vaultaire_runtime::grpc::method;

use crate::verify::outages::Outages;
use crate::verify::rows::Unchecked;
use crate::verify::{Event, Verifier};

/// In the order in which a check runs them.
const PHASES: [VerifyPhase; 3] =
    [VerifyPhase::Catalog, VerifyPhase::Versions, VerifyPhase::Backends];

/// Where a check begins.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Start {
    phase: VerifyPhase,
    /// The ID of a shard or a backend.
    place: u32,
    last_blob: Option<Location>,
}

impl Start {
    /// Whether an earlier run has checked a part of the data.
    pub fn is_resumed(&self) -> bool {
        self.phase != VerifyPhase::Unspecified
    }

    pub fn skips(&self, phase: VerifyPhase, place: u32) -> bool {
        let order = |phase| PHASES.iter().position(|one| *one == phase);

        (order(phase), place) < (order(self.phase), self.place)
    }

    pub fn last_blob_in(&self, shard: u32) -> Option<Location> {
        self.last_blob.filter(|_| shard == self.place)
    }
}

pub fn decode(row: &StoredOperation) -> Result<VerifyCheckpoint, Error> {
    method::decode(row.checkpoint.clone().into()).map_err(|status| unreadable(status.message()))
}

pub fn remaining_blobs(saved: &VerifyCheckpoint) -> u64 {
    let progress = saved.progress.unwrap_or_default();

    progress.total_objects.saturating_sub(progress.blobs)
}

fn unreadable(why: &str) -> Error {
    Error::Unmet(format!(
        "the stored verification cannot be read: {why}. Run `vaultaire verify` again"
    ))
}

impl Verifier {
    /// Makes the check resume from this checkpoint, and emit new ones.
    pub(super) fn continuing(mut self, saved: &VerifyCheckpoint) -> Result<Self, Error> {
        let progress = saved.progress.unwrap_or_default();
        let last_blob = match saved.last_blob.as_slice() {
            [] => None,
            bytes => Some(Location::decode(bytes).map_err(|error| unreadable(&error.to_string()))?),
        };

        self.start = Start { phase: progress.phase(), place: saved.place, last_blob };
        self.sends_checkpoints = true;
        self.outages = Outages::new(saved.attempts > 0);
        self.summary = saved.summary.unwrap_or_default();
        self.progress.named_copies = progress.named_copies;
        self.progress.listed_keys = progress.listed_keys;

        for one in &saved.unchecked {
            let unchecked = Unchecked { copies: one.copies, why: one.reason.clone() };
            self.unchecked.insert(BackendId(one.backend_id), unchecked);
        }
        Ok(self)
    }

    /// Emits a checkpoint. Call this only when everything before this position is counted and reported.
    pub(super) async fn checkpoint(
        &self,
        phase: VerifyPhase,
        place: u32,
        last_blob: Option<Location>,
    ) -> Result<(), Error> {
        if !self.sends_checkpoints {
            return Ok(());
        }

        let unchecked = self.unchecked.iter().map(|(backend, one)| verify_checkpoint::Unchecked {
            backend_id: backend.0,
            copies: one.copies,
            reason: one.why.clone(),
        });

        let checkpoint = VerifyCheckpoint {
            progress: Some(self.progress_in(phase)),
            place,
            last_blob: last_blob.map(|blob| blob.encode()).unwrap_or_default(),
            summary: Some(self.summary),
            unchecked: unchecked.collect(),
            ..VerifyCheckpoint::default()
        };
        self.send(Event::Checkpoint(Box::new(checkpoint))).await
    }
}
