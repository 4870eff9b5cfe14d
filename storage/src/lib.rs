//! Stores blobs (immutable bytes under write-once keys) on disks and in cloud buckets, behind one trait, and
//! checksums, compresses and encrypts them. It also has the read cache, and the clients for other stores and
//! regions. It knows nothing of Raft or the S3 front end.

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
