//! A hash of all rows of a group, to compare replicas: after the same entries, two replicas must
//! have the same rows, byte for byte (I8).

use parking_lot::Mutex;
use vaultaire_proto::RequestId;
use vaultaire_proto::state::snapshot;

use super::view::View;

/// The rows of a replica right after one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The command that asked for it.
    pub request: RequestId,
    /// The entry with that command.
    pub index: u64,
    /// The `state_hash` of the rows.
    pub hash: u128,
    pub rows: u64,
}

impl Digest {
    /// Reads every row.
    pub fn of(view: &View, request: RequestId, index: u64) -> Self {
        let (rows, hash) = snapshot::counted_hash(view);
        Self { request, index, hash, rows }
    }
}

/// The last digest of a group. Only one is computed at a time.
#[derive(Debug, Default)]
pub struct Digests(Mutex<DigestState>);

#[derive(Debug, Default)]
struct DigestState {
    in_progress: bool,
    last: Option<Digest>,
}

impl Digests {
    /// Whether to compute a digest now. If so, call `finish` later. A repeated command counts once.
    pub fn begin(&self, request: RequestId) -> bool {
        let mut state = self.0.lock();
        let is_repeat = state.last.as_ref().is_some_and(|last| last.request == request);
        !is_repeat && !std::mem::replace(&mut state.in_progress, true)
    }

    /// `None` if the digest could not be computed.
    pub fn finish(&self, digest: Option<Digest>) {
        let mut state = self.0.lock();
        state.in_progress = false;
        if let Some(digest) = digest {
            state.last = Some(digest);
        }
    }

    pub fn find(&self, request: RequestId) -> Option<Digest> {
        self.0.lock().last.clone().filter(|last| last.request == request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_made_at_a_time_and_the_last_is_kept() {
        let digests = Digests::default();
        let (one, two) = (RequestId([1; 16]), RequestId([2; 16]));
        assert!(digests.begin(one));
        assert!(!digests.begin(two), "one is under way");
        let digest = Digest { request: one, index: 7, hash: 3, rows: 5 };
        digests.finish(Some(digest.clone()));
        assert_eq!(digests.find(one), Some(digest.clone()));
        assert_eq!(digests.find(two), None);
        assert!(!digests.begin(one), "what was asked twice has its answer");
        assert!(digests.begin(two));
        digests.finish(None);
        assert_eq!(digests.find(one), Some(digest), "one that failed takes nothing away");
        assert!(digests.begin(two));
    }
}
