//! The access log: the record of object requests from which tiering decisions are computed. Each node buffers its own
//! requests and stores them every few minutes as an object, in an internal bucket that clients cannot name. The log is
//! therefore replicated, repaired and verified like any other object.
//!
//! In reading order: `writer` (stores the lines of `access_buffer`), `objects` (access to the internal bucket),
//! `upkeep` (merges the parts of a day, deletes old days), `moves` (records of moves between tiers), `digests` (local
//! caches of the log, sorted by object), `blocking` (runs work on blocking threads), `history` (state that tiering
//! plans and analytics share). The lines are a table that `vaultaire simulate` reads.

pub mod objects;
pub mod blob_encryption;
pub mod upkeep;
pub mod writer;
pub mod blocking;
pub mod moves;
pub mod digests;
pub mod history;

/// Prefix of the access log's objects. The date and time follow, so that names sort by time.
pub const PREFIX: &str = "accesses/";

/// Prefix of the records of moves between tiers: JSON lines with the second, bucket, key and tier.
pub const MOVES: &str = "moves/";
