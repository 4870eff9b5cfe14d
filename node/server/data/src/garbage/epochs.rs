//! Rotates this node's write epochs (the spans of uploads whose uncommitted blobs are deleted together), so that none
//! stays open longer than the limits in the router's `epochs` allow. `sweep.rs` handles closed epochs.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_proto::Clock;
use vaultaire_router::epochs::Epochs;

pub const PAUSE: Duration = Duration::from_secs(10);

pub async fn step(epochs: Arc<Epochs>, clock: Arc<dyn Clock>) {
    epochs.rotate(clock.now()).await;
}
