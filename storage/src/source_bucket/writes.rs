//! The requests with which a cluster that is migrating a bucket deletes objects in the source bucket, and
//! writes objects back to it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::header::{CONTENT_LENGTH, ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, Method};
use quick_xml::escape::escape;
use vaultaire_proto::ETag;

use super::documents::{garbled, texts};
use super::refusal::SourceError;
use super::tags::{Original, found, value};
use super::{Payload, SourceRequest, whole};

/// The precondition of a request, on the key's current object.
#[derive(Clone, Copy, Debug)]
pub enum Expected {
    Anything,
    Nothing,
    Object(ETag),
}

/// The bytes of an object, or of a part.
pub struct Content {
    pub bytes: BoxStream<'static, Bytes>,
    pub size_bytes: u64,
    pub md5: [u8; 16],
    /// S3's name of an algorithm, and the value in base64.
    pub checksum: Option<(&'static str, String)>,
}

#[derive(Debug)]
pub struct SourceUpload<'a> {
    object: Original<'a>,
    id: String,
    /// The element of each part, for the completion.
    parts: Vec<String>,
}

impl<'a> Original<'a> {
    /// Deletes the object. An object that is already gone counts as deleted.
    pub async fn delete(self, expected: Expected) -> Result<(), SourceError> {
        let request = expected.added_to(self.request(Method::DELETE, None))?;
        found(self.client.send(request).await).map(drop)
    }

    /// Writes the object, and returns its ETag.
    pub async fn put(
        self,
        headers: HeaderMap,
        content: Content,
        expected: Expected,
    ) -> Result<String, SourceError> {
        self.send(
            expected.added_to(SourceRequest { headers, ..self.request(Method::PUT, None) })?,
            content,
        )
        .await
    }

    pub async fn begin_upload(
        self,
        mut headers: HeaderMap,
    ) -> Result<SourceUpload<'a>, SourceError> {
        headers.insert(CONTENT_LENGTH, 0.into());
        let request = SourceRequest { headers, ..self.request(Method::POST, Some("uploads")) };
        Ok(SourceUpload {
            object: self,
            id: self.element(request, "UploadId").await?,
            parts: Vec::new(),
        })
    }

    async fn send(
        self,
        mut request: SourceRequest<'_>,
        content: Content,
    ) -> Result<String, SourceError> {
        request.headers.insert(CONTENT_LENGTH, content.size_bytes.into());
        request.headers.insert("content-md5", value(&STANDARD.encode(content.md5))?);
        if let Some((algorithm, sum)) = &content.checksum {
            let name = HeaderName::try_from(format!("x-amz-checksum-{algorithm}"));
            request.headers.insert(
                name.map_err(|error| SourceError::Unsendable(error.to_string()))?,
                value(sum)?,
            );
        }
        let answer = self
            .client
            .send(SourceRequest { payload: Payload::Plain(content.bytes), ..request })
            .await?;
        let etag = answer.headers().get(ETAG).and_then(|etag| etag.to_str().ok());
        etag.map(str::to_owned).ok_or_else(garbled)
    }

    /// Returns an element of the response. Its absence is an error, since a request can fail after a 200 status.
    async fn element(self, request: SourceRequest<'_>, name: &str) -> Result<String, SourceError> {
        let answer = whole(self.client.send(request).await?.into_body()).await?;
        texts(&answer, &[name])?.pop().filter(|text| !text.is_empty()).ok_or_else(garbled)
    }
}

impl SourceUpload<'_> {
    /// Parts are numbered without gaps, as some stores demand.
    pub async fn add(&mut self, content: Content) -> Result<(), SourceError> {
        let number = (self.parts.len() + 1).to_string();
        let sum = content
            .checksum
            .as_ref()
            .map(|(name, sum)| format!("<Checksum{name}>{sum}</Checksum{name}>"));
        let mut request = self.request(Method::PUT);
        request.query.push(("partNumber", &number));
        let (etag, sum) =
            (escape(self.object.send(request, content).await?), sum.unwrap_or_default());
        self.parts.push(format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{sum}</Part>"
        ));
        Ok(())
    }

    /// Returns the object's ETag.
    pub async fn complete(&self, expected: Expected) -> Result<String, SourceError> {
        let document =
            format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", self.parts.concat());
        let request = SourceRequest {
            payload: Payload::Document(document.into()),
            ..self.request(Method::POST)
        };
        self.object.element(expected.added_to(request)?, "ETag").await
    }

    /// Lists the upload's parts under another key, which succeeds if the store treats both keys as the same.
    pub(super) async fn list_parts_as(&self, key: &str) -> Result<(), SourceError> {
        self.object.client.read(key, &[("uploadId", self.id.as_str())]).await.map(drop)
    }

    pub async fn abort(&self) {
        if let Err(error) = self.object.client.send(self.request(Method::DELETE)).await {
            tracing::warn!(key = self.object.key, %error, "an incomplete upload is left to the lifecycle rules of the source bucket");
        }
    }

    fn request(&self, method: Method) -> SourceRequest<'_> {
        SourceRequest { query: vec![("uploadId", &self.id)], ..self.object.request(method, None) }
    }
}

impl Expected {
    pub(super) fn added_to(
        self,
        mut request: SourceRequest<'_>,
    ) -> Result<SourceRequest<'_>, SourceError> {
        match self {
            Self::Anything => {}
            Self::Nothing => _ = request.headers.insert(IF_NONE_MATCH, value("*")?),
            Self::Object(etag) => {
                _ = request.headers.insert(IF_MATCH, value(&format!("\"{etag}\""))?)
            }
        }
        Ok(request)
    }
}
