//! An S3 endpoint in memory, for tests. It takes the place of the HTTP client, so there is no
//! network, and tests can use paused time. It does not prove what stores do; the end-to-end tests
//! use real servers.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http::Method;
use http_body::Body;
use object_store::client::{
    HttpClient, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;

/// The one bucket.
pub const BUCKET: &str = "bucket";

/// How many uploads one page lists.
const UPLOADS_PAGE: usize = 2;

#[derive(Debug, Default)]
pub struct FakeEndpoint {
    /// How long each request takes.
    pub pause: Duration,
    /// Whether it answers everything with 503.
    pub is_down: AtomicBool,
    /// Whether it answers conditional writes with 501, as Backblaze B2.
    pub refuses_conditions: AtomicBool,
    /// The rules of its lifecycle configuration, if it has one.
    pub lifecycle: Mutex<Option<&'static str>>,
    /// Whether the credentials lack the permission to read these rules.
    pub hides_lifecycle: AtomicBool,
    /// The Intelligent-Tiering configuration that archives idle objects, if there is one.
    pub tiering: Mutex<Option<&'static str>>,
    /// Errors that are sent under status 200, each once: the operation and the code.
    pub late_errors: Mutex<Vec<(&'static str, &'static str)>>,
    /// Errors that answer the next writes of whole objects: the status and the code.
    pub refusals: Mutex<Vec<(u16, &'static str)>>,
    /// Whether the next write of a whole object, or completion of an upload, is executed, and then answered with 502.
    pub loses_response: AtomicBool,
    /// How many bytes of bodies were received.
    pub taken_bytes: AtomicU64,
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    /// The key and the size of each unfinished upload.
    pub uploads: Mutex<BTreeMap<String, (String, usize)>>,
    pub uploads_begun: AtomicU64,
}

impl FakeEndpoint {
    pub fn http(self: &Arc<Self>) -> HttpClient {
        HttpClient::new(Service(Arc::clone(self)))
    }

    fn late_error(&self, request: &http::request::Parts) -> Option<&'static str> {
        let operation = operation(request);
        let mut errors = self.late_errors.lock();
        let place = errors.iter().position(|(of, _code)| *of == operation)?;
        Some(errors.remove(place).1)
    }

    fn answer(&self, request: &http::request::Parts, body: Bytes) -> (u16, &'static str, Bytes) {
        let path = percent_decode_str(request.uri.path()).decode_utf8().unwrap().into_owned();
        let key =
            path.strip_prefix(&format!("/{BUCKET}")).unwrap().trim_start_matches('/').to_owned();
        let query = query(request.uri.query().unwrap_or_default());
        let upload = query.get("uploadId").cloned();
        let mut objects = self.objects.lock();
        let mut uploads = self.uploads.lock();
        match (&request.method, upload) {
            (&Method::GET, None) if key.is_empty() && query.contains_key("uploads") => {
                (200, "", list_uploads(&uploads, &query))
            }
            (&Method::GET, None) if query.contains_key("lifecycle") => {
                match *self.lifecycle.lock() {
                    _ if self.hides_lifecycle.load(Ordering::Relaxed) => {
                        (403, "AccessDenied", Bytes::new())
                    }
                    Some(rules) => (200, "", format!("<R>{rules}</R>").into()),
                    None => (404, "NoSuchLifecycleConfiguration", Bytes::new()),
                }
            }
            (&Method::GET, None) if query.contains_key("intelligent-tiering") => {
                let configuration = self.tiering.lock().unwrap_or_default();
                (200, "", format!("<R>{configuration}</R>").into())
            }
            (&Method::GET, None) if key.is_empty() => (200, "", list(&objects, &query)),
            (&Method::GET | &Method::HEAD, None) => match objects.get(&key) {
                Some(bytes) => (200, "", bytes.clone()),
                None => (404, "NoSuchKey", Bytes::new()),
            },
            (&Method::PUT, None) if request.headers.contains_key("x-amz-copy-source") => {
                let source = request.headers["x-amz-copy-source"].to_str().unwrap();
                let source = percent_decode_str(source).decode_utf8().unwrap();
                let source = source.strip_prefix(&format!("{BUCKET}/")).unwrap();
                match objects.get(source).cloned() {
                    Some(bytes) => {
                        objects.insert(key, bytes);
                        (200, "", "<CopyObjectResult><ETag>\"x\"</ETag></CopyObjectResult>".into())
                    }
                    None => (404, "NoSuchKey", Bytes::new()),
                }
            }
            (&Method::PUT, None) => {
                if let Some((status, code)) = self.refusals.lock().pop() {
                    return (status, code, Bytes::new());
                }
                let present = objects.get(&key);
                let holds =
                    match (request.headers.get("if-none-match"), request.headers.get("if-match")) {
                        (None, None) => true,
                        _ if self.refuses_conditions.load(Ordering::SeqCst) => {
                            return (501, "NotImplemented", Bytes::new());
                        }
                        (Some(_), _) => present.is_none(),
                        (None, Some(wanted)) => present.is_some_and(|bytes| *wanted == etag(bytes)),
                    };
                if !holds {
                    return (412, "PreconditionFailed", Bytes::new());
                }
                objects.insert(key, body);
                if self.loses_response.swap(false, Ordering::SeqCst) {
                    return (502, "BadGateway", Bytes::new());
                }
                (200, "", Bytes::new())
            }
            (&Method::DELETE, None) => {
                objects.remove(&key);
                (204, "", Bytes::new())
            }
            (&Method::POST, None) => {
                let id = format!("id+{}/=", self.uploads_begun.fetch_add(1, Ordering::SeqCst));
                let document = format!("<R><UploadId>{id}</UploadId></R>");
                uploads.insert(id, (key, 0));
                (200, "", document.into())
            }
            (_, Some(id)) if !uploads.contains_key(&id) => (404, "NoSuchUpload", Bytes::new()),
            (&Method::PUT, Some(id)) => {
                uploads.get_mut(&id).unwrap().1 += body.len();
                (200, "", Bytes::new())
            }
            (&Method::POST, Some(id)) => {
                let (key, size) = uploads.remove(&id).unwrap();
                if self.loses_response.swap(false, Ordering::SeqCst) {
                    objects.insert(key, vec![0; size].into());
                    return (502, "BadGateway", Bytes::new());
                }
                // The content does not matter to the tests of this module.
                objects.insert(key, Bytes::from(size.to_string()));
                (200, "", "<R><ETag>\"x\"</ETag></R>".into())
            }
            (&Method::DELETE, Some(id)) => {
                uploads.remove(&id);
                (204, "", Bytes::new())
            }
            (method, upload) => panic!("{method} {key} {upload:?} is not expected"),
        }
    }
}

#[derive(Debug)]
struct Service(Arc<FakeEndpoint>);

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (request, body) = request.into_parts();
        if !self.0.pause.is_zero() {
            tokio::time::sleep(self.0.pause).await;
        }
        let body = whole(body).await?;
        let length = body.len() as u64;
        let (status, code, document) = match self.0.is_down.load(Ordering::SeqCst) {
            true => (503, "SlowDown", Bytes::new()),
            false => match self.0.late_error(&request) {
                Some(code) => (200, code, Bytes::new()),
                None => self.0.answer(&request, body),
            },
        };
        self.0.taken_bytes.fetch_add(length, Ordering::SeqCst);
        let (length, etag) = (document.len(), etag(&document));
        let document = match (code, &request.method) {
            (_, &Method::HEAD) => Bytes::new(),
            ("", _) => document,
            (code, _) => format!("<Error><Code>{code}</Code></Error>").into(),
        };
        let response = http::Response::builder()
            .status(status)
            .header("etag", etag)
            .header("last-modified", "Wed, 21 Oct 2015 07:28:00 GMT")
            .header("content-length", length);
        Ok(response.body(document.into()).unwrap())
    }
}

