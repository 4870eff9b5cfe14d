//! The clients of a cluster's nodes. Each call is one S3 request whose result says whether it
//! happened, did not, or may have. `workload::script` decides what to call.

mod attempt_headers;

use std::sync::{Arc, Mutex, PoisonError};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::Intercept;
use aws_sdk_s3::error::{BoxError, DisplayErrorContext, ProvideErrorMetadata, SdkError};
use aws_sdk_s3::operation::list_object_versions::ListObjectVersionsOutput;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use aws_smithy_runtime_api::client::http::SharedHttpClient;
use aws_smithy_runtime_api::client::interceptors::context::BeforeDeserializationInterceptorContextRef;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;

use self::attempt_headers::AttemptHeaders;
use crate::client::{self, bare};
use crate::error::Error;
use crate::operation::{
    Answer, Attempt, Body, Bytes, Call, Condition, End, Listed, ReadResult, Request, Version,
    WriteResult,
};
use crate::process::Ready;
use crate::workload::payload;
use crate::workload::run::Store;
use crate::workload::script::{PLAIN_BUCKET, VERSIONED_BUCKET};

/// More pages than any listing of a run has.
const PAGES_MAX: usize = 10_000;

/// The entity tag of an object without bytes.
const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// The header with the log position of a version.
const POSITION: &str = "x-vaultaire-version";

#[derive(Debug)]
pub struct S3 {
    seed: u64,
    /// One client for each node. The SDK does not retry, since the history needs every attempt.
    nodes: Vec<Client>,
    /// The source of an adopted bucket executes every attempt, and its objects have no log position.
    is_adopted: bool,
}

type Failed<E> = SdkError<E, HttpResponse>;

impl S3 {
    pub fn new(seed: u64, nodes: &[Ready], connections: &SharedHttpClient) -> Self {
        let connect = |ready| client::connect(ready, 1, connections.clone());
        Self { seed, nodes: nodes.iter().map(connect).collect(), is_adopted: false }
    }

    pub fn for_adopted_bucket(self) -> Self {
        Self { is_adopted: true, ..self }
    }

    /// Aborts all open uploads, and returns how many files the objects in all buckets take. To be
    /// called when no client works.
    pub async fn tidy_up(&self) -> Result<u64, Error> {
        let fail = |why| Error::Command { what: "tidying up".to_owned(), why };
        let client = &self.nodes[0];
        let mut count = 0;
        for bucket in [PLAIN_BUCKET, VERSIONED_BUCKET] {
            for _ in 0..PAGES_MAX {
                let listed = client.list_multipart_uploads().bucket(bucket).send().await;
                let page = listed.map_err(|error| fail(DisplayErrorContext(error).to_string()))?;
                if page.uploads().is_empty() {
                    break;
                }
                for upload in page.uploads() {
                    let request = client.abort_multipart_upload().bucket(bucket);
                    let request = request.set_key(upload.key.clone());
                    let sent = request.set_upload_id(upload.upload_id.clone()).send().await;
                    sent.map_err(|error| fail(DisplayErrorContext(error).to_string()))?;
                }
            }
            let (bucket, key) = (bucket.to_owned(), String::new());
            let list = Call { bucket, key, request: Request::ListVersions };
            match self.execute(0, &list, Attempt::first(0)).await {
                End::Ok(Answer::Versions(versions)) => {
                    let etags = versions.iter().filter_map(|version| version.etag.as_deref());
                    count += etags.map(files).sum::<u64>();
                }
                end => return Err(fail(format!("{end:?}"))),
            }
        }
        Ok(count)
    }
}

/// How many files the bytes of an object take. Each part has its own, and nothing has none.
fn files(etag: &str) -> u64 {
    let parts = etag.rsplit_once('-').and_then(|(_, parts)| parts.parse().ok());
    if etag == EMPTY_ETAG { 0 } else { parts.unwrap_or(1) }
}

impl Store for S3 {
    fn nodes(&self) -> u32 {
        u32::try_from(self.nodes.len()).unwrap_or(u32::MAX)
    }

