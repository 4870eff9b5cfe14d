//! Reads the properties of a version that a listing omits, in order to compare them.

use std::collections::BTreeMap;

use axum::http::response::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use vaultaire_router::attributes::CONTENT_HEADERS;
use vaultaire_router::encryption::KMS_KEY;
use vaultaire_router::object_lock::{HOLD, MODE, UNTIL};

use crate::problem::{PageResult, Problem};
use crate::request::header;
use crate::s3::S3;
use crate::s3::xml::sorted_tags;

/// The code of the refusal for an SSE-C object.
pub(super) const NEEDS_CUSTOMER_KEY: &str = "CustomerKeyRequired";

const VERSION_HEADERS: [&str; 6] = ["etag", "last-modified", "x-amz-version-id", HOLD, MODE, UNTIL];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectState {
    version: Vec<String>,
    metadata: BTreeMap<String, HeaderValue>,
    kms_key: String,
    /// `None`: the user may not read them.
    tags: Option<Vec<(String, String)>>,
}

impl ObjectState {
    pub fn has_metadata_of(&self, former: &Self) -> bool {
        // The copy of a version without a named key gets the bucket's default.
        let has_key = former.kms_key.is_empty() || self.kms_key == former.kms_key;
        let has_tags = former.tags.is_some() && self.tags == former.tags;
        has_key && has_tags && self.metadata == former.metadata
    }
}

impl S3 {
    /// The value for `IF_SOURCE`, or empty. Read before a comparison, it makes that atomic with a later write.
    pub async fn object_digest(
        &self,
        bucket: &str,
        key: &str,
        version: &str,
    ) -> PageResult<String> {
        let version = Some(version).filter(|version| !version.is_empty());
        let digest = self.0.object_digest(bucket, key, version).await?;
        Ok(digest.map(|digest| digest.to_string()).unwrap_or_default())
    }

    pub(super) async fn head_of_source(
        &self,
        bucket: &str,
        key: &str,
        version: &str,
    ) -> PageResult<Parts> {
        match self.object(Method::HEAD, bucket, key, "").version(version).send().await {
            // A response to HEAD has no error code.
            Err(problem) if problem.status == StatusCode::BAD_REQUEST => Err(Problem {
                code: NEEDS_CUSTOMER_KEY.to_owned(),
                message: "The object cannot be read. If it uses SSE-C, copy it with an S3 client that has its key.".to_owned(),
                ..problem
            }),
            outcome => Ok(outcome?.into_parts().0),
        }
    }

    /// An empty `version` means the current object.
    pub(super) async fn object_state(
        &self,
        bucket: &str,
        key: &str,
        version: &str,
    ) -> PageResult<ObjectState> {
        let headers = self.head_of_source(bucket, key, version).await?.headers;

        let mut tags = Some(Vec::new());
        if !matches!(header(&headers, "x-amz-tagging-count"), "" | "0") {
            match self.object(Method::GET, bucket, key, "tagging").version(version).xml().await {
                // A move needs no permission to read the tags.
                Err(problem) if problem.status == StatusCode::FORBIDDEN => tags = None,
                tagging => tags = Some(sorted_tags(&tagging?)),
            }
        }

        let metadata = headers.iter().filter(|(name, _)| is_metadata(name.as_str()));
        Ok(ObjectState {
            version: VERSION_HEADERS.map(|name| header(&headers, name).to_owned()).to_vec(),
            metadata: metadata.map(|(name, value)| (name.to_string(), value.clone())).collect(),
            kms_key: header(&headers, KMS_KEY).to_owned(),
            tags,
        })
    }
}

fn is_metadata(name: &str) -> bool {
    CONTENT_HEADERS.contains(&name)
        || name.starts_with("x-amz-meta-")
        || name == "x-amz-website-redirect-location"
}
