//! Copies a blob within a store and replaces its label, the metadata that names the blob's object. The
//! library's copy keeps the old metadata, so disaster recovery would mistake the copy for the source object.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use object_store::path::Path;
use object_store::{Attribute, Attributes};
use percent_encoding::utf8_percent_encode;

use super::client::{RawClient, RawRequest};
use crate::outbound::escaping::ESCAPED_IN_PATH;
use crate::outbound::observe::generic;

/// For S3 and Google. After a failure, the router streams the bytes.
pub async fn copy(
    client: &RawClient,
    (from, to): (&Path, &Path),
    metadata: &Attributes,
) -> object_store::Result<()> {
    let vendor = if client.speaks_s3() { "x-amz" } else { "x-goog" };
    let source =
        format!("{}/{}", client.bucket, utf8_percent_encode(from.as_ref(), ESCAPED_IN_PATH));

    let mut fields = vec![
        (format!("{vendor}-copy-source"), source.as_str()),
        (format!("{vendor}-metadata-directive"), "REPLACE"),
        // Google refuses a PUT without a length.
        ("content-length".to_owned(), "0"),
    ];
    for (attribute, value) in metadata {
        match attribute {
            Attribute::Metadata(name) => fields.push((format!("{vendor}-meta-{name}"), value)),
            Attribute::ContentType => fields.push((CONTENT_TYPE.to_string(), value)),
            _ => {}
        }
    }

    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let name = HeaderName::try_from(name).map_err(generic)?;
        headers.insert(name, HeaderValue::from_str(value).map_err(generic)?);
    }

    let request =
        RawRequest { method: Method::PUT, key: to.as_ref(), headers, ..Default::default() };
    client.send(request).await.map(drop)
}
