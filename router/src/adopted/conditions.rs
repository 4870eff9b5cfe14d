//! Some stores, such as MinIO, ignore the conditions of copies and deletions, so the node checks them first.
//! The check is not atomic with the request. It only protects an object that was replaced before the request.

use http::header::{CONTENT_LENGTH, ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, Method, StatusCode};
use vaultaire_storage::origin::documents::texts;
use vaultaire_storage::origin::{OriginRequest, Payload, whole};
use vaultaire_storage::provider::{Provider, Support};

use super::answer;
use super::clients::Origin;
use crate::call::Call;
use crate::error::Error;
use crate::error::code::Code;

/// The responses to HEAD for an SSE-C object and for a delete marker. Any other refusal must fail the request.
const UNDESCRIBED: [StatusCode; 2] = [StatusCode::BAD_REQUEST, StatusCode::METHOD_NOT_ALLOWED];

/// The ETag and size that an object must have.
#[derive(Clone, Copy, Debug)]
pub struct Expected<'a> {
    pub etag: Option<&'a str>,
    pub size: Option<&'a str>,
}

enum Stored {
    Absent,
    /// HEAD cannot describe the object, as with SSE-C, so the store decides.
    Unknown,
    Object(HeaderMap),
}

impl<'a> Expected<'a> {
    pub fn of(call: &'a Call) -> Self {
        Self { etag: call.header("if-match"), size: call.header("x-amz-if-match-size") }
    }

    pub fn check(self, object: &HeaderMap) -> Result<(), Error> {
        let matches = |name: HeaderName, expected: Option<&str>| {
            let stored = object.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
            expected.is_none_or(|expected| {
                expected == "*" || expected.trim_matches('"') == stored.trim_matches('"')
            })
        };

        if matches(ETAG, self.etag) && matches(CONTENT_LENGTH, self.size) {
            Ok(())
        } else {
            Err(Error::new(Code::PreconditionFailed))
        }
    }
}

pub async fn check_deletion(
    origin: &Origin,
    key: &str,
    version: Option<&str>,
    expected: Expected<'_>,
) -> Result<(), Error> {
    let is_honored = origin.client.capabilities().conditional_deletes == Support::Yes;
    if is_honored || (expected.etag.is_none() && expected.size.is_none()) {
        return Ok(());
    }

    match head(origin, key, version).await? {
        Stored::Object(object) => expected.check(&object),
        Stored::Absent | Stored::Unknown => Ok(()),
    }
}

/// Whether a conditional deletion cannot destroy an object that is uploaded at the same time.
pub async fn protects_concurrent_upload(origin: &Origin) -> Result<bool, Error> {
    if origin.client.capabilities().conditional_deletes == Support::Yes {
        return Ok(true);
    }

    let request = OriginRequest {
        method: Method::GET,
        key: "",
        query: vec![("versioning", "")],
        headers: HeaderMap::new(),
        payload: Payload::Empty,
    };
    let document = whole(origin.send(request).await?.into_body()).await.map_err(answer::error)?;
    let values = |name: &str| texts(&document, &[name]).map_err(answer::error);

    // MinIO can exclude keys from versioning.
    let has_exclusions =
        !values("ExcludedPrefixes")?.is_empty() || values("ExcludeFolders")? == ["true"];
    Ok(values("Status")? == ["Enabled"] && !has_exclusions)
}

/// Whether a copy has a condition on its destination that the store may ignore.
pub fn may_ignore_for_copy(origin: &Origin, call: &Call) -> bool {
    let is_conditional =
        call.headers.contains_key(IF_MATCH) || call.headers.contains_key(IF_NONE_MATCH);
    is_conditional && origin.client.capabilities().provider != Provider::Amazon
}

pub async fn check_destination(origin: &Origin, call: &Call) -> Result<(), Error> {
    match head(origin, call.object_key()?.as_str(), None).await? {
        Stored::Absent if call.headers.contains_key(IF_MATCH) => Err(Error::new(Code::NoSuchKey)),
        Stored::Object(_) if call.header("if-none-match") == Some("*") => {
            Err(Error::new(Code::PreconditionFailed))
        }
        Stored::Object(object) => Expected::of(call).check(&object),
        Stored::Absent | Stored::Unknown => Ok(()),
    }
}

async fn head(origin: &Origin, key: &str, version: Option<&str>) -> Result<Stored, Error> {
    let request = OriginRequest {
        method: Method::HEAD,
        key,
        query: Vec::from_iter(version.map(|id| ("versionId", id))),
        headers: HeaderMap::new(),
        payload: Payload::Empty,
    };

    match origin.send(request).await {
        Ok(response) => Ok(Stored::Object(response.into_parts().0.headers)),
        Err(error) if error.status() == StatusCode::NOT_FOUND => Ok(Stored::Absent),
        Err(error) if UNDESCRIBED.contains(&error.status()) => Ok(Stored::Unknown),
        Err(error) => Err(error),
    }
}
