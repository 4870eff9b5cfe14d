//! The state with which this node's requests take turns to redistribute a bucket's quota among the shards.

use std::sync::atomic::AtomicU64;

use tokio::sync::Mutex;
use vaultaire_proto::BucketId;
use vaultaire_proto::quota::NeededRoom;

/// Lets only one request of this node redistribute quotas at a time. Concurrent rounds would only take back
/// the room that the first one has assigned.
#[derive(Debug, Default)]
pub struct SharingTurn {
    /// The write for which the last round found no room.
    pub(crate) turn: Mutex<Option<(BucketId, NeededRoom)>>,
    pub(crate) rounds: AtomicU64,
}
