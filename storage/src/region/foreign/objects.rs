//! The S3 requests that replicate one key to a third-party S3 service. The only DELETEs are one without a
//! version ID, which adds a delete marker, and one that aborts a multipart upload.

mod attributes;
pub mod search;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use quick_xml::escape::escape;
use serde::Deserialize;
use vaultaire_proto::object::Version;
use vaultaire_proto::region::Replica;
use vaultaire_proto::{BucketName, ObjectKey, TimeMs, VersionId};

use super::description::{self, ENCRYPTION, KMS_KEY, RemoteObject, TAGGING, set};
use super::{Call, ForeignStore, escaped, failure, parsed, refused};
use crate::provider::Support;
use crate::region::{Payload, RegionError};

/// How many interrupted multipart uploads are remembered for resuming. Others start again.
const OPEN_UPLOADS_MAX: usize = 1000;
const DELETE_MARKER: &str = "x-amz-delete-marker";
const NAMESPACE: &str = r#"xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;

/// Open multipart uploads, by the request path of their key.
pub(super) type OpenUploads = Mutex<BTreeMap<String, Arc<Upload>>>;

/// A key that the destination stores exactly as it is sent.
#[derive(Debug)]
pub struct RemoteKey<'a> {
    store: &'a ForeignStore,
    bucket: BucketName,
    key: ObjectKey,
    path: String,
}

/// The precondition of a write, on the key's current object.
#[derive(Clone, Copy, Debug)]
pub enum Condition<'a> {
    Anything,
    Nothing,
    Object(&'a RemoteObject),
}

/// What a HEAD finds under a key.
#[derive(Debug, PartialEq, Eq)]
enum Current {
    Object(RemoteObject),
    DeleteMarker,
    Nothing,
}

#[derive(Debug)]
pub struct Upload {
    id: String,
    /// The version, and the key's object when the upload began. AWS orders an upload by its start time, so an
    /// upload that another write has overtaken would never become current.
    purpose: (VersionId, Option<RemoteObject>),
    etags: Mutex<BTreeMap<usize, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Begun {
    key: String,
    upload_id: String,
    /// The algorithm that the response names. Empty: none.
    #[serde(skip)]
    pub encryption: String,
}

impl Current {
    fn object(self) -> Option<RemoteObject> {
        match self {
            Self::Object(object) => Some(object),
            Self::DeleteMarker | Self::Nothing => None,
        }
    }
}

impl Upload {
    pub fn has_part(&self, place: usize) -> bool {
        self.etags.lock().contains_key(&place)
    }
}

impl ForeignStore {
    /// Some stores normalize slashes, and would overwrite or hide another key. Starting a multipart upload
    /// shows how the store interprets the key, and creates no object.
    pub async fn key(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
    ) -> Result<RemoteKey<'_>, RegionError> {
        let far = self.unchecked_key(bucket, key);
        let has_empty_segment = key.as_str().starts_with('/') || key.as_str().contains("//");
        if has_empty_segment && self.profile.capabilities().exact_keys != Support::Yes {
            let understood = far.try_upload(HeaderMap::new()).await?.key;
            if understood.trim() != key.as_str().trim() {
                self.profile.record(|known| known.exact_keys = Support::No);
                return Err(refused(
                    "InvalidArgument",
                    format!("it would interpret the key as {understood:?}"),
                ));
            }
        }
        Ok(far)
    }

    /// Whether a replica of the version may have outdated tags.
    pub fn needs_tags_of(&self, version: &Version) -> bool {
        version.replication.tags_changed.is_some() && !self.omits_tags
    }

    pub(super) fn unchecked_key(&self, bucket: &BucketName, key: &ObjectKey) -> RemoteKey<'_> {
        let segments: Vec<String> = key.as_str().split('/').map(escaped).collect();
        let path = format!("/{bucket}/{}", segments.join("/"));
        RemoteKey { store: self, bucket: bucket.clone(), key: key.clone(), path }
    }
}

