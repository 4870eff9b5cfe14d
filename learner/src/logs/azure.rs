//! Reads the resource logs of Azure Blob Storage (Azure documentation, "Azure Blob Storage monitoring
//! data reference"): a JSON object for each request, of the categories `StorageRead`, `StorageWrite`
//! and `StorageDelete`. A container counts as a bucket.
//!
//! - A log must be of one storage account, which has one lifecycle policy and one namespace of containers.
//! - A read records the bytes sent and a write the bytes received, but no record has the size of a blob. Other
//!   sizes come from an inventory, from the blocks of an upload or from reads.

use std::net::{IpAddr, SocketAddr};

use serde::Deserialize;

use crate::logs::access::LoggedOperation;
use crate::logs::builder::version_lines::VersionLine;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::duplicates::RequestId;
use crate::logs::json::LogRecord;
use crate::logs::json::fields::{Count, or_nothing, text};
use crate::logs::requests::ParsedRequest;
use crate::logs::version_id::VersionId;
use crate::logs::{keys, times, traffic};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ResourceRecord {
    #[serde(deserialize_with = "text")]
    time: Option<String>,
    #[serde(rename = "operationName", deserialize_with = "text")]
    operation: Option<String>,
    #[serde(deserialize_with = "text")]
    uri: Option<String>,
    #[serde(rename = "statusCode")]
    status: Count,
    /// An address and a port.
    #[serde(rename = "callerIpAddress", deserialize_with = "text")]
    client: Option<String>,
    #[serde(rename = "correlationId", deserialize_with = "text")]
    request: Option<String>,
    #[serde(deserialize_with = "or_nothing")]
    properties: Properties,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Properties {
    /// `/account/container/blob`, at times in quotes.
    #[serde(rename = "objectKey", deserialize_with = "text")]
    key: Option<String>,
    #[serde(rename = "requestBodySize")]
    received: Count,
    #[serde(rename = "responseBodySize")]
    sent: Count,
}

/// Operations that neither read, write nor delete a blob, in order.
const OPERATIONS_WITHOUT_EFFECT: &str = "\
    AcquireBlobLease BreakBlobLease ChangeBlobLease CopyBlobDestination \
    CreateContainer DeleteContainer \
    GetBlobMetadata GetBlobProperties GetBlobServiceProperties GetBlobTags GetBlockList \
    GetContainerACL GetContainerMetadata GetContainerProperties ListBlobs ListContainers PutBlock \
    ReleaseBlobLease RenewBlobLease SetBlobMetadata SetBlobProperties SetBlobTags SetBlobTier \
    SetContainerACL SetContainerMetadata";

impl ResourceRecord {
    fn is_done(&self) -> bool {
        self.status.0.is_some_and(|status| (200..300).contains(&status))
    }

    /// `account/container/blob`.
    fn path(&self) -> Option<&str> {
        Some(self.properties.key.as_deref()?.trim_matches('"').trim_start_matches('/'))
    }

    fn container_and_blob(&self) -> Option<(&str, &str)> {
        let mut parts = self.path()?.splitn(3, '/').skip(1);

        Some((parts.next().unwrap_or_default(), parts.next().unwrap_or_default()))
    }

    fn client(&self) -> Option<IpAddr> {
        Some(self.client.as_deref()?.parse::<SocketAddr>().ok()?.ip())
    }

    fn count_traffic(&self, name: &str, log: &mut LogBuilder) {
        let Some(client) = self.client().filter(|_| self.is_done()) else { return };
        let Properties { sent, received, .. } = self.properties;

        match name {
            "GetBlob" | "ReadFile" => log.count_sent(sent.0.unwrap_or(0), Some(client)),
            "PutBlob" | "PutBlock" => log.count_received(received.0.unwrap_or(0), Some(client)),
            _ => {}
        }
    }

    fn add_request(&self, name: &str, log: &mut LogBuilder) {
        let request = ParsedRequest::named(name, self.time.as_deref(), self.request.as_deref());
        let Some(request) = request else { return };

        let (container, blob) =
            self.container_and_blob().filter(|_| self.is_done()).unwrap_or_default();
        log.add_request(request.of_key(container, blob, self.properties.received.0.unwrap_or(0)));
    }
}

impl LogRecord for ResourceRecord {
    const KIND: &'static str = "a log of Azure Blob Storage";

    fn add_to(&self, log: &mut LogBuilder, line: u64) -> Result<(), &'static str> {
        let name = self.operation.as_deref().ok_or("it has no operationName")?;
        self.count_traffic(name, log);

        let (operation, size_bytes, sent_bytes) = match name {
            "GetBlob" | "ReadFile" => (LoggedOperation::Get, None, self.properties.sent.0),
            "CopyBlobSource" => (LoggedOperation::Get, None, None),
            "PutBlob" => (LoggedOperation::Put, self.properties.received.0, None),
            "PutBlockList" | "CopyBlob" => (LoggedOperation::Put, None, None),
            "DeleteBlob" => (LoggedOperation::Delete, None, None),
            name if OPERATIONS_WITHOUT_EFFECT.split(' ').any(|known| known == name) => {
                self.add_request(name, log);
                log.count_ignored();
                return Ok(());
            }
            _ => {
                log.count_unknown(name);
                return Ok(());
            }
        };
        if !self.is_done() {
            log.count_ignored();
            return Ok(());
        }
        if name == "PutBlockList" {
            self.add_request(name, log);
        }

        let (bucket, key) = self.container_and_blob().ok_or("it has no objectKey")?;

        // The source of a copy may be in another account.
        let account = self.path().and_then(|path| path.split('/').next());
        if let Some(account) = account.filter(|_| name != "CopyBlobSource") {
            log.check_account(account);
        }

        let at_s = self.time.as_deref().and_then(times::of_iso_8601);
        let found = ParsedAccess {
            at_s: at_s.ok_or("its time is invalid")?,
            bucket,
            key,
            operation,
            size_bytes,
            sent_bytes,
            is_part: false,
            is_server_side: name == "CopyBlobSource",
            is_inside: self.client().is_some_and(|client| traffic::is_inside(Some(client))),
            request: self.request.as_deref().map(RequestId::of).unwrap_or_default(),
            line,
        };

        let uri = self.uri.as_deref().filter(|_| operation == LoggedOperation::Delete);
        let named = |name| keys::query_value(uri?, name);
        match (named("versionid"), named("snapshot")) {
            (Some(id), _) => log.add_version_line(found, VersionLine::Deleted, VersionId::of(&*id)),
            (None, Some(_)) => {
                log.count_ignored();
                Ok(())
            }
            (None, None) => log.add_access(found),
        }
    }

    fn summary(&self) -> String {
        let fields = [&self.time, &self.operation, &self.properties.key];
        fields.map(|field| field.clone().unwrap_or_default()).join(" ")
    }
}
