//! Finds the multipart uploads that are open at a source bucket.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use vaultaire_proto::TimeMs;

use super::documents::{garbled, records, texts};
use super::listing::key_decoder;
use super::refusal::SourceError;
use super::{SourceClient, histories, ownership_marker};

/// Each listed upload costs a request.
const CONFIRMATIONS_MAX: usize = 2000;
const CONFIRMATIONS_IN_FLIGHT: usize = 16;

/// Enough for 10,000 parts in pages of 100.
const PART_PAGES_MAX: usize = 101;

const START_TAG: &str = "<Upload>";
const END_TAG: &str = "</Upload>";

#[derive(Debug)]
pub struct OpenUpload {
    pub key: String,
    pub id: String,
}

/// Finds an upload that may have begun since a time. It reads one page, and fails if that is inconclusive.
pub async fn begun_since(
    client: &SourceClient,
    since: TimeMs,
) -> Result<Option<OpenUpload>, SourceError> {
    let document = client.read("", &[("encoding-type", "url"), ("uploads", "")]).await?;

    let recent = parse(&document, since)?;
    let is_long = recent.len() > CONFIRMATIONS_MAX;

    let checks = recent.into_iter().take(CONFIRMATIONS_MAX).map(|upload| if_open(client, upload));
    let mut checks = stream::iter(Vec::from_iter(checks)).buffered(CONFIRMATIONS_IN_FLIGHT);
    while let Some(checked) = checks.try_next().await? {
        if checked.is_some() {
            return Ok(checked);
        }
    }

    if is_long || texts(&document, &["IsTruncated"])?.concat() == "true" {
        return Err(SourceError::Unreachable("it lists more than a page of uploads".to_owned()));
    }
    Ok(None)
}

/// A response to ListMultipartUploads with only the uploads that this bucket confirms. `None`: it has too many.
pub async fn without_foreign(
    client: &SourceClient,
    document: &[u8],
) -> Result<Option<Bytes>, SourceError> {
    let listed = Vec::from_iter(all(document)?.into_iter().map(|(upload, _)| upload));
    if listed.len() > CONFIRMATIONS_MAX {
        return Ok(None);
    }

    let checks = Vec::from_iter(listed.into_iter().map(|upload| if_open(client, upload)));
    let checks = stream::iter(checks).buffered(CONFIRMATIONS_IN_FLIGHT);
    let kept: Vec<bool> = checks.map_ok(|checked| checked.is_some()).try_collect().await?;

    let text = String::from_utf8_lossy(document);
    retain_elements(&text, &kept).map(|own| Some(own.into())).ok_or_else(garbled)
}

/// The sizes of an upload's parts by their numbers. An upload that has ended has none.
pub async fn part_sizes(
    client: &SourceClient,
    key: &str,
    id: &str,
) -> Result<BTreeMap<i32, u64>, SourceError> {
    let mut sizes = BTreeMap::new();

    for _ in 0..PART_PAGES_MAX {
        let marker = sizes.last_key_value().map_or(0, |(number, _)| *number).to_string();
        let query = [("part-number-marker", marker.as_str()), ("uploadId", id)];
        let document = match client.read(key, &query).await {
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(BTreeMap::new()),
            document => document?,
        };

        for fields in records(&document, &["Part"])? {
            let number = fields.get("PartNumber").and_then(|text| text.parse::<i32>().ok());
            let size_bytes = fields.get("Size").and_then(|text| text.parse().ok());
            sizes.insert(number.ok_or_else(garbled)?, size_bytes.ok_or_else(garbled)?);
        }
        if texts(&document, &["IsTruncated"])?.concat() != "true" {
            return Ok(sizes);
        }
    }
    Err(garbled())
}

/// No key can be mistaken for an XML tag, since its angle brackets are escaped.
fn retain_elements(document: &str, kept: &[bool]) -> Option<String> {
    let mut result = String::new();
    let mut rest = document;

    for is_kept in kept {
        let (before, from_element) = rest.split_at(rest.find(START_TAG)?);
        let (element, after) = from_element.split_at(from_element.find(END_TAG)? + END_TAG.len());

        result.push_str(before);
        if *is_kept {
            result.push_str(element);
        }
        rest = after;
    }
    Some(result + rest)
}

/// MinIO lists the uploads of all its buckets in each of them.
async fn if_open(
    client: &SourceClient,
    upload: OpenUpload,
) -> Result<Option<OpenUpload>, SourceError> {
    let query = [("max-parts", "1"), ("uploadId", upload.id.as_str())];
    let parts = client.read(&upload.key, &query).await;

    match parts {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(None),
        parts => parts.map(|_| Some(upload)),
    }
}

fn parse(document: &[u8], since: TimeMs) -> Result<Vec<OpenUpload>, SourceError> {
    // An upload of the ownership marker is the cluster's own probe for keys.
    let recent = all(document)?.into_iter().filter(|(upload, begun)| {
        upload.key != ownership_marker::KEY && begun.is_none_or(|begun| begun >= since)
    });
    Ok(recent.map(|(upload, _)| upload).collect())
}

/// The listed uploads in their order, each with the time at which it began.
fn all(document: &[u8]) -> Result<Vec<(OpenUpload, Option<TimeMs>)>, SourceError> {
    let decoded = key_decoder(document)?;
    let mut uploads = Vec::new();

    for mut fields in records(document, &["Upload"])? {
        let key = decoded(fields.remove("Key").ok_or_else(garbled)?);
        let id = fields.remove("UploadId").ok_or_else(garbled)?;
        let begun = fields.get("Initiated").and_then(|date| histories::time(date));
        uploads.push((OpenUpload { key, id }, begun));
    }
    Ok(uploads)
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
