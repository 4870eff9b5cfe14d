//! Sums the bytes that clients download or upload, by the kind of their address. A private address is inside the
//! provider's network. A public one may be anywhere.

use std::net::{IpAddr, Ipv4Addr};

/// Only requests whose client the log names are counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub bytes: u128,
    pub public_bytes: u128,
}

impl Traffic {
    /// `client` is None for another service of the provider.
    pub fn add(&mut self, bytes: u64, client: Option<IpAddr>) {
        self.bytes += u128::from(bytes);
        self.public_bytes += u128::from(if is_inside(client) { 0 } else { bytes });
    }

    /// It is 1 if the log names no client.
    pub fn public_share(self) -> f64 {
        if self.bytes == 0 { 1.0 } else { self.public_bytes as f64 / self.bytes as f64 }
    }
}

/// `client` is None for another service of the provider.
pub fn is_inside(client: Option<IpAddr>) -> bool {
    client.is_none_or(|address| match address.to_canonical() {
        IpAddr::V4(address) => {
            address.is_private() || address.is_loopback() || is_secondary_range(address)
        }
        IpAddr::V6(address) => address.is_unique_local() || address.is_loopback(),
    })
}

/// Cloud networks also use 100.64.0.0/10 and 198.18.0.0/15, which the internet does not route, as for Kubernetes pods.
fn is_secondary_range(address: Ipv4Addr) -> bool {
    matches!(address.octets(), [100, 64..=127, ..] | [198, 18..=19, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_the_internet_does_not_route_are_inside() {
        for inside in ["10.0.0.5", "100.64.3.7", "100.127.0.1", "198.19.0.1", "::ffff:10.0.0.5"] {
            assert!(is_inside(Some(inside.parse().unwrap())), "{inside}");
        }
        for public in ["100.63.0.1", "100.128.0.1", "198.20.0.1", "2001:db8::1"] {
            assert!(!is_inside(Some(public.parse().unwrap())), "{public}");
        }
    }
}