    fn rejects_superseded_attempts(&self) -> bool {
        !self.is_adopted
    }

    async fn execute(&self, node: u32, call: &Call, attempt: Attempt) -> End {
        let client = &self.nodes[usize::try_from(node).unwrap_or(0)];
        let request =
            NodeRequest { client, headers: AttemptHeaders(attempt), call, seed: self.seed };
        let mut answer = match &call.request {
            Request::Put { body, condition } => request.put(body, condition).await,
            Request::Get => request.get().await,
            Request::Head => request.head().await,
            Request::Delete { etag } => request.delete(etag.as_deref()).await,
            Request::List { delimiter, page_keys } => {
                request.list(delimiter.as_deref(), *page_keys).await
            }
            Request::StartUpload => request.start_upload().await,
            Request::Part { upload, part, body } => request.part(upload, *part, body).await,
            Request::Complete { upload, parts, .. } => request.complete(upload, parts).await,
            Request::Abort { upload } => request.abort(upload).await,
            Request::ListVersions => request.list_versions().await,
            Request::DeleteVersion { version } => request.delete_version(version).await,
        };
        if self.is_adopted
            && let Ok(
                Answer::Done(WriteResult { position, .. })
                | Answer::Found(ReadResult { position, .. }),
            ) = &mut answer
        {
            *position = None;
        }
        answer.map_or_else(|end| end, End::Ok)
    }
}

/// A call to one node. Its methods return an answer, or how the call ended without one.
struct NodeRequest<'a> {
    client: &'a Client,
    /// Only writes send them.
    headers: AttemptHeaders,
    call: &'a Call,
    seed: u64,
}

