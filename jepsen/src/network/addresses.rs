//! The addresses in the network between nodes.

/// The address of the clients and the detours.
pub const HARNESS: &str = "10.77.0.1";

/// The port for traffic between nodes.
pub const PEER_PORT: u16 = 9003;

/// The port of an adopted bucket's store, at the address of the clients.
pub const SOURCE_PORT: u16 = 9100;

pub fn address(node: u32) -> String {
    format!("10.77.0.{}", node + 10)
}
