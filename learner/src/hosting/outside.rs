//! Decides which shares of the downloads and uploads cross the border of the current provider's network.

use crate::hosting::Inputs;
use crate::provider::Provider;

#[derive(Clone, Copy, Debug)]
pub struct OutsideShares {
    pub downloads: f64,
    pub uploads: f64,
    /// Whether the downloads that the log does not show to be inside are all outside.
    pub are_readers_known: bool,
}

impl OutsideShares {
    /// The owner's share, unless the log has private addresses for more than the rest of the bytes.
    pub fn of(inputs: Inputs<'_>) -> Self {
        let assumed = inputs.assumptions.outside_share();
        let requests = &inputs.log.requests;

        if !trusts_addresses(inputs) {
            return Self {
                downloads: assumed,
                uploads: assumed,
                are_readers_known: assumed >= 1.0,
            };
        }

        Self {
            downloads: assumed.min(requests.downloads.public_share()),
            uploads: assumed.min(requests.uploads.public_share()),
            are_readers_known: assumed >= requests.downloads.public_share(),
        }
    }
}

/// Other providers run no clients, so a private address there is that of a proxy.
pub fn trusts_addresses(inputs: Inputs<'_>) -> bool {
    Provider::of(inputs.book).is_some()
}
