//! The messages that webhooks get: those of AWS, version 2.1.

use serde_json::{Value, json};
use vaultaire_proto::row::events::PendingEvent;
use vaultaire_router::attributes::url_encode;
use vaultaire_router::http_date::iso8601;

/// One message with these reports, in their order.
pub fn of<'a>(region: &str, events: impl Iterator<Item = &'a PendingEvent>) -> Vec<u8> {
    let records: Vec<Value> = events.map(|event| record(region, event)).collect();
    json!({ "Records": records }).to_string().into_bytes()
}

fn record(region: &str, event: &PendingEvent) -> Value {
    let user = event.origin.user.map(|user| user.to_string()).unwrap_or_default();
    let mut object = json!({
        "key": form_encoded(event.key.as_str()),
        "sequencer": event.change.to_string().to_ascii_uppercase(),
    });
    if let Some(etag) = event.etag {
        object["eTag"] = json!(etag.to_string());
        object["size"] = json!(event.size_bytes);
    }
    if !event.null {
        object["versionId"] = json!(event.version.to_string());
    }
    json!({
        "eventVersion": "2.1",
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": iso8601(event.at),
        "eventName": event.name,
        "userIdentity": { "principalId": user },
        "requestParameters": { "sourceIPAddress": event.origin.address },
        "responseElements": { "x-amz-request-id": event.origin.request },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": event.rule,
            "bucket": {
                "name": event.bucket.as_str(),
                "ownerIdentity": { "principalId": event.owner.to_string() },
                "arn": format!("arn:aws:s3:::{}", event.bucket),
            },
            "object": object,
        },
    })
}

/// As in a form: consumers expect a space as `+`.
fn form_encoded(key: &str) -> String {
    url_encode(key).replace("%20", "+")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::row::events::Origin;
    use vaultaire_proto::{BucketName, ETag, ObjectKey, TimeMs, UserId, VersionId};

    use super::*;

    #[test]
    fn a_message_is_one_that_consumers_of_aws_read() {
        let event = PendingEvent {
            rule: "pictures".to_owned(),
            name: "ObjectCreated:Put".to_owned(),
            at: TimeMs(784_111_777_000),
            bucket: BucketName::parse("photos").unwrap(),
            owner: UserId(7),
            key: ObjectKey::parse("a/red flower+1.jpg").unwrap(),
            version: VersionId { generation: 1, index: 2, sub: 0 },
            null: true,
            size_bytes: 3,
            etag: Some(ETag::whole([0xab; 16])),
            change: VersionId { generation: 1, index: 2, sub: 0 },
            origin: Origin { user: Some(UserId(8)), ..Origin::default() },
        };
        let message: Value =
            serde_json::from_slice(&of("eu-north-1", [&event].into_iter())).unwrap();
        let record = &message["Records"][0];
        assert_eq!(record["eventTime"], "1994-11-06T08:49:37.000Z");
        assert_eq!(record["userIdentity"]["principalId"], "8");
        let object = &record["s3"]["object"];
        assert_eq!(object["key"], "a/red+flower%2B1.jpg");
        assert_eq!(object["eTag"], "ab".repeat(16));
        assert_eq!(object["sequencer"].as_str().unwrap().len(), 32);
        assert!(object.get("versionId").is_none());
    }
}
