//! Reads S3 server access logs that were delivered to CloudWatch (Amazon S3 User Guide, "Log format in
//! CloudWatch Logs"): the fields of a line of text, as JSON.

use serde::Deserialize;

use crate::logs::builder::LogBuilder;
use crate::logs::json::LogRecord;
use crate::logs::json::fields::{Count, text};
use crate::logs::s3::{self, Request};
use crate::logs::times;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct AccessRecord {
    #[serde(deserialize_with = "text")]
    bucket_name: Option<String>,
    #[serde(deserialize_with = "text")]
    request_time: Option<String>,
    #[serde(deserialize_with = "text")]
    request_id: Option<String>,
    #[serde(deserialize_with = "text")]
    operation: Option<String>,
    #[serde(deserialize_with = "text")]
    key_name: Option<String>,
    #[serde(deserialize_with = "text")]
    request_uri: Option<String>,
    #[serde(deserialize_with = "text")]
    version_id: Option<String>,
    http_status: Count,
    #[serde(deserialize_with = "text")]
    remote_ip: Option<String>,
    #[serde(deserialize_with = "text")]
    requester: Option<String>,
    #[serde(deserialize_with = "text")]
    user_agent: Option<String>,
    bytes_sent_size: Count,
    /// The name in tables that people make of the text format.
    bytes_sent: Count,
    object_size: Count,
}

impl LogRecord for AccessRecord {
    const KIND: &'static str = "an S3 server access log of CloudWatch";

    fn add_to(&self, log: &mut LogBuilder, line: u64) -> Result<(), &'static str> {
        let at_s = self.request_time.as_deref().and_then(times::of_iso_8601);
        let told = |field: &'_ Option<String>| field.clone().filter(|text| text != "-");
        let (key, version) = (told(&self.key_name), told(&self.version_id));
        let requester = self.requester.as_deref().unwrap_or_default();
        let agent = self.user_agent.as_deref().unwrap_or_default();

        let request = Request {
            at_s: at_s.ok_or("its request_time is invalid")?,
            bucket: self.bucket_name.as_deref().ok_or("it names no bucket")?,
            client: self.remote_ip.as_deref().and_then(|client| client.parse().ok()),
            is_from_service: s3::is_service(requester.as_bytes(), agent.as_bytes()),
            id: self.request_id.as_deref().unwrap_or_default(),
            operation: self.operation.as_deref().ok_or("it has no operation")?,
            key: key.as_deref(),
            uri: self.request_uri.as_deref().unwrap_or_default().as_bytes(),
            status: self.http_status.0.and_then(|status| u16::try_from(status).ok()),
            sent_bytes: self.bytes_sent_size.0.or(self.bytes_sent.0),
            size_bytes: self.object_size.0,
            version: version.as_deref().filter(|version| *version != "null").map(str::as_bytes),
        };
        s3::take_request(request, line, log)
    }

    fn summary(&self) -> String {
        let fields = [&self.request_time, &self.operation, &self.bucket_name, &self.key_name];
        fields.map(|field| field.clone().unwrap_or_default()).join(" ")
    }
}
