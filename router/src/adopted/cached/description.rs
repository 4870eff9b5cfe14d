//! Determines from the headers of a source bucket's response which bytes of which object it contains, and whether
//! the read cache may store them.

use std::ops::Range;

use http::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, LAST_MODIFIED};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use vaultaire_storage::cache::piece::{Content, ContentId};

use crate::field_hasher::FieldHasher;
use crate::headers::VERSION_ID;
use crate::known_objects::ObjectName;

pub const CUSTOMER_KEY_PREFIX: &str = "x-amz-server-side-encryption-customer-";

/// The prefixes of headers that indicate an encryption key under the customer's control, or an archive.
const UNCACHEABLE_HEADERS: [&str; 6] = [
    CUSTOMER_KEY_PREFIX,
    "x-amz-server-side-encryption-aws-kms-",
    "x-goog-encryption-",
    "x-ms-encryption-scope",
    "x-amz-restore",
    "x-amz-archive-status",
];
const ARCHIVE_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

#[derive(Debug)]
pub struct Description {
    pub content: Content,
    /// Within the content, and not empty.
    pub range: Range<u64>,
    pub etag: HeaderValue,
}

impl Description {
    /// `None`: the response must not be cached.
    pub fn of<B>(name: ObjectName, answer: &Response<B>) -> Option<Self> {
        let headers = answer.headers();
        let etag = headers.get(ETAG).filter(|etag| is_strong(etag))?;
        if is_protected(headers) {
            return None;
        }

        let length: u64 = headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
        let (range, size_bytes) = match answer.status() {
            StatusCode::OK => (0..length, length),
            StatusCode::PARTIAL_CONTENT => {
                parse_content_range(headers.get(CONTENT_RANGE)?.to_str().ok()?)?
            }
            _ => return None,
        };
        if range.is_empty() || range.end > size_bytes || range.end - range.start != length {
            return None;
        }

        let mut fields = FieldHasher::default();
        fields.bytes(&name.0);
        for validator in [ETAG, LAST_MODIFIED, VERSION_ID] {
            fields.bytes(headers.get(validator).map(HeaderValue::as_bytes).unwrap_or_default());
        }

        let content = Content { id: ContentId::Original(fields.digest()), size_bytes };
        Some(Self { content, range, etag: etag.clone() })
    }
}

/// Whether equal values mean equal bytes.
fn is_strong(etag: &HeaderValue) -> bool {
    etag.to_str().is_ok_and(|text| !text.starts_with("W/") && !text.trim_matches('"').is_empty())
}

fn is_protected(headers: &HeaderMap) -> bool {
    let encryption = headers.get("x-amz-server-side-encryption");
    let class = headers.get("x-amz-storage-class");
    let is_uncacheable =
        |name: &str| UNCACHEABLE_HEADERS.iter().any(|start| name.starts_with(start));

    encryption.is_some_and(|kind| kind != "AES256")
        || class.is_some_and(|class| ARCHIVE_CLASSES.iter().any(|archive| class == *archive))
        || headers.keys().any(|name| is_uncacheable(name.as_str()))
}

/// The range and the size in `bytes 0-9/100`.
fn parse_content_range(text: &str) -> Option<(Range<u64>, u64)> {
    let (range, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;

    let start: u64 = first.parse().ok()?;
    let end = last.parse::<u64>().ok()?.checked_add(1)?;
    Some((start..end, size.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A response with 100 bytes and an ETag, unless `more` says otherwise.
    fn describe(status: u16, more: &[(&'static str, &'static str)]) -> Option<Description> {
        let mut answer = Response::builder().status(status).body(()).unwrap();
        let usual = [("etag", "\"a\""), ("content-length", "100")];
        for (name, value) in usual.iter().chain(more) {
            answer.headers_mut().insert(*name, HeaderValue::from_static(value));
        }
        Description::of(ObjectName([1; 16]), &answer)
    }

    #[test]
    fn every_validator_identifies_the_content_and_the_range_does_not() {
        let whole = describe(200, &[]).unwrap();
        let range = [("content-range", "bytes 10-19/100"), ("content-length", "10")];
        let part = describe(206, &range).unwrap();
        assert_eq!((whole.range.clone(), part.range), (0..100, 10..20));
        assert_eq!(part.content, whole.content);

        for change in [
            ("etag", "\"b\""),
            ("content-length", "101"),
            ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT"),
            ("x-amz-version-id", "2"),
        ] {
            assert_ne!(describe(200, &[change]).unwrap().content, whole.content, "{change:?}");
        }
    }

    #[test]
    fn customer_keys_archives_and_weak_etags_are_not_cached() {
        for header in [
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-server-side-encryption", "aws:kms:dsse"),
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            ("x-goog-encryption-kms-key-name", "key"),
            ("x-ms-encryption-scope", "scope"),
            ("x-amz-storage-class", "GLACIER"),
            ("x-amz-restore", "ongoing-request=\"false\""),
            ("etag", "W/\"a\""),
            ("etag", "\"\""),
        ] {
            assert!(describe(200, &[header]).is_none(), "{header:?}");
        }

        let usual =
            [("x-amz-server-side-encryption", "AES256"), ("x-amz-storage-class", "GLACIER_IR")];
        assert!(describe(200, &usual).is_some());
    }

    #[test]
    fn a_range_that_contradicts_itself_is_not_cached() {
        for range in ["bytes 0-9/100", "bytes 1-100/100", "bytes 99-0/100", "bytes 0-99/*", ""] {
            assert!(describe(206, &[("content-range", range)]).is_none(), "{range}");
        }
    }
}
