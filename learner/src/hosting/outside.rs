//! Decides which shares of the downloads and uploads cross the border of the current provider's network.

use crate::hosting::Inputs;
use crate::provider::Provider;

#[derive(Clone, Copy, Debug)]
pub struct OutsideShares {
    pub downloads: f64,
    pub uploads: f64,
}

impl OutsideShares {
    /// The owner's share, unless the log has private addresses for more than the rest of the bytes.
    pub fn of(inputs: Inputs<'_>) -> Self {
        let assumed = inputs.assumptions.outside_share();
        let requests = &inputs.log.requests;

        // Other providers run no clients, so a private address there is that of a proxy.
        if Provider::of(inputs.book).is_none() {
            return Self { downloads: assumed, uploads: assumed };
        }

        Self {
            downloads: assumed.min(requests.downloads.public_share()),
            uploads: assumed.min(requests.uploads.public_share()),
        }
    }
}
