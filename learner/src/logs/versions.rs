//! Reconstructs the versions of each key in a versioned bucket: when each was written, became noncurrent and was
//! permanently deleted. Neither a log nor an inventory has all of these times.
//!
//! ```text
//! evidence   a line of a log or a row of an inventory that tells something about one version
//! buckets    what the inputs show of a whole bucket, such as whether it is versioned
//! collector  the evidence of all inputs, sorted by key
//! resolver   that evidence -> the versions of one key after the other, by the next three steps
//! chain      the uploads, delete markers and listed versions of a key -> their order, as `link`s
//! deletions  which version a deletion or a transition refers to
//! completion those versions -> the accesses that the log lacks
//! history    the versions of a key, and their form in a temporary file
//! ```

pub mod evidence;
pub mod buckets;
pub mod history;
pub mod collector;
pub mod resolver;
mod link;
mod chain;
mod deletions;
mod completion;

#[cfg(test)]
mod tests;

use vaultaire_proto::prices::calendar::DAY_S;

/// An inventory can lag this long behind the bucket, and a provider can apply a rule this late.
pub const LAG_S: u64 = 2 * DAY_S;
