//! Reads CloudTrail data events about S3 (Amazon S3 User Guide, "Amazon S3 CloudTrail events").
//!
//! - An event with an error code has failed. "Not modified" is not recorded as such; it appears as
//!   a successful request that sent no bytes.
//! - Events do not contain an object's size, but a PUT says how much was received. Other sizes come
//!   from an inventory, from the parts of an upload or from reads.
//! - `DeleteObjects` does not list its keys, so these objects seem to exist still.

pub mod record;

#[cfg(test)]
mod tests;

use crate::logs::access::LoggedOperation;
use crate::logs::builder::version_lines::VersionLine;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::cloudtrail::record::EventRecord;
use crate::logs::duplicates::RequestId;
use crate::logs::json::LogRecord;
use crate::logs::keys::{self, Plus};
use crate::logs::requests::{self, ParsedRequest, ParsedUpload};
use crate::logs::times;
use crate::logs::traffic;
use crate::logs::version_id::VersionId;

/// What an event does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EventEffect {
    Read,
    /// Reads all of an object, whatever was sent.
    ReadAll,
    Write,
    /// Reads one object and writes another.
    Copy,
    /// Reads a part of another object.
    CopyPart,
    /// Writes an object from uploaded parts.
    Assemble,
    Delete,
    DeleteMany,
    Nothing,
    Unknown,
}

/// Object-level events that neither read, write nor delete an object, in order.
const EVENTS_WITHOUT_EFFECT: &str = "\
    AbortMultipartUpload CreateMultipartUpload CreateSession DeleteObjectTagging GetBucketAcl \
    GetBucketLocation GetObjectAcl GetObjectAttributes GetObjectLegalHold \
    GetObjectLockConfiguration GetObjectLockLegalHold GetObjectLockRetention GetObjectRetention \
    GetObjectTagging GetObjectTorrent HeadBucket HeadObject InitiateMultipartUpload \
    ListMultipartUploads ListObjectVersions ListObjects ListObjectsV2 ListParts PutObjectAcl \
    PutObjectLegalHold PutObjectRetention PutObjectTagging RestoreObject UpdateObjectEncryption \
    UploadPart";

fn effect(event: &str) -> EventEffect {
    match event {
        "GetObject" => EventEffect::Read,
        "SelectObjectContent" => EventEffect::ReadAll,
        "PutObject" | "PostObject" => EventEffect::Write,
        "CopyObject" => EventEffect::Copy,
        "UploadPartCopy" => EventEffect::CopyPart,
        "CompleteMultipartUpload" => EventEffect::Assemble,
        "DeleteObject" => EventEffect::Delete,
        "DeleteObjects" => EventEffect::DeleteMany,
        event if EVENTS_WITHOUT_EFFECT.split(' ').any(|name| name == event) => EventEffect::Nothing,
        _ => EventEffect::Unknown,
    }
}

impl LogRecord for EventRecord {
    const KIND: &'static str = "a file of CloudTrail";

    fn add_to(&self, log: &mut LogBuilder, line: u64) -> Result<(), &'static str> {
        take_event(self, line, log)
    }

    /// When, from which service, what was done, and to what.
    fn summary(&self) -> String {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let parameters = &self.parameters;
        let parts = [&self.time, &self.source, &self.name, &parameters.bucket, &parameters.key];
        parts.map(text).join(" ")
    }
}