impl NodeRequest<'_> {
    async fn put(&self, body: &Body, condition: &Condition) -> Result<Answer, End> {
        let bytes = payload::bytes(self.seed, body.number);
        let request = self.client.put_object().bucket(&self.call.bucket).key(&self.call.key);
        let request = request.body(ByteStream::from(bytes));
        let request = match condition {
            Condition::None => request,
            Condition::Absent => request.if_none_match("*"),
            Condition::Etag(etag) => request.if_match(quoted(etag)),
        };
        let position = Position::default();
        let sent = request
            .customize()
            .interceptor(position.clone())
            .interceptor(self.headers)
            .send()
            .await;
        let answer = sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Done(WriteResult {
            etag: answer.e_tag().map(bare),
            position: position.take(),
            version: answer.version_id().map(str::to_owned),
        }))
    }

    async fn get(&self) -> Result<Answer, End> {
        let request = self.client.get_object().bucket(&self.call.bucket).key(&self.call.key);
        let position = Position::default();
        let sent = request.customize().interceptor(position.clone()).send().await;
        let answer = sent.map_err(|error| missing_or(&error))?;
        let etag = answer.e_tag().map(bare).unwrap_or_default();
        let body = answer.body.collect().await;
        let body = body.map_err(|error| unanswered(format!("the body ended early: {error}")))?;
        let bytes = payload::recognise(self.seed, &body.into_bytes());
        Ok(Answer::Found(ReadResult { etag, bytes, position: position.take() }))
    }

    async fn head(&self) -> Result<Answer, End> {
        let request = self.client.head_object().bucket(&self.call.bucket).key(&self.call.key);
        let position = Position::default();
        let sent = request.customize().interceptor(position.clone()).send().await;
        let answer = sent.map_err(|error| missing_or(&error))?;
        let etag = answer.e_tag().map(bare).unwrap_or_default();
        Ok(Answer::Found(ReadResult { etag, bytes: Bytes::NotRead, position: position.take() }))
    }

    async fn delete(&self, etag: Option<&str>) -> Result<Answer, End> {
        let request = self.client.delete_object().bucket(&self.call.bucket).key(&self.call.key);
        let sent = request
            .set_if_match(etag.map(quoted))
            .customize()
            .interceptor(self.headers)
            .send()
            .await;
        let answer = sent.map_err(|error| write_failure(&error))?;
        // A delete marker is a version, whose id is its log position.
        let version = answer.version_id().map(str::to_owned);
        Ok(Answer::Done(WriteResult { etag: None, position: version.clone(), version }))
    }

    async fn delete_version(&self, version: &str) -> Result<Answer, End> {
        let request = self.client.delete_object().bucket(&self.call.bucket).key(&self.call.key);
        let sent = request.version_id(version).customize().interceptor(self.headers).send().await;
        sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Done(WriteResult::default()))
    }

    async fn list(&self, delimiter: Option<&str>, page_keys: u32) -> Result<Answer, End> {
        let (mut keys, mut prefixes, mut token) = (Vec::new(), Vec::new(), None);
        for _ in 0..PAGES_MAX {
            let request = self.client.list_objects_v2().bucket(&self.call.bucket);
            let request =
                request.prefix(&self.call.key).set_delimiter(delimiter.map(str::to_owned));
            let request = request.max_keys(i32::try_from(page_keys).unwrap_or(i32::MAX));
            let sent = request.set_continuation_token(token.take()).send().await;
            let page = sent.map_err(|error| read_failure(&error))?;
            keys.extend(page.contents().iter().map(|object| Listed {
                key: object.key().unwrap_or_default().to_owned(),
                etag: object.e_tag().map(bare).unwrap_or_default(),
            }));
            let common = page.common_prefixes().iter();
            prefixes.extend(common.filter_map(|common| common.prefix().map(str::to_owned)));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(Answer::Listed { keys, prefixes });
            }
        }
        Err(unanswered(format!("the listing had more than {PAGES_MAX} pages")))
    }

    async fn list_versions(&self) -> Result<Answer, End> {
        let (mut versions, mut next) = (Vec::new(), (None, None));
        for _ in 0..PAGES_MAX {
            let request = self.client.list_object_versions().bucket(&self.call.bucket);
            let request = request.prefix(&self.call.key).set_key_marker(next.0.take());
            let sent = request.set_version_id_marker(next.1.take()).send().await;
            let page = sent.map_err(|error| read_failure(&error))?;
            versions.extend(merged(&page));
            if page.is_truncated() != Some(true) {
                return Ok(Answer::Versions(versions));
            }
            next = (page.next_key_marker, page.next_version_id_marker);
        }
        Err(unanswered(format!("the listing had more than {PAGES_MAX} pages")))
    }

    async fn start_upload(&self) -> Result<Answer, End> {
        let request = self.client.create_multipart_upload().bucket(&self.call.bucket);
        let sent = request.key(&self.call.key).customize().interceptor(self.headers).send().await;
        let answer = sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Started { upload: answer.upload_id().unwrap_or_default().to_owned() })
    }

    async fn part(&self, upload: &str, part: u32, body: &Body) -> Result<Answer, End> {
        let request = self.client.upload_part().bucket(&self.call.bucket).key(&self.call.key);
        let request = request.upload_id(upload).part_number(i32::try_from(part).unwrap_or(1));
        let at = usize::try_from(part).unwrap_or(1) - 1;
        let bytes = payload::parts(self.seed, body.number).swap_remove(at);
        let sent = request
            .body(ByteStream::from(bytes))
            .customize()
            .interceptor(self.headers)
            .send()
            .await;
        sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Done(WriteResult::default()))
    }

    async fn complete(&self, upload: &str, parts: &[String]) -> Result<Answer, End> {
        let parts = (1..).zip(parts).map(|(number, etag)| {
            CompletedPart::builder().part_number(number).e_tag(quoted(etag)).build()
        });
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.collect())).build();
        let request = self.client.complete_multipart_upload().bucket(&self.call.bucket);
        let request = request.key(&self.call.key).upload_id(upload).multipart_upload(parts);
        let position = Position::default();
        let sent = request
            .customize()
            .interceptor(position.clone())
            .interceptor(self.headers)
            .send()
            .await;
        let answer = sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Done(WriteResult {
            etag: answer.e_tag().map(bare),
            position: position.take(),
            version: answer.version_id().map(str::to_owned),
        }))
    }

    async fn abort(&self, upload: &str) -> Result<Answer, End> {
        let request = self.client.abort_multipart_upload().bucket(&self.call.bucket);
        let sent = request
            .key(&self.call.key)
            .upload_id(upload)
            .customize()
            .interceptor(self.headers)
            .send()
            .await;
        sent.map_err(|error| write_failure(&error))?;
        Ok(Answer::Done(WriteResult::default()))
    }
}

