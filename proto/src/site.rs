//! Site replication: clusters that share their buckets and identities.
//!
//! Each site keeps an *entry* for every shared user, key, group, role and bucket, for every blocked
//! SSO account, and for every site.
//! A local change updates the entry in the same commit. Sites pull each other's entries and merge them.
//! The merge is commutative, associative and idempotent, so entries may arrive late, twice, or through
//! a third site. Object versions travel by ordinary replication rules, which `state::site` maintains.

pub mod digest;
pub mod entry;
pub mod field;
pub mod problem;
pub mod policy;
pub mod membership;
pub mod change;
pub mod call;
pub mod register;
pub mod subject;
