//! The access log: what clients do with objects. Each node notes its own requests and stores them
//! every few minutes as an object, in an internal bucket that clients cannot name. So the log is
//! replicated, repaired and verified like all objects.
//!
//! In reading order: `clock` (the time of the log), `notes` (lines in memory, written by every
//! request), `writer` (stores them), `objects` (access to the internal bucket), `upkeep` (merges
//! the parts of a day, deletes old days). The lines are a table that `vaultaire simulate` reads.

pub mod clock;
pub mod notes;
pub mod objects;
pub mod sealing;
pub mod upkeep;
pub mod writer;

/// Prefix of the access log's objects. The date and time follow, so that names sort by time.
pub const PREFIX: &str = "accesses/";

/// Prefix of the records of moves between tiers: JSON lines with the second, bucket, key and tier.
pub const MOVES: &str = "moves/";
