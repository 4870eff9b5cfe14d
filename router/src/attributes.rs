//! Parses the attributes that a client stores with an object: content headers, user metadata, tags and storage class.

use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use vaultaire_proto::object::guards::Guards;
use vaultaire_proto::object::{Attributes, ContentHeaders};

use crate::error::Error;
use crate::error::code::Code;
use crate::{limits, tags};

/// The headers of HTTP that are stored with an object.
pub const CONTENT_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

const CLASSES: &[&str] = &[
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
];

/// Reads the attributes from the headers of a request.
pub fn of(headers: &HeaderMap) -> Result<Attributes, Error> {
    let attributes = of_any_class(headers)?;
    Ok(Attributes { storage_class: storage_class(headers)?, ..attributes })
}

/// The same without the storage class, since other stores have classes of their own.
pub fn of_any_class(headers: &HeaderMap) -> Result<Attributes, Error> {
    Ok(Attributes {
        headers: content_headers(headers)?,
        user_metadata: user_metadata(headers)?,
        tags: match text(headers, "x-amz-tagging")? {
            Some(tagging) => tags::of_header(&tagging)?,
            None => Vec::new(),
        },
        storage_class: String::new(),
        guards: Guards::default(),
    })
}

/// The headers of another store, which may keep any bytes. A value that is not UTF-8 is read as Latin-1.
pub fn as_utf8(headers: &HeaderMap) -> HeaderMap {
    let mut converted = headers.clone();

    for value in converted.values_mut() {
        if std::str::from_utf8(value.as_bytes()).is_err() {
            let text: String = value.as_bytes().iter().copied().map(char::from).collect();
            if let Ok(text) = HeaderValue::from_bytes(text.as_bytes()) {
                *value = text;
            }
        }
    }
    converted
}

fn text(headers: &HeaderMap, name: &str) -> Result<Option<String>, Error> {
    let value = headers.get(name).map(|value| utf8(name, value)).transpose()?;
    Ok(value.filter(|value| !value.is_empty()).map(str::to_owned))
}

fn utf8<'a>(name: &str, value: &'a HeaderValue) -> Result<&'a str, Error> {
    std::str::from_utf8(value.as_bytes())
        .map_err(|_| Error::with(Code::InvalidArgument, format!("The header {name} is not UTF-8.")))
}

fn content_headers(headers: &HeaderMap) -> Result<ContentHeaders, Error> {
    Ok(ContentHeaders {
        content_type: text(headers, "content-type")?,
        content_encoding: content_encoding(headers)?,
        content_language: text(headers, "content-language")?,
        content_disposition: text(headers, "content-disposition")?,
        cache_control: text(headers, "cache-control")?,
        expires: text(headers, "expires")?,
        website_redirect: text(headers, "x-amz-website-redirect-location")?,
    })
}

/// Repeated header lines are one list. A function must learn of every encoding to decode its input.
fn content_encoding(headers: &HeaderMap) -> Result<Option<String>, Error> {
    let name = "content-encoding";
    let lines = headers.get_all(name).iter().map(|value| utf8(name, value));
    Ok(without_framing(&lines.collect::<Result<Vec<_>, _>>()?.join(",")))
}

/// Removes `aws-chunked`, which is how the request was sent, not how the object is encoded.
pub fn without_framing(encoding: &str) -> Option<String> {
    let rest: Vec<&str> = encoding
        .split(',')
        .map(str::trim)
        .filter(|one| !one.is_empty() && !one.eq_ignore_ascii_case("aws-chunked"))
        .collect();
    (!rest.is_empty()).then(|| rest.join(", "))
}

fn user_metadata(headers: &HeaderMap) -> Result<Vec<(String, String)>, Error> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    let mut bytes = 0_usize;
    for name in headers.keys() {
        let Some(short) = name.as_str().strip_prefix("x-amz-meta-") else { continue };
        let values = headers.get_all(name).iter().map(|value| utf8(name.as_str(), value));
        let value = values.collect::<Result<Vec<_>, _>>()?.join(",");
        bytes = bytes.saturating_add(short.len()).saturating_add(value.len());
        pairs.push((short.to_owned(), value));
    }
    if bytes > limits::USER_METADATA_BYTES_MAX {
        return Err(Error::new(Code::MetadataTooLarge)
            .detail("Size", bytes.to_string())
            .detail("MaxSizeAllowed", limits::USER_METADATA_BYTES_MAX.to_string()));
    }
    Ok(pairs)
}

