//! Parses `x-amz-copy-source`, the header that names the source of a copy.

use percent_encoding::percent_decode_str;
use vaultaire_proto::{BucketName, ObjectKey};

use crate::call::Call;
use crate::error::Error;
use crate::error::code::Code;
use crate::function_request::FUNCTION;
use crate::gate;

pub const SOURCE: &str = "x-amz-copy-source";

pub(crate) const VERSION: &str = "?versionId=";

/// The object that `x-amz-copy-source` names.
#[derive(Debug, PartialEq, Eq)]
pub struct SourceName {
    pub bucket: BucketName,
    pub key: ObjectKey,
    /// As it was written, since other stores have ids of other forms.
    pub version: Option<String>,
}

/// The source that a request names. Ignoring a function would copy what the client wants redacted.
pub fn source_name(call: &Call) -> Result<SourceName, Error> {
    if call.query.has(FUNCTION) {
        return Err(Error::argument(
            FUNCTION,
            "does not apply to copies; get the result and put it",
        ));
    }
    parse(source_text(call))
}

/// Some clients do not escape characters beyond ASCII. A header that is not UTF-8 names no source.
pub(crate) fn source_text(call: &Call) -> &str {
    let bytes = call.headers.get(SOURCE).map(|value| value.as_bytes());
    str::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

/// Parses `x-amz-copy-source`: `bucket/key`, percent-encoded, with or without a leading slash, then
/// an optional `?versionId=`.
pub fn parse(text: &str) -> Result<SourceName, Error> {
    let malformed = || {
        Error::with(
            Code::InvalidArgument,
            "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
        )
    };
    let (path, version) = match text.split_once(VERSION) {
        Some((path, version)) => (path, Some(version)),
        None => (text, None),
    };
    let path = percent_decode_str(path).decode_utf8().map_err(|_| malformed())?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let (bucket, key) = path.split_once('/').ok_or_else(malformed)?;
    if key.is_empty() {
        return Err(malformed());
    }
    Ok(SourceName {
        bucket: gate::bucket_name(bucket)?,
        key: gate::object_key(key)?,
        version: version.map(|id| percent_decode_str(id).decode_utf8_lossy().into_owned()),
    })
}