impl RemoteKey<'_> {
    /// The headers for a copy of a version, as far as the remote takes them.
    pub async fn headers(
        &self,
        version: &Version,
        replica: &Replica,
        now: TimeMs,
    ) -> Result<HeaderMap, RegionError> {
        let store = self.store;
        let mut headers = description::headers(version, replica, now)?;
        if store.omits_tags {
            headers.remove(TAGGING);
        }

        let is_sse_s3 = headers.contains_key(ENCRYPTION) && !headers.contains_key(KMS_KEY);
        if store.omits_encryption || is_sse_s3 && store.defaults_to_kms(&self.bucket, self).await? {
            headers.remove(ENCRYPTION);
            headers.remove(KMS_KEY);
        }

        Ok(headers)
    }

    /// `None`: the key has no object, or a delete marker hides it.
    pub async fn head(&self) -> Result<Option<RemoteObject>, RegionError> {
        Ok(self.current().await?.object())
    }

    async fn current(&self) -> Result<Current, RegionError> {
        let answer =
            self.store.send(&self.path, Call { method: Method::HEAD, ..Call::default() }).await?;
        let is_marker = answer.headers().get(DELETE_MARKER).is_some_and(|value| value == "true");

        match answer.status() {
            StatusCode::OK => Ok(Current::Object(RemoteObject::of(answer.headers()))),
            StatusCode::NOT_FOUND if is_marker => Ok(Current::DeleteMarker),
            StatusCode::NOT_FOUND => Ok(Current::Nothing),
            StatusCode::FORBIDDEN => Err(refused(
                "AccessDenied",
                "HEAD is denied; the key needs s3:GetObject and s3:ListBucket",
            )),
            StatusCode::BAD_REQUEST => {
                Err(refused("InvalidArgument", "HEAD of this key is a bad request"))
            }
            status => Err(failure(status, b"")),
        }
    }

    pub async fn put(
        &self,
        mut headers: HeaderMap,
        md5: [u8; 16],
        payload: Payload,
        condition: Condition<'_>,
    ) -> Result<(), RegionError> {
        self.forget_upload().await;
        set(&mut headers, "content-md5", &BASE64.encode(md5))?;
        let headers = condition.added_to(headers)?;
        self.call(Call { method: Method::PUT, headers, payload: Some(payload), ..Call::default() })
            .await
            .map(drop)
    }

    pub async fn add_marker(&self, condition: Condition<'_>) -> Result<(), RegionError> {
        let headers = condition.added_to(HeaderMap::new())?;
        self.call(Call { method: Method::DELETE, headers, ..Call::default() }).await?;
        self.forget_upload().await;
        Ok(())
    }

    /// Resumes an interrupted multipart upload, or starts one.
    pub async fn upload(
        &self,
        headers: HeaderMap,
        version: VersionId,
        over: Option<&RemoteObject>,
    ) -> Result<Arc<Upload>, RegionError> {
        let purpose = (version, over.cloned());
        let open = self.store.uploads.lock().get(&self.path).cloned();
        if let Some(upload) = open.filter(|upload| upload.purpose == purpose) {
            return Ok(upload);
        }
        self.forget_upload().await;
        let id = self.create_upload(headers).await?.upload_id;
        let upload = Arc::new(Upload { id, purpose, etags: Mutex::default() });
        let mut uploads = self.store.uploads.lock();
        if uploads.len() >= OPEN_UPLOADS_MAX {
            uploads.pop_first();
        }
        uploads.insert(self.path.clone(), Arc::clone(&upload));
        Ok(upload)
    }

    /// Parts are numbered without gaps, as some stores demand.
    pub async fn put_part(
        &self,
        upload: &Upload,
        place: usize,
        md5: [u8; 16],
        payload: Payload,
    ) -> Result<(), RegionError> {
        let (number, mut headers) = ((place + 1).to_string(), HeaderMap::new());
        set(&mut headers, "content-md5", &BASE64.encode(md5))?;
        let query = &[("partNumber", number.as_str()), ("uploadId", upload.id.as_str())];
        let call =
            Call { method: Method::PUT, query, headers, payload: Some(payload), ..Call::default() };
        let etag = RemoteObject::of(&self.call(call).await?.0).etag;
        upload.etags.lock().insert(place, etag);
        Ok(())
    }

    pub async fn complete(
        &self,
        upload: &Upload,
        condition: Condition<'_>,
    ) -> Result<(), RegionError> {
        #[derive(Deserialize)]
        struct Completed {
            #[serde(rename = "ETag")]
            _etag: String,
        }
        let part = |(place, etag): (&usize, &String)| {
            format!(
                "<Part><PartNumber>{}</PartNumber><ETag>\"{}\"</ETag></Part>",
                place + 1,
                escape(etag)
            )
        };
        let parts: String = upload.etags.lock().iter().map(part).collect();
        let (mut headers, document) = document("CompleteMultipartUpload", &parts)?;
        // Some stores would treat the request's MD5 as that of the whole object.
        headers.remove("content-md5");
        let (query, headers) = (&[("uploadId", upload.id.as_str())], condition.added_to(headers)?);
        let (_, answer) = self
            .call(Call { method: Method::POST, query, headers, document, payload: None })
            .await?;
        // The status is sent before the outcome is known.
        parsed::<Completed>(&answer)
            .map_err(|_| failure(StatusCode::INTERNAL_SERVER_ERROR, &answer))?;
        self.store.uploads.lock().remove(&self.path);
        Ok(())
    }

    /// Aborts the upload that this node has open for the key, if there is one: its parts cost money.
    pub async fn forget_upload(&self) {
        let open = self.store.uploads.lock().remove(&self.path);
        if let Some(upload) = open {
            self.abort_upload(&upload.id).await;
        }
    }

    /// Starts an upload and aborts it, which shows how the store takes the key and the headers.
    pub(super) async fn try_upload(&self, headers: HeaderMap) -> Result<Begun, RegionError> {
        let begun = self.create_upload(headers).await?;
        self.abort_upload(&begun.upload_id).await;
        Ok(begun)
    }

    async fn create_upload(&self, headers: HeaderMap) -> Result<Begun, RegionError> {
        let call =
            Call { method: Method::POST, query: &[("uploads", "")], headers, ..Call::default() };
        let (headers, document) = self.call(call).await?;
        let encryption = headers.get(ENCRYPTION).and_then(|name| name.to_str().ok());
        let encryption = encryption.unwrap_or_default().to_owned();
        let begun = Begun { encryption, ..parsed(&document)? };
        // With an empty id, the request that aborts it might be taken for one that deletes the key.
        match begun.upload_id.is_empty() {
            true => Err(RegionError::Garbled("an upload has no id".to_owned())),
            false => Ok(begun),
        }
    }

    async fn abort_upload(&self, id: &str) {
        let call = Call { method: Method::DELETE, query: &[("uploadId", id)], ..Call::default() };
        if let Err(error) = self.call(call).await {
            tracing::debug!(%error, "an upload is left to the lifecycle rules of a remote");
        }
    }

    async fn call(&self, call: Call<'_>) -> Result<(HeaderMap, Bytes), RegionError> {
        let advice = advice(&call);
        match self.store.call(&self.path, call).await {
            Err(RegionError::Refused { code, message }) if code == "NotImplemented" => {
                Err(RegionError::Refused { code, message: message + &advice })
            }
            outcome => outcome,
        }
    }
}

