//! Access to the backends (disks and cloud buckets) of other nodes over gRPC. Callers use a remote backend
//! like a local one. The server's `backends::sync` decides which ones exist.
//!
//! In reading order: `upload` (a body as messages), `client` (a backend of another node), `relay` (a cloud
//! backend that only other nodes have configured), `server` (serves this node's backends), `reserve` and
//! `backup_reserve` (disk space that blobs may not use), `capped` (monthly usage limits of a cloud backend).

pub mod attributes;
mod backup_reserve;
pub mod capped;
pub mod client;
pub mod relay;
pub mod reserve;
pub mod server;
pub mod upload;

#[cfg(test)]
mod tests;

use std::ops::Range;

use vaultaire_storage::backend::SMALL_TRANSFER_BYTES_MAX;

/// Bytes of a body per message. Larger chunks are split.
pub const CHUNK_BYTES_MAX: usize = 256 << 10;

/// Whether the bytes of a range travel in one message.
fn is_small(range: &Range<u64>) -> bool {
    range.end.saturating_sub(range.start) <= SMALL_TRANSFER_BYTES_MAX
}
