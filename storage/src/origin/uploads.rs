//! Finds the multipart uploads that are open at an origin.

use http::StatusCode;
use vaultaire_proto::TimeMs;

use super::documents::{garbled, records, texts};
use super::listing::key_decoder;
use super::refusal::OriginError;
use super::{OriginClient, deed, histories};

/// Further listed uploads are taken to be open without a request.
const CONFIRMATIONS_MAX: usize = 100;

#[derive(Debug)]
pub struct OpenUpload {
    pub key: String,
    pub id: String,
}

/// One of the uploads that may have begun since a time. It reads one page, and fails if that cannot tell.
pub async fn begun_since(
    client: &OriginClient,
    since: TimeMs,
) -> Result<Option<OpenUpload>, OriginError> {
    let document = client.read("", &[("encoding-type", "url"), ("uploads", "")]).await?;

    for (place, upload) in parse(&document, since)?.into_iter().enumerate() {
        if place >= CONFIRMATIONS_MAX || is_open(client, &upload).await? {
            return Ok(Some(upload));
        }
    }

    if texts(&document, &["IsTruncated"])?.concat() == "true" {
        return Err(OriginError::Unreachable("it lists more than a page of uploads".to_owned()));
    }
    Ok(None)
}

/// MinIO lists the uploads of all its buckets in each of them.
async fn is_open(client: &OriginClient, upload: &OpenUpload) -> Result<bool, OriginError> {
    let query = [("max-parts", "1"), ("uploadId", upload.id.as_str())];
    match client.read(&upload.key, &query).await {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(false),
        parts => parts.map(|_| true),
    }
}

fn parse(document: &[u8], since: TimeMs) -> Result<Vec<OpenUpload>, OriginError> {
    let decoded = key_decoder(document)?;
    let mut recent = Vec::new();

    for mut fields in records(document, &["Upload"])? {
        let key = decoded(fields.remove("Key").ok_or_else(garbled)?);
        let id = fields.remove("UploadId").ok_or_else(garbled)?;
        let begun = fields.get("Initiated").and_then(|date| histories::time(date));

        // An upload of the deed is the cluster's own probe for keys.
        if key != deed::KEY && begun.is_none_or(|begun| begun >= since) {
            recent.push(OpenUpload { key, id });
        }
    }
    Ok(recent)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn is_recent(initiated: &str) -> bool {
        let document = format!(
            "<R><Upload><Key>k</Key><UploadId>id</UploadId>\
             <Initiated>{initiated}</Initiated></Upload></R>"
        );
        !parse(document.as_bytes(), TimeMs(5000)).unwrap().is_empty()
    }

    #[test]
    fn only_an_upload_that_is_known_to_be_old_is_ignored() {
        assert!(!is_recent("1970-01-01T00:00:04Z"));
        assert!(is_recent("1970-01-01T00:00:05Z"));
        assert!(is_recent(""));
    }
}
