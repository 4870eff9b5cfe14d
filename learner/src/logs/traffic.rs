//! Sums the bytes that clients download or upload, by the kind of their address. A private address is inside the
//! provider's network. A public one may be anywhere.

use std::net::IpAddr;

/// Only requests whose client the log names are counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub bytes: u128,
    pub public_bytes: u128,
}

impl Traffic {
    /// `client` is None for another service of the provider.
    pub fn add(&mut self, bytes: u64, client: Option<IpAddr>) {
        let is_private = client.is_none_or(|address| match address {
            IpAddr::V4(address) => address.is_private() || address.is_loopback(),
            IpAddr::V6(address) => address.is_unique_local() || address.is_loopback(),
        });

        self.bytes += u128::from(bytes);
        self.public_bytes += u128::from(if is_private { 0 } else { bytes });
    }

    /// It is 1 if the log names no client.
    pub fn public_share(self) -> f64 {
        if self.bytes == 0 { 1.0 } else { self.public_bytes as f64 / self.bytes as f64 }
    }
}