/// The class that a request asks for. Empty: `STANDARD`.
pub fn storage_class(headers: &HeaderMap) -> Result<String, Error> {
    match text(headers, "x-amz-storage-class")? {
        None => Ok(String::new()),
        Some(class) if class == "STANDARD" => Ok(String::new()),
        Some(class) if CLASSES.contains(&class.as_str()) => Ok(class),
        Some(_) => Err(Error::new(Code::InvalidStorageClass)),
    }
}

/// A class as objects keep it, if it is one of S3's. The letter case does not matter.
pub fn known_class(name: &str) -> Option<&'static str> {
    let class = CLASSES.iter().find(|class| class.eq_ignore_ascii_case(name))?;
    Some(if *class == "STANDARD" { "" } else { class })
}

/// The characters that S3 does not escape when it URL-encodes keys in listings.
const PLAIN: AsciiSet =
    NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b'/');

/// Encodes a key for `encoding-type=url`.
pub fn url_encode(text: &str) -> String {
    utf8_percent_encode(text, &PLAIN).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::headers;

    #[test]
    fn every_line_of_content_encoding_is_kept() {
        let mut headers = HeaderMap::new();
        for line in ["identity", "aws-chunked", "gzip"] {
            headers.append("content-encoding", HeaderValue::from_static(line));
        }

        assert_eq!(content_encoding(&headers).unwrap().as_deref(), Some("identity, gzip"));
    }

    #[test]
    fn everything_visible_is_kept() {
        let given = headers(&[
            ("content-type", "text/plain"),
            ("content-encoding", "aws-chunked, gzip"),
            ("expires", "not a date at all"),
            ("x-amz-meta-color", "grün"),
            ("x-amz-meta-list", "a"),
            ("x-amz-meta-list", "b"),
            ("x-amz-tagging", "a=b&c+d=%C3%BC"),
            ("x-amz-storage-class", "STANDARD"),
        ]);
        let attributes = of(&given).unwrap();
        assert_eq!(attributes.headers.content_encoding.as_deref(), Some("gzip"));
        assert_eq!(attributes.headers.expires.as_deref(), Some("not a date at all"));
        assert!(attributes.user_metadata.contains(&("color".to_owned(), "grün".to_owned())));
        assert!(attributes.user_metadata.contains(&("list".to_owned(), "a,b".to_owned())));
        assert_eq!(
            attributes.tags,
            [("a".to_owned(), "b".to_owned()), ("c d".to_owned(), "ü".to_owned())]
        );
        assert_eq!(attributes.storage_class, "");
        assert_eq!(
            of(&headers(&[("content-encoding", "aws-chunked")])).unwrap().headers.content_encoding,
            None
        );
    }

    #[test]
    fn latin_1_from_another_store_is_converted() {
        let mut given = headers(&[("x-amz-meta-city", "Köln")]);
        given.insert("content-disposition", HeaderValue::from_bytes(b"K\xf6ln").unwrap());

        let attributes = of(&as_utf8(&given)).unwrap();
        assert_eq!(attributes.headers.content_disposition.as_deref(), Some("Köln"));
        assert_eq!(attributes.user_metadata, [("city".to_owned(), "Köln".to_owned())]);
    }

    #[test]
    fn limits_are_s3s() {
        let long = "v".repeat(limits::USER_METADATA_BYTES_MAX);
        assert_eq!(
            of(&headers(&[("x-amz-meta-a", &long)])).unwrap_err().code(),
            "MetadataTooLarge"
        );
        assert_eq!(
            of(&headers(&[("x-amz-storage-class", "COLD")])).unwrap_err().code(),
            "InvalidStorageClass"
        );
        let many = (0..11).map(|n| format!("k{n}=v")).collect::<Vec<_>>().join("&");
        assert_eq!(of(&headers(&[("x-amz-tagging", &many)])).unwrap_err().code(), "InvalidTag");
        assert_eq!(of(&headers(&[("x-amz-tagging", "a=1&a=2")])).unwrap_err().code(), "InvalidTag");
    }

    #[test]
    fn keys_are_encoded_as_s3_does() {
        assert_eq!(url_encode("a/b c+ü*~"), "a/b%20c%2B%C3%BC*%7E");
    }
}