/// An ETag that distinguishes contents well enough for these tests.
fn etag(content: &[u8]) -> String {
    let sum =
        content.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(31).wrapping_add(u64::from(*byte)));
    format!("\"{sum:x}\"")
}

/// S3's name of an operation whose response is a document.
fn operation(request: &http::request::Parts) -> &'static str {
    let query = query(request.uri.query().unwrap_or_default());
    match request.method {
        Method::GET if query.contains_key("uploads") => "ListMultipartUploads",
        Method::GET if query.contains_key("list-type") => "ListObjectsV2",
        Method::PUT if request.headers.contains_key("x-amz-copy-source") => "CopyObject",
        Method::POST if query.contains_key("uploads") => "CreateMultipartUpload",
        Method::POST => "CompleteMultipartUpload",
        _ => "",
    }
}

async fn whole(mut body: HttpRequestBody) -> Result<Bytes, HttpError> {
    let mut whole = BytesMut::new();
    while let Some(frame) =
        std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await
    {
        whole.extend_from_slice(&frame?.into_data().unwrap());
    }
    Ok(whole.freeze())
}

fn query(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    let decoded = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
    pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(name, value)| (name.to_owned(), decoded(value)))
        .collect()
}

fn list(objects: &BTreeMap<String, Bytes>, query: &BTreeMap<String, String>) -> Bytes {
    let nothing = String::new();
    let prefix = query.get("prefix").unwrap_or(&nothing);
    let after = query.get("start-after").unwrap_or(&nothing);
    let mut document = "<R><IsTruncated>false</IsTruncated>".to_owned();
    for (key, bytes) in objects.iter().filter(|(key, _)| key.starts_with(prefix) && *key > after) {
        write!(
            document,
            "<Contents><Key>{key}</Key><Size>{}</Size>\
             <LastModified>2015-10-21T07:28:00.000Z</LastModified></Contents>",
            bytes.len()
        )
        .unwrap();
    }
    (document + "</R>").into()
}

fn list_uploads(
    uploads: &BTreeMap<String, (String, usize)>,
    query: &BTreeMap<String, String>,
) -> Bytes {
    let nothing = String::new();
    let prefix = query.get("prefix").unwrap_or(&nothing);
    let after = (
        query.get("key-marker").unwrap_or(&nothing).as_str(),
        query.get("upload-id-marker").unwrap_or(&nothing).as_str(),
    );
    let mut found: Vec<(&str, &str)> =
        uploads.iter().map(|(id, (key, _))| (key.as_str(), id.as_str())).collect();
    found.retain(|upload| upload.0.starts_with(prefix) && *upload > after);
    found.sort_unstable();
    let is_truncated = found.len() > UPLOADS_PAGE;
    found.truncate(UPLOADS_PAGE);
    let mut document = format!("<R><IsTruncated>{is_truncated}</IsTruncated>");
    if let Some((key, id)) = found.last() {
        let markers =
            "<NextKeyMarker>KEY</NextKeyMarker><NextUploadIdMarker>ID</NextUploadIdMarker>";
        document += &markers.replace("KEY", key).replace("ID", id);
    }
    for (key, id) in found {
        write!(document, "<Upload><Key>{key}</Key><UploadId>{id}</UploadId></Upload>").unwrap();
    }
    (document + "</R>").into()
}
