//! Reaches another region at its S3 port, with the one request that regions have for each other.

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Method, StatusCode};
use reqwest::Response;
use sha2::{Digest, Sha256};
use vaultaire_proto::ClusterId;
use vaultaire_proto::convert::Stored;
use vaultaire_proto::region::{PARAMETER, RegionAnswer, RegionCall, RegionRequest};
use vaultaire_proto::row::replication::Remote;

use super::connection::{Connection, next_chunk, refusal, whole};
use super::{Payload, Region, RegionError};
use crate::backend::ByteStream;
use crate::error::{Error, Source};

/// Nodes accept a signature for any region.
const SIGNING_REGION: &str = "us-east-1";

#[derive(Debug)]
pub struct RegionClient {
    from: ClusterId,
    connection: Connection,
}

impl RegionClient {
    /// The process must have installed its TLS provider.
    pub fn new(from: ClusterId, remote: &Remote, secret_key: &str) -> Result<Self, Source> {
        Ok(Self { from, connection: Connection::new(remote, SIGNING_REGION, secret_key)? })
    }

    /// The message has its hash in the query, which is signed, and the checksum of the bytes that follow.
    async fn send(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<Response, RegionError> {
        let message = RegionCall { from: self.from, request }.encode();
        let mut url = self.connection.url();
        url.set_query(Some(&format!("{PARAMETER}={}", hex::encode(Sha256::digest(&message)))));
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
        let head = Bytes::from([&length.to_be_bytes()[..], &message].concat());
        let answer =
            self.connection.send(Method::POST, url, HeaderMap::new(), head, payload).await?;
        match answer.status() {
            StatusCode::OK => Ok(answer),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => {
                Err(RegionError::OlderRelease)
            }
            status => Err(refusal(status, &whole(answer).await?)),
        }
    }
}

#[async_trait]
impl Region for RegionClient {
    async fn ask(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError> {
        let message = whole(self.send(request, payload).await?).await?;
        RegionAnswer::decode(&message).map_err(|error| RegionError::Garbled(error.to_string()))
    }

    async fn fetch(&self, request: RegionRequest) -> Result<ByteStream, RegionError> {
        let chunks = stream::try_unfold(self.send(request, None).await?, |mut answer| async move {
            let chunk = next_chunk(&mut answer)
                .await
                .map_err(|error| Error::Body { source: error.into() })?;
            Ok(chunk.map(|chunk| (chunk, answer)))
        });
        Ok(Box::pin(chunks))
    }
}
