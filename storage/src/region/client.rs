//! Reaches another region at its S3 port, with signed requests. One is given up after a time without
//! progress, never after a total time.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, SignableBody, SignableRequest, SigningSettings, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use reqwest::{Certificate, Response, Url};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep_until, timeout};
use vaultaire_proto::ClusterId;
use vaultaire_proto::convert::Stored;
use vaultaire_proto::region::{
    MESSAGE_BYTES_MAX, PARAMETER, RegionAnswer, RegionCall, RegionRequest,
};
use vaultaire_proto::row::replication::Remote;

use super::{Payload, Region, RegionError};
use crate::backend::ByteStream;
use crate::error::{Error, Source};

const CONNECT_MAX: Duration = Duration::from_secs(5);
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Shorter than servers and load balancers keep an idle connection.
const KEPT_MAX: Duration = Duration::from_secs(15);
/// Nodes accept a signature for any region.
const SIGNING_REGION: &str = "us-east-1";
/// The most characters of a refusal that are repeated.
const REFUSAL_CHARS_MAX: usize = 300;

#[derive(Debug)]
pub struct RegionClient {
    from: ClusterId,
    url: Url,
    credentials: Credentials,
    http: reqwest::Client,
}

/// How the body of a request is doing.
struct Progress {
    at: Instant,
    /// The HTTP client only reports that the body has ended early.
    failure: Option<Error>,
}

impl RegionClient {
    /// The process must have installed its TLS provider.
    pub fn new(from: ClusterId, remote: &Remote, secret_key: &str) -> Result<Self, Source> {
        let url = Url::parse(&remote.url)?;
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("vaultaire/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_MAX)
            .pool_idle_timeout(KEPT_MAX)
            .http1_only()
            .redirect(reqwest::redirect::Policy::none());
        if url.scheme() == "http" {
            builder = builder.no_proxy().tls_certs_only([]);
        } else if !remote.authority.is_empty() {
            builder =
                builder.tls_certs_only(Certificate::from_pem_bundle(remote.authority.as_bytes())?);
        }
        let credentials = Credentials::from_keys(&remote.access_key, secret_key, None);
        Ok(Self { from, url, credentials, http: builder.build()? })
    }

    async fn send(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<Response, RegionError> {
        let message = RegionCall { from: self.from, request }.encode();
        let mut url = self.url.clone();
        url.set_query(Some(&format!("{PARAMETER}={}", hex::encode(Sha256::digest(&message)))));
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
        let head = Bytes::from([&length.to_be_bytes()[..], &message].concat());
        let signature = self.signature(&url).map_err(|error| unreachable(&*error))?;
        let request = self.http.post(url).headers(signature);
        let progress = Arc::new(Mutex::new(Progress { at: Instant::now(), failure: None }));
        let request = match payload {
            None => request.body(head),
            Some(Payload { size_bytes, stream }) => request
                .header(CONTENT_LENGTH, size_bytes + head.len() as u64)
                .body(watched(head, stream, Arc::clone(&progress))),
        };
        let mut answer = Box::pin(request.send());
        let answer = loop {
            let seen = progress.lock().at;
            tokio::select! {
                answer = &mut answer => break answer,
                () = sleep_until(seen + IDLE_MAX) => if progress.lock().at == seen {
                    return Err(silent());
                },
            }
        };
        if let Some(failure) = progress.lock().failure.take() {
            return Err(RegionError::Unreadable(failure));
        }
        let answer = answer.map_err(|error| unreachable(&error.without_url()))?;
        match answer.status() {
            StatusCode::OK => Ok(answer),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => {
                Err(RegionError::OlderRelease)
            }
            status => Err(refusal(status, &whole(answer).await?)),
        }
    }

    /// The message has its hash in the query, and the checksum of the bytes that follow.
    fn signature(&self, url: &Url) -> Result<HeaderMap, Source> {
        let identity = self.credentials.clone().into();
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let params = SigningParams::builder()
            .identity(&identity)
            .region(SIGNING_REGION)
            .name("s3")
            .time(SystemTime::now())
            .settings(settings)
            .build()?;
        let request = SignableRequest::new(
            "POST",
            url.as_str(),
            std::iter::empty(),
            SignableBody::UnsignedPayload,
        )?;
        let mut carrier = http::Request::new(());
        sign(request, &params.into())?.into_parts().0.apply_to_request_http1x(&mut carrier);
        Ok(carrier.into_parts().0.headers)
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

fn watched(head: Bytes, rest: ByteStream, progress: Arc<Mutex<Progress>>) -> reqwest::Body {
    reqwest::Body::wrap_stream(stream::iter([Ok(head)]).chain(rest).map(move |chunk| {
        let mut progress = progress.lock();
        progress.at = Instant::now();
        chunk.map_err(|error| {
            progress.failure = Some(error);
            "the bytes cannot be read"
        })
    }))
}

async fn next_chunk(answer: &mut Response) -> Result<Option<Bytes>, RegionError> {
    let chunk = timeout(IDLE_MAX, answer.chunk()).await.map_err(|_| silent())?;
    chunk.map_err(|error| unreachable(&error.without_url()))
}

async fn whole(mut answer: Response) -> Result<BytesMut, RegionError> {
    let mut bytes = BytesMut::new();
    while let Some(chunk) = next_chunk(&mut answer).await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > MESSAGE_BYTES_MAX {
            return Err(RegionError::Garbled("it is too long".to_owned()));
        }
    }
    Ok(bytes)
}

/// An answer without S3's XML is from something in between, such as a load balancer.
fn refusal(status: StatusCode, body: &[u8]) -> RegionError {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Refusal {
        code: String,
        message: String,
    }
    match quick_xml::de::from_reader(body) {
        Ok(Refusal { code, message }) => {
            let shown = message.chars().filter(|letter| !letter.is_control());
            RegionError::Refused { code, message: shown.take(REFUSAL_CHARS_MAX).collect() }
        }
        Err(_) => RegionError::Unreachable(format!("what is at its address answers {status}")),
    }
}

fn silent() -> RegionError {
    RegionError::Unreachable(format!("it took and sent nothing for {} s", IDLE_MAX.as_secs()))
}

/// The innermost cause says most: a refused connection, an unknown certificate.
fn unreachable(error: &(dyn std::error::Error + 'static)) -> RegionError {
    let cause = std::iter::successors(Some(error), |cause| cause.source()).last().unwrap_or(error);
    RegionError::Unreachable(cause.to_string())
}
