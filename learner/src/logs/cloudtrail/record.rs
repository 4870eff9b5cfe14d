//! The relevant fields of a CloudTrail event. A missing or malformed field counts as unknown.

use serde::Deserialize;

use crate::logs::json::fields::{Count, or_default, or_nothing, text};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct EventRecord {
    #[serde(rename = "eventTime", deserialize_with = "text")]
    pub time: Option<String>,
    #[serde(rename = "eventSource", deserialize_with = "text")]
    pub source: Option<String>,
    #[serde(rename = "eventName", deserialize_with = "text")]
    pub name: Option<String>,
    #[serde(rename = "errorCode", deserialize_with = "text")]
    pub error: Option<String>,
    #[serde(rename = "sourceIPAddress", deserialize_with = "text")]
    pub client: Option<String>,
    #[serde(rename = "requestID", deserialize_with = "text")]
    pub request: Option<String>,
    #[serde(rename = "requestParameters", deserialize_with = "or_nothing")]
    pub parameters: Parameters,
    #[serde(rename = "additionalEventData", deserialize_with = "or_nothing")]
    pub additional: Additional,
    #[serde(rename = "responseElements", deserialize_with = "or_default")]
    pub response: Response,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Response {
    #[serde(rename = "x-amz-version-id", deserialize_with = "text")]
    pub version: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Parameters {
    #[serde(rename = "bucketName", deserialize_with = "text")]
    pub bucket: Option<String>,
    #[serde(deserialize_with = "text")]
    pub key: Option<String>,
    #[serde(rename = "uploadId", deserialize_with = "text")]
    pub upload: Option<String>,
    #[serde(rename = "partNumber")]
    pub part_number: Count,
    #[serde(rename = "versionId", deserialize_with = "text")]
    pub version: Option<String>,
    #[serde(rename = "x-amz-copy-source", deserialize_with = "text")]
    pub copied: Option<String>,
    #[serde(rename = "x-amz-copy-source-range", deserialize_with = "text")]
    pub copied_range: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Additional {
    #[serde(rename = "bytesTransferredIn")]
    pub bytes_in: Count,
    #[serde(rename = "bytesTransferredOut")]
    pub bytes_out: Count,
}
