//! An exclusion is a peer's refusal that tells a node to stop: it was removed, it was fenced (left out of a
//! disaster recovery), or its Raft log has diverged or lost entries. This file has the reasons and their codes.
//!
//! Releases up to `9a8d5c8` send no code, and recognise these refusals by the sentences below. So a
//! message must keep its sentence, and a refusal without a code is classified by its text.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use vaultaire_proto::NodeId;

use crate::data_dir::recovery_hints;

/// The metadata of a status that carries the code.
const CODE_KEY: &str = "vaultaire-exclusion";

/// In the message of [`Reason::Removed`].
pub const REMOVED: &str = "was removed from the cluster";

/// Begins the message of [`Reason::Fenced`], and occurs later in that of [`Reason::PeerFenced`].
pub const SUPERSEDED: &str = "the cluster has gone on without this node";

/// In the message of [`Reason::Diverged`].
pub const AHEAD: &str = "that only this node has";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The caller was removed from the cluster.
    Removed,
    /// The caller belongs to a generation that a recovery or a restore has ended.
    Fenced,
    /// The node that answers belongs to an earlier generation than the caller.
    PeerFenced,
    /// The caller has applied entries that the leader's log lacks.
    Diverged,
    /// The caller lacks entries that it had acknowledged.
    LostEntries,
}

impl Reason {
    const ALL: [Self; 5] =
        [Self::Removed, Self::Fenced, Self::PeerFenced, Self::Diverged, Self::LostEntries];

    /// Other releases read these codes, so they never change.
    fn code(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Fenced => "fenced",
            Self::PeerFenced => "peer-fenced",
            Self::Diverged => "diverged",
            Self::LostEntries => "lost-entries",
        }
    }

    /// Adds the code of this reason to a refusal.
    pub fn attach(self, mut refusal: Status) -> Status {
        refusal.metadata_mut().insert(CODE_KEY, MetadataValue::from_static(self.code()));
        refusal
    }

    /// `None`: the call failed for another reason.
    pub fn of(refusal: &Status) -> Option<Self> {
        let sent = refusal.metadata().get(CODE_KEY);
        let is_sent = |reason: &Self| sent.is_some_and(|code| code == reason.code());

        Self::ALL.into_iter().find(is_sent).or_else(|| Self::of_text(refusal))
    }

    fn of_text(refusal: &Status) -> Option<Self> {
        let message = refusal.message();

        if message.starts_with(SUPERSEDED) {
            Some(Self::Fenced)
        } else if message.contains(SUPERSEDED) {
            Some(Self::PeerFenced)
        } else if message.contains(REMOVED) {
            Some(Self::Removed)
        } else if refusal.code() != Code::DataLoss {
            None
        } else if message.contains(AHEAD) {
            Some(Self::Diverged)
        } else {
            Some(Self::LostEntries)
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub reason: Reason,
    pub message: String,
}

impl Exclusion {
    pub fn removed(node: NodeId) -> Self {
        Self { reason: Reason::Removed, message: format!("node {node} {REMOVED}") }
    }

    pub fn fenced(current: u32, outdated: u32) -> Self {
        let advice = recovery_hints::JOIN_AFTER_SUCCESSION;
        let message = format!(
            "{SUPERSEDED}: the cluster is in generation {current}, and the node belongs to generation {outdated}; {advice}"
        );
        Self { reason: Reason::Fenced, message }
    }

    /// The answer of a node that has just learned from its caller that it is fenced.
    pub fn peer_fenced(node: NodeId, fenced: &Self) -> Self {
        let message = format!("node {node} belongs to an earlier generation: {}", fenced.message);
        Self { reason: Reason::PeerFenced, message }
    }

    pub fn of(refusal: &Status) -> Option<Self> {
        Some(Self { reason: Reason::of(refusal)?, message: refusal.message().to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status;

    /// The status as the other node receives it.
    fn transmitted(refusal: Status) -> Status {
        let response = refusal.into_http::<()>();
        Status::from_header_map(response.headers()).unwrap()
    }

    #[test]
    fn the_code_decides_whatever_the_message_says() {
        for reason in Reason::ALL {
            for message in ["reworded", SUPERSEDED, REMOVED] {
                let exclusion = Exclusion { reason, message: message.to_owned() };
                let received = transmitted(status::of_exclusion(&exclusion));

                assert_eq!(Exclusion::of(&received), Some(exclusion));
            }
        }
    }

    #[test]
    fn refusals_of_released_nodes_are_recognised() {
        let denied = Code::PermissionDenied;
        let fenced = "the cluster has gone on without this node: it is in generation 2";
        let peer_fenced = format!("node 3 is of an earlier generation: {fenced}");

        for (code, message, reason) in [
            (denied, "node 3 was removed from the cluster", Some(Reason::Removed)),
            (denied, fenced, Some(Reason::Fenced)),
            (denied, &peer_fenced, Some(Reason::PeerFenced)),
            (Code::DataLoss, "there are changes that only this node has", Some(Reason::Diverged)),
            (Code::DataLoss, "node 3 has acknowledged entries", Some(Reason::LostEntries)),
            (denied, "this is node 2, and the call is for node 3", None),
        ] {
            assert_eq!(Reason::of(&Status::new(code, message)), reason, "{message}");
        }
    }

    #[test]
    fn released_nodes_find_their_sentences() {
        let sent = |exclusion| status::of_exclusion(&exclusion).message().to_owned();
        let fenced = Exclusion::fenced(2, 1);
        let peer_fenced = sent(Exclusion::peer_fenced(NodeId(3), &fenced));
        let sentence = "the cluster has gone on without this node";

        assert!(sent(Exclusion::removed(NodeId(3))).contains("was removed from the cluster"));
        assert!(sent(fenced).starts_with(sentence));
        assert!(peer_fenced.contains(sentence) && !peer_fenced.starts_with(sentence));
        assert_eq!(AHEAD, "that only this node has");
    }
}
