//! The requests about one key of a foreign store. The only DELETEs are that without a version id, which adds a
//! marker, and that of an upload.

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
use vaultaire_proto::object::guards::RetentionMode;
use vaultaire_proto::{BucketName, ObjectKey, TimeMs, VersionId};

use super::description::{FarObject, mode_text, set, time_text};
use super::{Call, ForeignStore, escaped, failure, parsed, refused};
use crate::region::{Payload, RegionError};

/// So many uploads that were cut are remembered. Others begin anew.
const OPEN_UPLOADS_MAX: usize = 1000;
const NAMESPACE: &str = r#"xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;

/// By the paths of their keys.
pub(super) type OpenUploads = Mutex<BTreeMap<String, Arc<Upload>>>;

/// A key that the store takes for what it is.
#[derive(Debug)]
pub struct FarKey<'a> {
    store: &'a ForeignStore,
    path: String,
}

/// What a key must have for a write to take effect.
#[derive(Clone, Copy, Debug)]
pub enum Condition<'a> {
    Anything,
    Nothing,
    Object(&'a FarObject),
}

#[derive(Debug)]
pub struct Upload {
    id: String,
    /// The version, and what was there at the start. AWS sorts an upload in by when it began, so one that
    /// another write has passed would never be current.
    purpose: (VersionId, Option<FarObject>),
    etags: Mutex<BTreeMap<usize, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Begun {
    key: String,
    upload_id: String,
}

impl Upload {
    pub fn has_part(&self, place: usize) -> bool {
        self.etags.lock().contains_key(&place)
    }
}

impl ForeignStore {
    /// Some stores tidy slashes away, and would write or hide another key. The start of an upload tells how
    /// a key was understood, and leaves nothing behind.
    pub async fn key(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
    ) -> Result<FarKey<'_>, RegionError> {
        let segments: Vec<String> = key.as_str().split('/').map(escaped).collect();
        let far = FarKey { store: self, path: format!("/{bucket}/{}", segments.join("/")) };
        if key.as_str().starts_with('/') || key.as_str().contains("//") {
            let Begun { key: understood, upload_id } = far.create_upload(HeaderMap::new()).await?;
            far.abort_upload(&upload_id).await;
            if understood.trim() != key.as_str().trim() {
                return Err(refused(
                    "InvalidArgument",
                    format!("it would interpret the key as {understood:?}"),
                ));
            }
        }
        Ok(far)
    }
}

impl FarKey<'_> {
    /// None: it has no object, or a delete marker hides that.
    pub async fn head(&self) -> Result<Option<FarObject>, RegionError> {
        let answer =
            self.store.send(&self.path, Call { method: Method::HEAD, ..Call::default() }).await?;
        match answer.status() {
            StatusCode::OK => Ok(Some(FarObject::of(answer.headers()))),
            StatusCode::NOT_FOUND => Ok(None),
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

    /// Goes on with an upload that was cut, or begins one.
    pub async fn upload(
        &self,
        headers: HeaderMap,
        version: VersionId,
        over: Option<&FarObject>,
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
        let etag = FarObject::of(&self.call(call).await?.0).etag;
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
        // Some stores take it for that of the object.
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

    /// Gives the copy of a version the tags that this has now, and its locks as far as they are stronger.
    pub async fn update(
        &self,
        far: &FarObject,
        version: &Version,
        now: TimeMs,
    ) -> Result<(), RegionError> {
        let (tags, guards) = (&version.attributes.tags, &version.attributes.guards);
        if version.replication.tags_changed.is_some() {
            let tag = |(key, value): &(String, String)| {
                format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value))
            };
            let tags = format!("<TagSet>{}</TagSet>", tags.iter().map(tag).collect::<String>());
            self.put_document(far, "tagging", document("Tagging", &tags)?).await?;
        }
        if let Some(mut retention) = guards.retention.filter(|retention| retention.until > now) {
            if let Some(theirs) = far.retention.filter(|theirs| theirs.until > now) {
                retention.until = retention.until.max(theirs.until);
                if theirs.mode == RetentionMode::Compliance {
                    retention.mode = theirs.mode;
                }
            }
            if Some(retention) != far.retention {
                let (mode, until) = (mode_text(retention.mode), time_text(retention.until));
                let inner =
                    format!("<Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate>");
                self.put_document(far, "retention", document("Retention", &inner)?).await?;
            }
        }
        if guards.legal_hold && !far.legal_hold {
            self.put_document(far, "legal-hold", document("LegalHold", "<Status>ON</Status>")?)
                .await?;
        }
        Ok(())
    }

    /// The store's id keeps a late request from reaching a newer version.
    async fn put_document(
        &self,
        far: &FarObject,
        resource: &str,
        (headers, document): (HeaderMap, Bytes),
    ) -> Result<(), RegionError> {
        let version = far.version.as_deref().map(|id| ("versionId", id));
        let query: Vec<_> = std::iter::once((resource, "")).chain(version).collect();
        self.call(Call { method: Method::PUT, query: &query, headers, document, payload: None })
            .await
            .map(drop)
    }

    async fn create_upload(&self, headers: HeaderMap) -> Result<Begun, RegionError> {
        let call =
            Call { method: Method::POST, query: &[("uploads", "")], headers, ..Call::default() };
        let begun = parsed::<Begun>(&self.call(call).await?.1)?;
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
        self.store.call(&self.path, call).await
    }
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