fn take_event(record: &EventRecord, line: u64, log: &mut LogBuilder) -> Result<(), &'static str> {
    let source = record.source.as_deref().ok_or("it has no eventSource")?;
    let event = record.name.as_deref().ok_or("it has no eventName")?;
    let is_s3 = matches!(source, "s3.amazonaws.com" | "s3express.amazonaws.com");
    let effect = if is_s3 { effect(event) } else { EventEffect::Nothing };
    let created = record.response.version.as_deref().and_then(VersionId::of);
    let found = |operation| -> Result<ParsedAccess<'_>, &'static str> {
        let at_s = record.time.as_deref().and_then(times::of_iso_8601);
        let bucket = record.parameters.bucket.as_deref().ok_or("it names no bucket")?;
        Ok(ParsedAccess {
            at_s: at_s.ok_or("its eventTime is invalid")?,
            bucket,
            key: record.parameters.key.as_deref().ok_or("it names no key")?,
            operation,
            size_bytes: None,
            sent_bytes: None,
            is_part: false,
            is_server_side: false,
            is_inside: record
                .client
                .as_deref()
                .is_some_and(|client| traffic::is_inside(client.parse().ok())),
            request: record.request.as_deref().map(RequestId::of).unwrap_or_default(),
            line,
        })
    };
    let (size_bytes, sent_bytes) = (record.additional.bytes_in.0, record.additional.bytes_out.0);
    if is_s3 && record.error.is_none() {
        add_other_costs(record, (event, effect), log);
    }
    match effect {
        EventEffect::Unknown => log.count_unknown(event),
        EventEffect::Nothing => log.count_ignored(),
        _ if record.error.is_some() => log.count_ignored(),
        EventEffect::DeleteMany => log.count_keyless(),
        EventEffect::Read => {
            let read = ParsedAccess { sent_bytes, ..found(LoggedOperation::Get)? };
            log.add_access(read)?;

            if record.parameters.part_number.0.is_some() {
                log.mark_read_by_part(read.bucket, read.key);
            }
        }
        EventEffect::ReadAll => {
            log.add_access(ParsedAccess { is_server_side: true, ..found(LoggedOperation::Get)? })?;
        }
        EventEffect::Write => {
            log.add_write(ParsedAccess { size_bytes, ..found(LoggedOperation::Put)? }, created)?;
        }
        EventEffect::Assemble => log.add_write(found(LoggedOperation::Put)?, created)?,
        EventEffect::Delete => {
            let deletion = found(LoggedOperation::Delete)?;
            match &record.parameters.version {
                Some(id) => {
                    log.add_version_line(deletion, VersionLine::Deleted, VersionId::of(id))?
                }
                None => log.add_write(deletion, created)?,
            }
        }
        EventEffect::Copy => {
            add_copied(record, found(LoggedOperation::Get)?, log)?;
            log.add_write(found(LoggedOperation::Put)?, created)?;
        }
        EventEffect::CopyPart => add_copied(record, found(LoggedOperation::Get)?, log)?,
    }
    Ok(())
}

/// Adds what a successful request costs besides its access, if it is one.
fn add_other_costs(
    record: &EventRecord,
    (event, effect): (&str, EventEffect),
    log: &mut LogBuilder,
) {
    // Other services of AWS have their name in place of an address.
    if let Some(client) = record.client.as_deref().map(|client| client.parse().ok()) {
        if effect == EventEffect::Read {
            log.count_sent(record.additional.bytes_out.0.unwrap_or(0), client);
        } else if effect == EventEffect::Write || event == "UploadPart" {
            log.count_received(record.additional.bytes_in.0.unwrap_or(0), client);
        }
    }

    let kind = match effect {
        EventEffect::Nothing | EventEffect::Assemble => requests::kind_by_name(event),
        _ => None,
    };
    let Some((kind, at_s)) = kind.zip(record.time.as_deref().and_then(times::of_iso_8601)) else {
        return;
    };
    let parameters = &record.parameters;
    let upload = parameters.upload.as_deref().map(|id| ParsedUpload {
        bucket: parameters.bucket.as_deref().unwrap_or_default(),
        key: parameters.key.as_deref().unwrap_or_default(),
        id: id.as_bytes(),
        part_bytes: record.additional.bytes_in.0.unwrap_or(0),
    });
    let id = record.request.as_deref().map(RequestId::of).unwrap_or_default();
    log.add_request(ParsedRequest { at_s, kind, id, upload });
}

/// Adds the read of the source of a copy.
fn add_copied(
    record: &EventRecord,
    found: ParsedAccess<'_>,
    log: &mut LogBuilder,
) -> Result<(), &'static str> {
    let source = record.parameters.copied.as_deref().ok_or("it has no copy source")?;
    let (path, _) = source.split_once("?versionId=").unwrap_or((source, ""));
    let path = keys::decoded(path, Plus::Itself);
    let (bucket, key) = path
        .trim_start_matches('/')
        .split_once('/')
        .ok_or("its copy source is not a bucket and key")?;
    let range = record.parameters.copied_range.as_deref().and_then(range_length);
    let is_part = range.is_none() && record.name.as_deref() == Some("UploadPartCopy");
    log.add_access(ParsedAccess {
        bucket,
        key,
        sent_bytes: range,
        is_part,
        is_server_side: true,
        ..found
    })
}

/// The length of a range such as `bytes=0-99`.
fn range_length(range: &str) -> Option<u64> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    last.checked_sub(first)?.checked_add(1)
}
