//! The replication client for a remote Vaultaire cluster. Every message is one kind of signed POST to that
//! cluster's S3 port.

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use http::{HeaderMap, Method, StatusCode};
use sha2::{Digest, Sha256};
use vaultaire_proto::ClusterId;
use vaultaire_proto::region::{
    MESSAGE_BYTES_MAX, PARAMETER, RegionAnswer, RegionCall, RegionRequest,
};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::stored::Stored;

use super::connection::{Connection, Response, Unsigned, refusal, whole};
use super::{Payload, Region, RegionError};
use crate::backend::ByteStream;
use crate::error::{Error, Source};
use crate::outbound::client::SendOptions;
use crate::outbound::retry::{Idempotency, RetryPolicy};

/// Nodes accept a signature for any region.
const SIGNING_REGION: &str = "us-east-1";

#[derive(Debug)]
pub struct RegionClient {
    from: ClusterId,
    connection: Connection,
}

impl RegionClient {
    pub fn new(from: ClusterId, remote: &Remote, secret_key: &str) -> Result<Self, Source> {
        Ok(Self { from, connection: Connection::new(remote, SIGNING_REGION, secret_key)? })
    }

    /// The signed query carries the message's hash, and the message carries the checksum of the payload.
    async fn send(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<Response, RegionError> {
        let options = send_options(&request);
        let message = RegionCall { from: self.from, request }.encode();
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
        let unsigned = Unsigned {
            method: Method::POST,
            target: format!("/?{PARAMETER}={}", hex::encode(Sha256::digest(&message))),
            headers: HeaderMap::new(),
            document: Bytes::from([&length.to_be_bytes()[..], &message].concat()),
            payload,
        };

        let answer = self.connection.send(unsigned, move |_| options).await?;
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
        let chunks = self.send(request, None).await?.into_body();
        let unreadable = |failure| Error::Body { source: RegionError::from(failure).into() };
        Ok(Box::pin(chunks.map_err(unreadable)))
    }
}

/// After a lost response only reads are repeated here. The replication worker repeats the others.
fn send_options(request: &RegionRequest) -> SendOptions {
    use Idempotency::{Idempotent, NotIdempotent};

    let (operation, idempotency) = match request {
        RegionRequest::Greet => ("Greet", Idempotent),
        RegionRequest::Lag => ("Lag", Idempotent),
        RegionRequest::Inspect { .. } => ("Inspect", Idempotent),
        RegionRequest::List { .. } => ("List", Idempotent),
        RegionRequest::Fetch { .. } => ("Fetch", Idempotent),
        RegionRequest::Note(_) => ("Note", NotIdempotent),
        // A revocation must not wait for a backoff, so the worker alone repeats this.
        RegionRequest::Site { .. } => {
            let buffered_bytes_max = Some(MESSAGE_BYTES_MAX);
            return SendOptions { buffered_bytes_max, ..SendOptions::once("Site") };
        }
        RegionRequest::Offer { .. } => ("Offer", NotIdempotent),
        RegionRequest::Put { .. } => ("Put", NotIdempotent),
        RegionRequest::Begin { .. } => ("Begin", NotIdempotent),
        RegionRequest::PutPart { .. } => ("PutPart", NotIdempotent),
        RegionRequest::Complete { .. } => ("Complete", NotIdempotent),
        RegionRequest::CatchUp { .. } => ("CatchUp", NotIdempotent),
        RegionRequest::Remove { .. } => ("Remove", NotIdempotent),
    };
    let is_message = !matches!(request, RegionRequest::Fetch { .. });
    SendOptions {
        retries: RetryPolicy::STANDARD,
        idempotency,
        buffered_bytes_max: is_message.then_some(MESSAGE_BYTES_MAX),
        ..SendOptions::once(operation)
    }
}
