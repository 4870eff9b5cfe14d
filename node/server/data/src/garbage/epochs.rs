//! Rotates this node's write epochs, so that none stays open longer than its limits allow. The
//! limits are in the router's `epochs`. Closed epochs are the job of `sweep.rs`.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_proto::Clock;
use vaultaire_router::epochs::Epochs;

pub const PAUSE: Duration = Duration::from_secs(10);

pub async fn step(epochs: Arc<Epochs>, clock: Arc<dyn Clock>) {
    epochs.rotate(clock.now()).await;
}
