//! Replication between regions: remotes, rules, and the sending of versions.

pub mod regions;
