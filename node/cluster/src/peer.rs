//! Calls between the nodes of a cluster, over gRPC and mutual TLS. `peer_services` answers them.
//!
//! `authority` (who is trusted), `token` (invitations), `calls` (to other nodes), `pool` (their
//! connections), `exchange` (one stream for small calls), `seeds` (nodes that have moved), `guard` (who may call).

pub mod authority;
pub mod calls;
pub mod exchange;
pub mod guard;
pub mod pool;
pub mod seeds;
pub mod snapshots;
pub mod token;

use vaultaire_proto::{ClusterId, NodeId};

/// Metadata of every call: the cluster id, in hexadecimal digits.
pub const CLUSTER: &str = "vaultaire-cluster";

/// The calling node.
pub const FROM: &str = "vaultaire-from";

/// The node that is meant, since another one may have got its address.
pub const TO: &str = "vaultaire-to";

/// The generation of the cluster that the caller is of. Without it, it is of the first.
pub const GENERATION: &str = "vaultaire-generation";

/// The group of a stream whose messages do not name it.
pub const GROUP: &str = "vaultaire-group";

/// The last log index of a node that starts, with which it asks whether it may go on.
pub const LOG_END: &str = "vaultaire-log-end";

/// The position of its last applied entry, as `term-index`. Without it, it has applied none, or is of an
/// earlier release.
pub const APPLIED: &str = "vaultaire-applied";

/// Larger messages are refused on both sides. A page of log entries has 4 MiB, plus one entry.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// The name in a node's certificate. It is never looked up, and only proves which node it is.
pub fn server_name(cluster: ClusterId, node: NodeId) -> String {
    format!("node-{node}.{cluster}.vaultaire.internal")
}

/// A name in every certificate of a cluster, for callers that do not know yet which node they call.
pub const ANY_SERVER_NAME: &str = "any-node.vaultaire.internal";

/// Selects ring as the crypto library of rustls. Must come before any use of TLS.
pub fn install_tls_provider() {
    // Fails only if a library was selected before, which can only be ring in this binary.
    let _ = rustls::crypto::ring::default_provider().install_default();
}
