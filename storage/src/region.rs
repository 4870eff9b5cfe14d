//! The client interface to a remote: another cluster or S3 service that buckets replicate to.
//! `vaultaire_proto::region` defines the requests.

pub mod client;
pub mod foreign;
mod connection;

use std::fmt::Debug;

use async_trait::async_trait;
use vaultaire_proto::region::{RegionAnswer, RegionRequest};

use self::foreign::ForeignStore;
use crate::backend::ByteStream;
use crate::error::Error;

#[async_trait]
pub trait Region: Send + Sync + Debug {
    /// `payload` follows the request.
    async fn ask(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError>;

    /// Sends a request that is answered with bytes.
    async fn fetch(&self, request: RegionRequest) -> Result<ByteStream, RegionError>;

    /// The remote, if it is a plain S3 service. Versions go there as ordinary S3 requests, and none comes back.
    fn foreign(&self) -> Option<&ForeignStore> {
        None
    }
}

/// The bytes of an object or of one part.
pub struct Payload {
    pub size_bytes: u64,
    pub stream: ByteStream,
}

/// Each message is printed after the name of the region.
#[derive(Debug, thiserror::Error)]
pub enum RegionError {
    /// The request may have been carried out.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    #[error("does not accept replicas yet: upgrade all its nodes to this release")]
    OlderRelease,
    /// `code` is S3's.
    #[error("refuses: {message}")]
    Refused { code: String, message: String },
    #[error("gave an answer that this release does not understand: {0}")]
    Garbled(String),
    #[error("did not get the bytes, which cannot be read here: {0}")]
    Unreadable(Error),
}

impl RegionError {
    /// The error for a response whose type does not match the request.
    pub fn unexpected(answer: &RegionAnswer) -> Self {
        Self::Garbled(format!("{answer:?}").chars().take(80).collect())
    }
}
