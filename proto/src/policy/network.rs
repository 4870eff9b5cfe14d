//! CIDR ranges of IP addresses, such as `10.0.0.0/8`, for the conditions of policies.

use std::net::{IpAddr, Ipv4Addr};

/// A range of addresses. IPv4 addresses are stored as IPv4-mapped IPv6 addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    first: u128,
    /// How many leading bits count.
    bits: u32,
}

/// The leading bits that all IPv4 addresses share.
const V4_BITS: u32 = 96;

impl Network {
    /// Reads a range, or one address.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let shared = if address.is_ipv4() { V4_BITS } else { 0 };
        let bits = match length {
            Some(length) => shared.checked_add(length).filter(|bits| *bits <= u128::BITS)?,
            None => u128::BITS,
        };
        Some(Self { first: number(address), bits })
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        (self.first ^ number(address)).leading_zeros() >= self.bits
    }

    /// As in AWS's policies, where `::/0` contains no IPv4 address.
    pub(super) fn contains_in_family(&self, address: IpAddr) -> bool {
        self.contains(address) && (self.bits >= V4_BITS || address.to_canonical().is_ipv6())
    }

    /// Whether it is an IPv6 range around all IPv4 addresses.
    pub(super) fn spans_families(&self) -> bool {
        self.bits < V4_BITS && self.contains(Ipv4Addr::UNSPECIFIED.into())
    }

    pub(super) fn is_all_v4(&self) -> bool {
        self.bits == V4_BITS && self.contains(Ipv4Addr::UNSPECIFIED.into())
    }

    /// Whether the range covers at most a 256th of its address family, so that it does not make a policy public.
    pub fn is_narrow(&self) -> bool {
        let is_v4 = self.first.checked_shr(32) == Some(0xffff) && self.bits >= V4_BITS;
        self.bits >= if is_v4 { V4_BITS.saturating_add(8) } else { 32 }
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}
