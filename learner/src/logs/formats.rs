//! Recognizes the format of a log by its content. File names are unreliable: AWS gives them no extension, and users
//! rename them.

use crate::error::Error;
use crate::logs::azure::ResourceRecord;
use crate::logs::builder::LogBuilder;
use crate::logs::cloudtrail::record::EventRecord;
use crate::logs::cloudwatch::AccessRecord;
use crate::logs::input::Input;
use crate::logs::json::LogRecord;
use crate::logs::minio::AuditRecord;
use crate::logs::read_options::LogDialect;
use crate::logs::tables::Header;
use crate::logs::{csv, google, json, s3};
use crate::provider::Provider;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    Table(Header),
    ServerLog,
    CloudWatch,
    CloudTrail,
    Google(Header),
    Azure,
    Minio,
}

impl Format {
    /// None: it is no log.
    pub fn of(input: &Input) -> Option<Self> {
        let text = input.first_text();
        if let Some(header) = Header::find(text, &csv::COLUMNS_NEEDED) {
            return Some(Self::Table(header));
        }
        if let Some(header) = Header::find(text, &google::COLUMNS_NEEDED) {
            return Some(Self::Google(header));
        }
        if is_json(text) {
            return Self::of_json(text);
        }
        // A server access log may begin with some broken lines.
        let mut lines = input.beginning.split(|byte| *byte == b'\n');
        lines.any(|line| s3::request(line).is_ok()).then_some(Self::ServerLog)
    }

    /// Each format has names that no other has. The digests that AWS keeps beside CloudTrail's logs
    /// have none of them.
    fn of_json(text: &str) -> Option<Self> {
        let has = |names: &[&str]| names.iter().all(|name| text.contains(&format!("\"{name}\"")));
        match () {
            () if has(&["eventSource"]) => Some(Self::CloudTrail),
            () if has(&["bucket_name", "request_time", "operation"]) => Some(Self::CloudWatch),
            () if has(&["operationName", "properties", "category"]) => Some(Self::Azure),
            () if has(&["api", "requestID", "deploymentid"]) => Some(Self::Minio),
            () if has(&["Records"]) => Some(Self::CloudTrail),
            () => None,
        }
    }

    /// The name for messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Table(_) => "a table of accesses",
            Self::ServerLog => "an S3 server access log",
            Self::CloudWatch => AccessRecord::KIND,
            Self::CloudTrail => EventRecord::KIND,
            Self::Google(_) => "a usage log of Google Cloud Storage",
            Self::Azure => ResourceRecord::KIND,
            Self::Minio => AuditRecord::KIND,
        }
    }

    /// Other services also write Amazon's server access logs.
    fn provider(&self) -> Option<&'static str> {
        match self {
            Self::Table(_) | Self::ServerLog => None,
            Self::CloudWatch | Self::CloudTrail => Some(Provider::Amazon.name()),
            Self::Google(_) => Some(Provider::Google.name()),
            Self::Azure => Some(Provider::Azure.name()),
            Self::Minio => Some("MinIO"),
        }
    }

    pub fn dialect(&self) -> LogDialect {
        match self {
            Self::Table(_) => LogDialect::Contract,
            Self::ServerLog
            | Self::CloudWatch
            | Self::CloudTrail
            | Self::Google(_)
            | Self::Azure
            | Self::Minio => LogDialect::Provider,
        }
    }

    /// Reads a file of this format. `report` is called now and then.
    pub fn read_into(
        &self,
        file: Input,
        log: &mut LogBuilder,
        report: &mut dyn FnMut(),
    ) -> Result<(), Error> {
        log.has_optional_reads |= matches!(self, Self::CloudTrail | Self::Azure);
        log.stats.provider = log.stats.provider.or(self.provider());

        match self {
            Self::Table(header) => csv::read_into(file, header, log, report),
            Self::ServerLog => s3::read_into(file, log, report),
            Self::CloudWatch => json::read_into::<AccessRecord>(file, log, report),
            Self::CloudTrail => json::read_into::<EventRecord>(file, log, report),
            Self::Google(header) => google::read_into(file, header, log, report),
            Self::Azure => json::read_into::<ResourceRecord>(file, log, report),
            Self::Minio => json::read_into::<AuditRecord>(file, log, report),
        }
    }
}

/// An export of CloudWatch has the time before each record.
fn is_json(text: &str) -> bool {
    let text = text.trim_start();
    let second = text.split_once(' ').map(|(_, rest)| rest);
    text.starts_with(['{', '[']) || second.is_some_and(|rest| rest.starts_with("{\""))
}
