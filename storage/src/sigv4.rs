//! Signature Version 4 as S3 has it, for the requests to remotes and origins.

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SigningSettings, UriPathNormalizationMode,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

/// What is escaped in a query, and in a path.
pub const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED.remove(b'/');

/// Unlike other services, S3 signs a path as it is sent.
pub fn settings() -> SigningSettings {
    let mut settings = SigningSettings::default();
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings
}

/// Whether a header is signed. Proxies may rewrite the others.
pub fn covers(header: &str) -> bool {
    header.starts_with("x-amz-") || ["content-md5", "content-type"].contains(&header)
}
