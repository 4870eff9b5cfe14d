//! Enforces the conditions of writes, such as `If-Match`, that are forwarded to an adopted bucket's source bucket.
//! Some stores, such as MinIO, ignore some conditions, so the node checks them first. Meanwhile a *permit*, a
//! record in the key's shard, makes the cluster's conflicting writes wait. Only the store itself could hold back
//! the writes of its direct clients.

use http::header::{CONTENT_LENGTH, ETAG, IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, Method, StatusCode};
use vaultaire_proto::TimeMs;
use vaultaire_proto::command::migration::PermitMode;
use vaultaire_storage::provider::{Provider, Support};
use vaultaire_storage::source_bucket::{Payload, SourceRequest, histories, listing};

use crate::call::Call;
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::source_connections::SourceConnection;
use crate::{http_date, source_errors};

/// The responses to HEAD for an absent key and for a delete marker.
const NO_OBJECT: [StatusCode; 2] = [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED];

/// The ETag, size and date that an object must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expected<'a> {
    pub etag: Option<&'a str>,
    pub size: Option<&'a str>,
    pub modified: Option<&'a str>,
}

impl<'a> Expected<'a> {
    pub fn of(call: &'a Call) -> Self {
        Self {
            etag: call.header("if-match"),
            size: call.header("x-amz-if-match-size"),
            modified: call.header("x-amz-if-match-last-modified-time"),
        }
    }

    pub fn has_condition(self) -> bool {
        self != Self::default()
    }

    pub fn check(self, object: &HeaderMap) -> Result<(), Error> {
        let matches = |name: HeaderName, expected: Option<&str>| {
            let stored = object.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
            expected.is_none_or(|expected| {
                (expected == "*" && !stored.is_empty())
                    || expected.trim_matches('"') == stored.trim_matches('"')
            })
        };

        // The header has whole seconds.
        let second = |text: &str| http_date::parse_any(text).map(|TimeMs(ms)| ms / 1000);
        let modified = object.get(LAST_MODIFIED).and_then(|value| second(value.to_str().ok()?));
        let has_date =
            self.modified.is_none_or(|text| modified.is_some() && second(text) == modified);

        if has_date && matches(ETAG, self.etag) && matches(CONTENT_LENGTH, self.size) {
            Ok(())
        } else {
            Err(Error::new(Code::PreconditionFailed))
        }
    }
}

pub async fn check_write(source_bucket: &SourceConnection, call: &Call) -> Result<(), Error> {
    match call.operation {
        S3Operation::DeleteObject => {
            let key = call.object_key()?.as_str();
            check_deletion(source_bucket, key, call.query.get("versionId"), Expected::of(call))
                .await
        }
        _ if needs_object(source_bucket, call) => {
            let found = head(source_bucket, call.object_key()?.as_str(), None).await?;
            found.map(drop).ok_or_else(|| Error::new(Code::NoSuchKey))
        }
        _ => Ok(()),
    }
}

pub async fn check_deletion(
    source_bucket: &SourceConnection,
    key: &str,
    version: Option<&str>,
    expected: Expected<'_>,
) -> Result<(), Error> {
    if honors_for_deletion(source_bucket) || !expected.has_condition() {
        return Ok(());
    }

    match head(source_bucket, key, version).await? {
        Some(object) => expected.check(&object),
        None if expected.etag.is_some() && version.is_none() => Err(Error::new(Code::NoSuchKey)),
        None => Ok(()),
    }
}

/// The mode that keeps the result of [`check_write`] true, for this request and for others.
pub fn permit_mode(source_bucket: &SourceConnection, call: &Call) -> PermitMode {
    match call.operation {
        S3Operation::DeleteObject => {
            deletion_mode(source_bucket, Expected::of(call).has_condition())
        }
        // In a versioned bucket, MinIO can put a concurrent plain upload below the conditional one.
        _ if is_conditional_upload(source_bucket, call) => PermitMode::Exclusive,
        _ => PermitMode::Shared,
    }
}

