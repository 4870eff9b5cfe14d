//! Storage: backends behind one trait, and the checksums of bytes on their way to and from them. It
//! knows nothing of buckets, Raft or prices: a blob is bytes at a write-once key.

pub mod backend;
pub mod backends;
pub mod backoff;
pub mod cache;
pub mod config;
pub mod conformance;
pub mod envelope;
pub mod error;
pub mod export;
pub mod extraction;
pub mod label;
pub mod layer;
pub mod metering;
pub mod source_bucket;
pub mod outbound;
pub mod pack;
pub mod pipeline;
pub mod probe;
pub mod provider;
pub mod region;
pub mod registry;
pub mod space;
pub mod identity;
pub mod credentials;
pub mod failure;
pub mod signer;
mod tls_errors;
