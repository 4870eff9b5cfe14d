//! Replication between regions: remotes, rules, the sending of versions, and site replication.

pub mod regions;
pub mod sites;