fn is_conditional_upload(source_bucket: &SourceConnection, call: &Call) -> bool {
    (call.operation.puts_object() || call.operation == S3Operation::CompleteMultipartUpload)
        && may_ignore(source_bucket, call)
}

/// MinIO compares the ETag of an upload only if the object exists.
fn needs_object(source_bucket: &SourceConnection, call: &Call) -> bool {
    is_conditional_upload(source_bucket, call) && call.headers.contains_key(IF_MATCH)
}

pub fn deletion_mode(source_bucket: &SourceConnection, is_conditional: bool) -> PermitMode {
    if is_conditional && !honors_for_deletion(source_bucket) {
        PermitMode::Exclusive
    } else {
        PermitMode::Shared
    }
}

pub fn honors_for_deletion(source_bucket: &SourceConnection) -> bool {
    source_bucket.client.capabilities().conditional_deletes == Support::Yes
}

/// Whether a write has a condition on its destination that the store may ignore.
pub fn may_ignore(source_bucket: &SourceConnection, call: &Call) -> bool {
    let is_conditional =
        call.headers.contains_key(IF_MATCH) || call.headers.contains_key(IF_NONE_MATCH);
    is_conditional && source_bucket.client.capabilities().provider != Provider::Amazon
}

pub async fn check_destination(source_bucket: &SourceConnection, call: &Call) -> Result<(), Error> {
    let excluded = Expected { etag: call.header("if-none-match"), ..Expected::default() };

    match head(source_bucket, call.object_key()?.as_str(), None).await? {
        None if call.headers.contains_key(IF_MATCH) => Err(Error::new(Code::NoSuchKey)),
        Some(object) if excluded.has_condition() && excluded.check(&object).is_ok() => {
            Err(Error::new(Code::PreconditionFailed))
        }
        Some(object) => Expected::of(call).check(&object),
        None => Ok(()),
    }
}

async fn head(
    source_bucket: &SourceConnection,
    key: &str,
    version: Option<&str>,
) -> Result<Option<HeaderMap>, Error> {
    let request = SourceRequest {
        method: Method::HEAD,
        key,
        query: Vec::from_iter(version.map(|id| ("versionId", id))),
        headers: HeaderMap::new(),
        payload: Payload::Empty,
    };

    match source_bucket.send(request).await {
        Ok(response) => Ok(Some(response.into_parts().0.headers)),
        // The version is a delete marker, which has no ETag that a condition could match.
        Err(error) if version.is_some() && error.status() == StatusCode::METHOD_NOT_ALLOWED => {
            Ok(Some(HeaderMap::new()))
        }
        Err(error) if NO_OBJECT.contains(&error.status()) => Ok(None),
        Err(error) if error.status() == StatusCode::BAD_REQUEST => {
            listed(source_bucket, key, version).await.map(Some)
        }
        Err(error) => Err(error),
    }
}

/// HEAD refuses to describe an SSE-C object without its key, but listings do.
async fn listed(
    source_bucket: &SourceConnection,
    key: &str,
    version: Option<&str>,
) -> Result<HeaderMap, Error> {
    let found = match version {
        None => {
            let current =
                listing::find(&source_bucket.client, key).await.map_err(source_errors::error)?;
            current.map(|object| (object.etag, object.size_bytes, object.modified))
        }
        Some(id) => {
            let history = histories::of_key(&source_bucket.client, key)
                .await
                .map_err(source_errors::error)?;
            let named = history.into_iter().find(|one| one.id.as_deref().unwrap_or("null") == id);
            named.and_then(|object| Some((object.etag?, object.size_bytes, object.modified)))
        }
    };

    let (etag, size_bytes, modified) = found.ok_or_else(|| {
        Error::with(
            Code::InvalidRequest,
            "The source bucket does not describe this object, so the condition cannot be checked. Try again, or send the request without the condition.",
        )
    })?;
    let etag = etag.to_string().try_into().map_err(|_| source_errors::unavailable())?;
    Ok(HeaderMap::from_iter([
        (ETAG, etag),
        (CONTENT_LENGTH, size_bytes.into()),
        (LAST_MODIFIED, http_date::header(modified)),
    ]))
}