/// The next steps for an operator if a store does not implement something in a request.
fn advice(call: &Call<'_>) -> String {
    let has_tags =
        call.headers.contains_key(TAGGING) || call.query.iter().any(|(name, _)| *name == "tagging");

    let mut advice = String::new();
    if call.headers.contains_key(ENCRYPTION) {
        advice += "; if it cannot encrypt, set the remote with --no-encryption-headers";
    }
    if has_tags {
        advice += "; if it has no tags, set the remote with --no-tags";
    }
    advice
}

impl Condition<'_> {
    fn added_to(self, mut headers: HeaderMap) -> Result<HeaderMap, RegionError> {
        match self {
            Self::Anything => {}
            Self::Nothing => set(&mut headers, "if-none-match", "*")?,
            Self::Object(far) => set(&mut headers, "if-match", &format!("\"{}\"", far.etag))?,
        }
        Ok(headers)
    }
}

fn document(root: &str, inner: &str) -> Result<(HeaderMap, Bytes), RegionError> {
    let (text, mut headers) = (format!("<{root} {NAMESPACE}>{inner}</{root}>"), HeaderMap::new());
    set(&mut headers, "content-type", "application/xml")?;
    set(&mut headers, "content-md5", &BASE64.encode(Md5::digest(&text)))?;
    Ok((headers, text.into()))
}
