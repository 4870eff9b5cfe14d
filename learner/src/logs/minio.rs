//! Reads the audit log of MinIO (MinIO documentation, "Publish Server or Audit Logs to an External
//! Service"): a JSON object for each request.
//!
//! - A read records the bytes sent and a write the bytes received, but no record has the size of an object. Other
//!   sizes come from an inventory, from the parts of an upload or from reads.
//! - An upload in chunks is received with a signature for each of them. Its own size is in a header.

use serde::Deserialize;

use crate::logs::access::LoggedOperation;
use crate::logs::builder::version_lines::VersionLine;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::duplicates::RequestId;
use crate::logs::json::LogRecord;
use crate::logs::json::fields::{Count, or_default, or_nothing, text};
use crate::logs::requests::ParsedRequest;
use crate::logs::times;
use crate::logs::version_id::VersionId;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct AuditRecord {
    #[serde(deserialize_with = "text")]
    time: Option<String>,
    #[serde(rename = "requestID", deserialize_with = "text")]
    request: Option<String>,
    #[serde(deserialize_with = "or_nothing")]
    api: ApiCall,
    #[serde(rename = "requestHeader", deserialize_with = "or_nothing")]
    header: RequestHeader,
    #[serde(rename = "requestQuery", deserialize_with = "or_default")]
    query: NamedVersion,
    #[serde(rename = "responseHeader", deserialize_with = "or_default")]
    response: NamedVersion,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NamedVersion {
    #[serde(rename = "versionId", alias = "x-amz-version-id", alias = "X-Amz-Version-Id")]
    id: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ApiCall {
    #[serde(deserialize_with = "text")]
    name: Option<String>,
    #[serde(deserialize_with = "text")]
    bucket: Option<String>,
    #[serde(deserialize_with = "text")]
    object: Option<String>,
    /// The objects that a multi-object DELETE removes.
    #[serde(deserialize_with = "or_nothing")]
    objects: Vec<NamedObject>,
    #[serde(rename = "statusCode")]
    status: Count,
    #[serde(rename = "rx")]
    received: Count,
    #[serde(rename = "tx")]
    sent: Count,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NamedObject {
    #[serde(rename = "objectName", deserialize_with = "text")]
    name: Option<String>,
    #[serde(rename = "versionId", deserialize_with = "text")]
    version: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RequestHeader {
    #[serde(rename = "X-Amz-Decoded-Content-Length")]
    content_length: Count,
}

/// Calls that neither read, write nor delete an object, in order.
const CALLS_WITHOUT_EFFECT: &str = "\
    AbortMultipartUpload DeleteObjectTagging \
    GetObjectACL GetObjectAttributes GetObjectLegalHold GetObjectRetention GetObjectTagging \
    HeadBucket HeadObject ListBuckets ListMultipartUploads ListObjectParts ListObjectVersions \
    ListObjectsV1 ListObjectsV2 NewMultipartUpload PutObjectLegalHold PutObjectPart \
    PutObjectRetention PutObjectTagging";

/// The same for whole families of calls: those for the settings of a bucket, and those for keys.
const PREFIXES_WITHOUT_EFFECT: [&str; 4] = ["GetBucket", "PutBucket", "DeleteBucket", "KMS"];

fn is_without_effect(call: &str) -> bool {
    CALLS_WITHOUT_EFFECT.split(' ').any(|known| known == call)
        || PREFIXES_WITHOUT_EFFECT.iter().any(|prefix| call.starts_with(prefix))
}

impl AuditRecord {
    fn is_done(&self) -> bool {
        self.api.status.0.is_some_and(|status| (200..300).contains(&status))
    }

    fn body_bytes(&self) -> Option<u64> {
        self.header.content_length.0.or(self.api.received.0)
    }

    fn add_request(&self, name: &str, log: &mut LogBuilder) {
        let request = ParsedRequest::named(name, self.time.as_deref(), self.request.as_deref());
        let Some(request) = request else { return };

        let object = self.api.bucket.as_deref().zip(self.api.object.as_deref());
        let (bucket, key) = object.filter(|_| self.is_done()).unwrap_or_default();
        log.add_request(request.of_key(bucket, key, self.body_bytes().unwrap_or(0)));
    }

    /// The access of an object without any number of bytes.
    fn access<'a>(
        &'a self,
        operation: LoggedOperation,
        key: &'a Option<String>,
        line: u64,
    ) -> Result<ParsedAccess<'a>, &'static str> {
        let at_s = self.time.as_deref().and_then(times::of_iso_8601);
        Ok(ParsedAccess {
            at_s: at_s.ok_or("its time is invalid")?,
            bucket: self.api.bucket.as_deref().ok_or("it names no bucket")?,
            key: key.as_deref().ok_or("it names no object")?,
            operation,
            size_bytes: None,
            sent_bytes: None,
            is_part: false,
            is_server_side: false,
            is_inside: false,
            request: self.request.as_deref().map(RequestId::of).unwrap_or_default(),
            line,
        })
    }
}

impl LogRecord for AuditRecord {
    const KIND: &'static str = "an audit log of MinIO";

    fn add_to(&self, log: &mut LogBuilder, line: u64) -> Result<(), &'static str> {
        let name = self.api.name.as_deref().ok_or("it has no api.name")?;
        let access = |operation| self.access(operation, &self.api.object, line);
        let created = self.response.id.as_deref().and_then(VersionId::of);
        let delete = |log: &mut LogBuilder, deletion, version: Option<&str>| match version {
            None | Some("") => log.add_write(deletion, created),
            Some(id) => log.add_version_line(deletion, VersionLine::Deleted, VersionId::of(id)),
        };

        match name {
            name if is_without_effect(name) => {
                self.add_request(name, log);
                log.count_ignored();
            }
            "GetObject"
            | "PutObject"
            | "CopyObject"
            | "CompleteMultipartUpload"
            | "DeleteObject"
            | "DeleteMultipleObjects"
                if !self.is_done() =>
            {
                log.count_ignored();
            }
            "GetObject" => {
                let sent_bytes = self.api.sent.0;
                log.add_access(ParsedAccess { sent_bytes, ..access(LoggedOperation::Get)? })?;
            }
            "PutObject" => {
                let size_bytes = self.body_bytes();
                log.add_write(
                    ParsedAccess { size_bytes, ..access(LoggedOperation::Put)? },
                    created,
                )?;
            }
            "CopyObject" => log.add_write(access(LoggedOperation::Put)?, created)?,
            "CompleteMultipartUpload" => {
                self.add_request(name, log);
                log.add_write(access(LoggedOperation::Put)?, created)?
            }
            "DeleteObject" => {
                delete(log, access(LoggedOperation::Delete)?, self.query.id.as_deref())?
            }
            "DeleteMultipleObjects" if self.api.objects.is_empty() => log.count_keyless(),
            "DeleteMultipleObjects" => {
                for object in &self.api.objects {
                    let deletion = self.access(LoggedOperation::Delete, &object.name, line)?;
                    delete(log, deletion, object.version.as_deref())?;
                }
            }
            _ => log.count_unknown(name),
        }
        Ok(())
    }

    fn summary(&self) -> String {
        let fields = [&self.time, &self.api.name, &self.api.bucket, &self.api.object];
        fields.map(|field| field.clone().unwrap_or_default()).join(" ")
    }
}
