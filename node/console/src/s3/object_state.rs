//! Reads the properties of a version that a listing omits, in order to compare them.

use std::collections::BTreeMap;

use axum::http::{HeaderValue, Method, StatusCode};
use vaultaire_router::attributes::CONTENT_HEADERS;
use vaultaire_router::object_lock::{HOLD, MODE, UNTIL};

use crate::problem::Outcome;
use crate::request::header;
use crate::s3::S3;
use crate::s3::xml::sorted_tags;

const VERSION_HEADERS: [&str; 6] = ["etag", "last-modified", "x-amz-version-id", HOLD, MODE, UNTIL];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectState {
    version: Vec<String>,
    metadata: BTreeMap<String, HeaderValue>,
    tags: Vec<(String, String)>,
}

impl ObjectState {
    pub fn has_metadata_of(&self, other: &Self) -> bool {
        self.metadata == other.metadata && self.tags == other.tags
    }
}

impl S3 {
    /// An empty `version` means the current object.
    pub(super) async fn object_state(
        &self,
        bucket: &str,
        key: &str,
        version: &str,
    ) -> Outcome<ObjectState> {
        let head = self.object(Method::HEAD, bucket, key, "").version(version).send().await?;
        let headers = head.into_parts().0.headers;

        let mut tags = Vec::new();
        if !matches!(header(&headers, "x-amz-tagging-count"), "" | "0") {
            match self.object(Method::GET, bucket, key, "tagging").version(version).xml().await {
                // A move needs no permission to read the tags.
                Err(problem) if problem.status == StatusCode::FORBIDDEN => {}
                tagging => tags = sorted_tags(&tagging?),
            }
        }

        let metadata = headers.iter().filter(|(name, _)| is_metadata(name.as_str()));
        Ok(ObjectState {
            version: VERSION_HEADERS.map(|name| header(&headers, name).to_owned()).to_vec(),
            metadata: metadata.map(|(name, value)| (name.to_string(), value.clone())).collect(),
            tags,
        })
    }
}

fn is_metadata(name: &str) -> bool {
    CONTENT_HEADERS.contains(&name)
        || name.starts_with("x-amz-meta-")
        || name == "x-amz-website-redirect-location"
}
