//! Inspects the settings of an external bucket before the cluster adopts it, and whenever an operator asks.
//! It only reads.

use futures::future::join_all;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::documents::texts;
use super::ownership_marker::OwnershipMarker;
use super::refusal::SourceError;
use super::{SourceClient, SourceRequest, lifecycle};
use crate::identity;
use crate::provider::{Capabilities, LifecycleDialect};

/// How many top-level folders are searched for a backend's identity file.
const FOLDERS_MAX: usize = 32;

/// The settings of a source bucket. A setting is `None` if the access key may not read it.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub capabilities: Capabilities,
    /// None: there was no object to try.
    pub may_read: Option<bool>,
    /// The value as S3 reports it. Empty: the bucket has no such setting.
    pub versioning: Option<String>,
    pub encryption: Option<String>,
    pub lifecycle_rules: Option<usize>,
    /// Whether a lifecycle rule deletes objects or, with versioning, versions. Also `None` if a rule is not understood.
    pub has_expiry: Option<bool>,
    pub has_policy: Option<bool>,
    pub requester_pays: Option<bool>,
    /// The bucket's features that react to object tags, as far as the access key can read them.
    pub tag_listeners: Vec<&'static str>,
    /// The key of a backend's identity file in the bucket, from this cluster or another.
    pub backend: Option<String>,
    /// The marker of the cluster that is migrating the bucket.
    pub ownership_marker: Option<OwnershipMarker>,
}

/// Fails unless the access key may list the bucket.
pub async fn of(client: &SourceClient) -> Result<Survey, SourceError> {
    let first = client.read("", &[("list-type", "2"), ("max-keys", "1")]).await?;
    if texts(&first, &["Name"])?.is_empty() {
        return Err(SourceError::Unreachable("its response is not a bucket listing".to_owned()));
    }
    let algorithm = ["Rule", "ApplyServerSideEncryptionByDefault", "SSEAlgorithm"];
    let (versioning, encryption, rules, payer, policy) = futures::join!(
        setting(client, "versioning", &["Status"]),
        setting(client, "encryption", &algorithm),
        lifecycle_rules(client),
        setting(client, "requestPayment", &["Payer"]),
        document(client, "policy"),
    );
    let mut survey = Survey {
        capabilities: Capabilities::default(),
        may_read: None,
        versioning: versioning.map(|texts| texts.concat()),
        encryption: encryption.map(|texts| texts.concat()),
        lifecycle_rules: rules.as_ref().map(|all| lifecycle::rules(all).len()),
        has_expiry: rules.as_ref().and_then(lifecycle::has_expiry),
        has_policy: policy.map(|policy| !policy.is_empty()),
        requester_pays: payer.map(|texts| texts == ["Requester"]),
        tag_listeners: tag_listeners(client).await,
        backend: backend(client).await?,
        ownership_marker: OwnershipMarker::read(client).await.ok().flatten(),
    };
    let is_versioned = survey.versioning.as_ref().is_some_and(|status| !status.is_empty());
    if is_versioned && rules.as_ref().is_some_and(lifecycle::expires_versions) {
        survey.has_expiry = Some(true);
    }

    if let Some(key) = texts(&first, &["Contents", "Key"])?.first() {
        let head = SourceRequest { method: Method::HEAD, key, ..SourceRequest::default() };
        survey.may_read = match client.send(head).await {
            Ok(_) => Some(true),
            Err(error) => error.has_status(StatusCode::FORBIDDEN).then_some(false),
        };
    }
    Ok(Survey { capabilities: client.capabilities(), ..survey })
}

/// Empty: the bucket has no such setting.
async fn document(client: &SourceClient, name: &str) -> Option<bytes::Bytes> {
    match client.read("", &[(name, "")]).await {
        Ok(document) => Some(document),
        Err(error) if error.has_status(StatusCode::NOT_IMPLEMENTED) => Some(bytes::Bytes::new()),
        Err(error) => error.has_status(StatusCode::NOT_FOUND).then(Default::default),
    }
}

async fn setting(client: &SourceClient, name: &str, path: &[&str]) -> Option<Vec<String>> {
    let document = document(client, name).await?;
    if document.is_empty() { Some(Vec::new()) } else { texts(&document, path).ok() }
}

async fn lifecycle_rules(client: &SourceClient) -> Option<Value> {
    if client.capabilities().lifecycle == LifecycleDialect::Unavailable {
        return None;
    }

    match lifecycle::configuration(client).await {
        Ok(configuration) => Some(configuration),
        Err(error) => error.has_status(StatusCode::NOT_IMPLEMENTED).then(|| json!({})),
    }
}

/// Whether a notification rule reports deletions. Also false if the access key may not read the rules.
pub async fn reports_deletions(client: &SourceClient) -> Result<bool, SourceError> {
    let unreadable = [
        StatusCode::FORBIDDEN,
        StatusCode::NOT_FOUND,
        StatusCode::NOT_IMPLEMENTED,
        StatusCode::BAD_REQUEST,
        StatusCode::METHOD_NOT_ALLOWED,
    ];
    match client.read("", &[("notification", "")]).await {
        Ok(document) => Ok(has_deletion_rule(&document)),
        Err(error) if unreadable.iter().any(|status| error.has_status(*status)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// SeaweedFS answers with a listing, so the text of the document cannot be searched.
fn has_deletion_rule(document: &[u8]) -> bool {
    let found = |path: &[&str]| texts(document, path).unwrap_or_default();
    let kinds = ["QueueConfiguration", "TopicConfiguration", "CloudFunctionConfiguration"];
    let mut events = kinds.into_iter().flat_map(|kind| found(&[kind, "Event"]));

    events.any(|event| event.starts_with("s3:ObjectRemoved:"))
        || !found(&["EventBridgeConfiguration"]).is_empty()
}

async fn tag_listeners(client: &SourceClient) -> Vec<&'static str> {
    let (events, replication) =
        futures::join!(document(client, "notification"), setting(client, "replication", &["Rule"]));
    let events = String::from_utf8_lossy(&events.unwrap_or_default()).into_owned();
    let listeners = [
        (events.contains("EventBridgeConfiguration"), "events to EventBridge"),
        (events.contains("s3:ObjectTagging"), "notifications"),
        (replication.is_some_and(|rules| !rules.is_empty()), "replication"),
    ];
    listeners.into_iter().filter_map(|(listens, name)| listens.then_some(name)).collect()
}

async fn backend(client: &SourceClient) -> Result<Option<String>, SourceError> {
    let top = client.read("", &[("list-type", "2"), ("delimiter", "/")]).await?;
    let folders = texts(&top, &["CommonPrefixes", "Prefix"])?.into_iter().take(FOLDERS_MAX);
    let looks = [String::new()].into_iter().chain(folders).map(async |folder| {
        let key = format!("{folder}{}", identity::NAME);
        identity::is_identity(&client.read(&key, &[]).await.ok()?).then_some(key)
    });
    Ok(join_all(looks).await.into_iter().flatten().next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_for_deletions_count() {
        let rule =
            |event| format!("<QueueConfiguration><Event>s3:{event}</Event></QueueConfiguration>");

        for (inner, reports) in [
            (rule("ObjectRemoved:*"), true),
            (rule("ObjectCreated:*"), false),
            ("<EventBridgeConfiguration/>".to_owned(), true),
            ("<Contents><Key>s3:ObjectRemoved:*</Key></Contents>".to_owned(), false),
        ] {
            assert_eq!(has_deletion_rule(format!("<R>{inner}</R>").as_bytes()), reports, "{inner}");
        }
    }
}
