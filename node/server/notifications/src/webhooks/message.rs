//! Formats the messages that webhooks receive, as S3 event notifications of version 2.1 or in MinIO's format.

use serde_json::{Map, Value, json};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::events::PendingEvent;
use vaultaire_proto::{BucketName, Catalog, CatalogError, Consistency, TimeMs};
use vaultaire_router::attributes::url_encode;
use vaultaire_router::http_date::iso8601;

/// One message with these events, in order.
pub async fn of<'a>(
    catalog: &dyn Catalog,
    events: impl IntoIterator<Item = &'a PendingEvent>,
) -> Result<Vec<u8>, CatalogError> {
    let mut records = Vec::new();
    for event in events.into_iter().collect::<Vec<_>>() {
        let mut record = record(&catalog.cluster().region, event);
        if event.name == "ObjectRestore:Completed"
            && let Some(restore) = restore(catalog, event).await?
        {
            record["glacierEventData"] = json!({ "restoreEventData": restore });
        }
        records.push(record);
    }
    Ok(json!({ "Records": records }).to_string().into_bytes())
}

/// MinIO sends each event alone, and adds the object's content type and metadata.
pub async fn as_minio(
    catalog: &dyn Catalog,
    event: &PendingEvent,
) -> Result<Vec<u8>, CatalogError> {
    let name = format!("s3:{}", event.name);
    let mut record = record(&catalog.cluster().region, event);
    record["eventVersion"] = json!("2.0");
    record["eventSource"] = json!("minio:s3");
    record["eventName"] = json!(name);

    let object = &mut record["s3"]["object"];
    object["key"] = json!(form_encoded(event.key.as_str()).replace('/', "%2F"));
    if let Some(Version { attributes, .. }) = version(catalog, event).await? {
        let content_type = attributes.headers.content_type;
        let content_type = json!(content_type.as_deref().unwrap_or("binary/octet-stream"));

        let mut metadata = Map::from_iter([("content-type".to_owned(), content_type.clone())]);
        for (name, value) in attributes.user_metadata {
            metadata.insert(format!("X-Amz-Meta-{}", capitalized(&name)), json!(value));
        }
        object["contentType"] = content_type;
        object["userMetadata"] = metadata.into();
    }

    let key = format!("{}/{}", event.bucket, event.key.as_str());
    Ok(json!({ "EventName": name, "Key": key, "Records": [record] }).to_string().into_bytes())
}

/// The spelling that Go gives to the name of a header.
fn capitalized(name: &str) -> String {
    let mut begins_word = true;
    let letters = name.chars().map(|letter| {
        let shown = if begins_word { letter.to_ascii_uppercase() } else { letter };
        begins_word = letter == '-';
        shown
    });
    letters.collect()
}

/// The test event that S3 sends when a bucket's notification rules are set.
pub fn greeting(bucket: &BucketName, now: TimeMs, request: &str) -> Vec<u8> {
    let message = json!({
        "Service": "Amazon S3",
        "Event": "s3:TestEvent",
        "Time": iso8601(now),
        "Bucket": bucket.as_str(),
        "RequestId": request,
        "HostId": request,
    });
    message.to_string().into_bytes()
}

/// The current state of the restored copy, since a client may have extended it. None: it no longer exists.
async fn restore(
    catalog: &dyn Catalog,
    event: &PendingEvent,
) -> Result<Option<Value>, CatalogError> {
    let archived = version(catalog, event).await?.and_then(|version| version.archived);
    Ok(archived.and_then(|archived| {
        Some(json!({
            "lifecycleRestorationExpiryTime": iso8601(archived.restore?.readable_until?),
            "lifecycleRestoreStorageClass": archived.storage_class,
        }))
    }))
}

/// The version of an event. None: it no longer exists.
async fn version(
    catalog: &dyn Catalog,
    event: &PendingEvent,
) -> Result<Option<Version>, CatalogError> {
    let stale = Consistency::Stale;
    let Some(bucket) = queries::bucket(catalog, stale, event.bucket.clone()).await? else {
        return Ok(None);
    };
    let selector = Some(VersionSelector::of(event.version, event.null));
    let found =
        queries::version_without_parts(catalog, stale, bucket.id, event.key.clone(), selector);
    // Another null version may have taken its place, also in another bucket of that name.
    Ok(found.await?.and_then(VersionEntry::object).filter(|now| now.id == event.version))
}

fn record(region: &str, event: &PendingEvent) -> Value {
    let user = event.initiator.user.map(|user| user.to_string()).unwrap_or_default();
    let mut object = json!({
        "key": form_encoded(event.key.as_str()),
        "sequencer": event.change.to_string().to_ascii_uppercase(),
    });
    if let Some(etag) = event.etag {
        object["eTag"] = json!(etag.to_string());
        object["size"] = json!(event.size_bytes);
    }
    if !event.null {
        let shown = event.alias.clone().unwrap_or_else(|| event.version.to_string());
        object["versionId"] = json!(shown);
    }
    json!({
        "eventVersion": "2.1",
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": iso8601(event.at),
        "eventName": event.name,
        "userIdentity": { "principalId": user },
        "requestParameters": { "sourceIPAddress": event.initiator.address },
        "responseElements": {
            "x-amz-request-id": event.initiator.request,
            "x-amz-id-2": event.initiator.request,
        },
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

/// Form-encodes a key: consumers expect a space as `+`.
fn form_encoded(key: &str) -> String {
    url_encode(key).replace("%20", "+")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::row::events::Initiator;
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
            alias: None,
            size_bytes: 3,
            etag: Some(ETag::whole([0xab; 16])),
            change: VersionId { generation: 1, index: 2, sub: 0 },
            initiator: Initiator { user: Some(UserId(8)), ..Initiator::default() },
        };
        let record = record("eu-north-1", &event);
        assert_eq!(record["eventTime"], "1994-11-06T08:49:37.000Z");
        assert_eq!(record["userIdentity"]["principalId"], "8");
        let object = &record["s3"]["object"];
        assert_eq!(object["key"], "a/red+flower%2B1.jpg");
        assert_eq!(object["eTag"], "ab".repeat(16));
        assert_eq!(object["sequencer"].as_str().unwrap().len(), 32);
        assert!(object.get("versionId").is_none());
    }
}