/// Merges versions and delete markers. Each list keeps its order, so that errors stay visible.
fn merged(page: &ListObjectVersionsOutput) -> Vec<Version> {
    let owned = |text: Option<&str>| text.unwrap_or_default().to_owned();
    let objects = page.versions().iter().map(|one| Version {
        key: owned(one.key()),
        version: owned(one.version_id()),
        etag: Some(one.e_tag().map(bare).unwrap_or_default()),
        latest: one.is_latest() == Some(true),
    });
    let markers = page.delete_markers().iter().map(|one| Version {
        key: owned(one.key()),
        version: owned(one.version_id()),
        etag: None,
        latest: one.is_latest() == Some(true),
    });
    let mut markers = markers.peekable();
    let mut all = Vec::new();
    for object in objects {
        let comes_first = |marker: &Version| {
            marker.key < object.key || (marker.key == object.key && marker.version > object.version)
        };
        while let Some(marker) = markers.next_if(comes_first) {
            all.push(marker);
        }
        all.push(object);
    }
    all.extend(markers);
    all
}

/// Captures the log position from a response header.
#[derive(Clone, Debug, Default)]
struct Position(Arc<Mutex<Option<String>>>);

impl Position {
    fn take(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Intercept for Position {
    fn name(&self) -> &'static str {
        "Position"
    }

    fn read_before_deserialization(
        &self,
        context: &BeforeDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let position = context.response().headers().get(POSITION).map(str::to_owned);
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = position;
        Ok(())
    }
}

fn quoted(etag: impl AsRef<str>) -> String {
    format!("\"{}\"", etag.as_ref())
}

/// The result of a read without an answer. Reads have no effects, so it counts as a failure.
fn unanswered(why: String) -> End {
    End::Fail { status: 0, code: why }
}

/// The result of a failed write. It had no effect if no connection was made.
fn write_failure<E: ProvideErrorMetadata + std::error::Error + 'static>(error: &Failed<E>) -> End {
    match failure(error) {
        End::Info(why) if is_refused(error) => unanswered(why),
        other => other,
    }
}

fn read_failure<E: ProvideErrorMetadata + std::error::Error + 'static>(error: &Failed<E>) -> End {
    match failure(error) {
        End::Info(why) => unanswered(why),
        other => other,
    }
}

fn missing_or<E: ProvideErrorMetadata + std::error::Error + 'static>(error: &Failed<E>) -> End {
    match read_failure(error) {
        // A missing bucket is an error, not a missing key. HEAD responses have no error code.
        End::Fail { status: 404, code } if code != "NoSuchBucket" => End::Ok(Answer::Missing),
        other => other,
    }
}

/// Whether the connection was refused, so that nothing was sent.
pub fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|cause| {
        let cause = cause.downcast_ref::<std::io::Error>();
        cause.is_some_and(|cause| cause.kind() == std::io::ErrorKind::ConnectionRefused)
    })
}

fn failure<E: ProvideErrorMetadata + std::error::Error + 'static>(error: &Failed<E>) -> End {
    let SdkError::ServiceError(answer) = error else {
        return End::Info(DisplayErrorContext(error).to_string());
    };
    let status = answer.raw().status().as_u16();
    let code = answer.err().code().unwrap_or_default();
    if status >= 500 || status == 429 || code == "RequestTimeout" {
        return End::Info(format!("{status} {code}"));
    }
    End::Fail { status, code: code.to_owned() }
}
