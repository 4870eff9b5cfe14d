//! The headers that GET and HEAD return for a version. They come from its row, not from a backend,
//! so they stay the same when its bytes move.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::HeaderMap;
use http::header::{self, HeaderName, HeaderValue, IntoHeaderName};
use vaultaire_proto::object::{Body, Checksum, Version};
use vaultaire_proto::row::Versioning;
use vaultaire_proto::{ETag, VersionId};

use crate::call::Call;
use crate::reply::{self, Reply};
use crate::{checksum, http_date};

/// The log position of the version, which consistency checkers read.
pub const VERSION: HeaderName = HeaderName::from_static("x-vaultaire-version");
pub const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");
pub const BUCKET_REGION: &str = "x-amz-bucket-region";

/// Sets all headers except length and range.
pub fn describe(headers: &mut HeaderMap, version: &Version, versioning: Versioning) {
    headers.reserve(12);
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(header::ETAG, etag(version.etag));
    headers.insert(header::LAST_MODIFIED, http_date::header(version.modified));
    let content = &version.attributes.headers;
    let content_type = content.content_type.as_deref().unwrap_or("binary/octet-stream");
    text(headers, header::CONTENT_TYPE, content_type);
    for (name, value) in [
        (header::CONTENT_ENCODING, &content.content_encoding),
        (header::CONTENT_LANGUAGE, &content.content_language),
        (header::CONTENT_DISPOSITION, &content.content_disposition),
        (header::CACHE_CONTROL, &content.cache_control),
        (header::EXPIRES, &content.expires),
        (HeaderName::from_static("x-amz-website-redirect-location"), &content.website_redirect),
    ] {
        if let Some(value) = value {
            text(headers, name, value);
        }
    }
    for (name, value) in &version.attributes.user_metadata {
        if let Ok(name) = HeaderName::try_from(format!("x-amz-meta-{name}")) {
            text(headers, name, &encoded(value));
        }
    }
    let class = class_of(version);
    if class != STANDARD {
        text(headers, "x-amz-storage-class", class);
    }
    if !version.attributes.tags.is_empty() {
        headers.insert("x-amz-tagging-count", version.attributes.tags.len().into());
    }
    describe_id(headers, version, versioning);
    text(headers, VERSION, &version.id.to_string());
}

/// Sets the version's id, if S3 shows one.
pub fn describe_id(headers: &mut HeaderMap, version: &Version, versioning: Versioning) {
    if versioning != Versioning::Off {
        text(headers, VERSION_ID, &version.shown_id());
    }
}

/// Sets a checksum that has the algorithm and the type of a stored one.
pub fn describe_checksum(headers: &mut HeaderMap, stored: &Checksum, value: &str) {
    text(headers, checksum::header(stored.algorithm), value);
    text(headers, "x-amz-checksum-type", checksum::scope_name(stored.scope));
}

/// Names a version whose row is not at hand. It is `null` if the bucket was not versioned when it was written.
pub fn version_text(null: bool, id: VersionId) -> String {
    if null { "null".to_owned() } else { id.to_string() }
}

/// The number of parts, or `None` if the object was uploaded whole.
pub fn parts(version: &Version) -> Option<u16> {
    match &version.body {
        Body::Whole(_) | Body::Original { .. } => None,
        Body::Parts(parts) => u16::try_from(parts.len()).ok(),
        Body::Manifest { parts } => Some(*parts),
    }
}

/// An ETag in quotes.
pub fn etag(etag: ETag) -> HeaderValue {
    HeaderValue::try_from(format!("\"{etag}\""))
        .unwrap_or_else(|_| HeaderValue::from_static("\"\""))
}

/// The default class, which S3 never shows in a header.
pub const STANDARD: &str = "STANDARD";

/// The storage class of a version that clients see: that of the archive which it is in, or else the
/// one that was asked for.
pub fn class_of(version: &Version) -> &str {
    match &version.archived {
        Some(archived) => &archived.storage_class,
        None if version.is_original() && !version.attributes.storage_class.is_empty() => {
            &version.attributes.storage_class
        }
        None => shown_class(&version.attributes.storage_class),
    }
}

/// The storage class that clients see for a version that is not archived. Clients refuse to read archive
/// classes without a restore, so those are shown as `GLACIER_IR`.
pub fn shown_class(asked: &str) -> &str {
    match asked {
        "" => STANDARD,
        "GLACIER" | "DEEP_ARCHIVE" => "GLACIER_IR",
        other => other,
    }
}

/// A value that every client can read: one beyond ASCII becomes an encoded word (RFC 2047), as S3
/// does it.
fn encoded(value: &str) -> Cow<'_, str> {
    match value.is_ascii() {
        true => Cow::Borrowed(value),
        false => Cow::Owned(encoded_word(value)),
    }
}

pub fn encoded_word(value: &str) -> String {
    format!("=?UTF-8?B?{}?=", BASE64.encode(value))
}

fn text(headers: &mut HeaderMap, name: impl IntoHeaderName, value: &str) {
    // Values came in as headers, so they are valid in headers.
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}

/// Sets the headers that the query names.
pub fn override_headers(answer: &mut Reply, call: &Call) {
    for (query, name) in [
        ("response-content-type", "content-type"),
        ("response-content-language", "content-language"),
        ("response-expires", "expires"),
        ("response-cache-control", "cache-control"),
        ("response-content-disposition", "content-disposition"),
        ("response-content-encoding", "content-encoding"),
    ] {
        if let Some(value) = call.query.get(query) {
            reply::set_header(answer, name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_beyond_ascii_are_encoded_words() {
        assert_eq!(encoded("plain"), "plain");
        assert_eq!(encoded("L\u{e9}o"), "=?UTF-8?B?TMOpbw==?=");
    }
}
