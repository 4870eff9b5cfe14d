//! Finds out how a source bucket normalizes keys, by requesting other spellings of the ownership marker (the
//! file that names the cluster that is migrating the bucket). A versioned bucket has no marker, and Object
//! Lock could keep a probe object for years, so it is probed with a multipart upload that is then aborted.

use http::{HeaderMap, StatusCode};
use vaultaire_proto::row::key_rules::KeyRules;

use super::refusal::SourceError;
use super::tags::Original;
use super::writes::SourceUpload;
use super::{SourceClient, ownership_marker};
use crate::provider::{Provider, Support};

/// The object or upload under the ownership marker's key that the probe looks for.
enum Probe<'a> {
    OwnershipMarker { client: &'a SourceClient, etag: &'a str },
    Upload(&'a SourceUpload<'a>),
}

/// Only reads. Fails if the bucket has no ownership marker.
pub async fn rules_of(client: &SourceClient) -> Result<KeyRules, SourceError> {
    let Some(etag) = etag_of(client, ownership_marker::KEY).await? else {
        return Err(SourceError::Unreachable(format!(
            "it does not have {}",
            ownership_marker::KEY
        )));
    };
    if client.capabilities().exact_keys == Support::Yes {
        return Ok(KeyRules::default());
    }

    Probe::OwnershipMarker { client, etag: &etag }.rules().await
}

/// Creates no object and no version.
pub async fn rules_by_upload(client: &SourceClient) -> Result<KeyRules, SourceError> {
    if client.capabilities().exact_keys == Support::Yes {
        return Ok(KeyRules::default());
    }

    let object = Original { client, key: ownership_marker::KEY, version: None };
    let upload = object.begin_upload(HeaderMap::new()).await?;
    let probed = rules_of_upload(&upload).await;
    upload.abort().await;

    // SeaweedFS resolves dots in the keys of objects, but not in those of uploads.
    let mut rules = probed?;
    rules.resolves_dots |=
        rules.merges_slashes && client.capabilities().provider == Provider::SeaweedFs;
    Ok(rules)
}

async fn rules_of_upload(upload: &SourceUpload<'_>) -> Result<KeyRules, SourceError> {
    upload.list_parts_as(ownership_marker::KEY).await?;

    // A store that finds an upload by its ID alone tells nothing about keys.
    let probe = Probe::Upload(upload);
    if probe.is_found(format!("{}.other", ownership_marker::KEY)).await? {
        return Ok(KeyRules::default());
    }
    probe.rules().await
}

impl Probe<'_> {
    async fn rules(&self) -> Result<KeyRules, SourceError> {
        Ok(KeyRules {
            strips_leading_slashes: self.is_found(format!("/{}", ownership_marker::KEY)).await?,
            merges_slashes: self.is_found(ownership_marker::KEY.replace('/', "//")).await?,
            resolves_dots: self.is_found(ownership_marker::KEY.replace('/', "/./")).await?,
            converts_backslashes: self.is_found(ownership_marker::KEY.replace('/', "\\")).await?,
        })
    }

    async fn is_found(&self, spelling: String) -> Result<bool, SourceError> {
        let outcome = match *self {
            Self::OwnershipMarker { client, etag } => {
                etag_of(client, &spelling).await.map(|found| found.as_deref() == Some(etag))
            }
            Self::Upload(upload) => upload.list_parts_as(&spelling).await.map(|()| true),
        };

        match outcome {
            Err(error) if error.has_status(StatusCode::TOO_MANY_REQUESTS) => Err(error),
            // The usual spelling was served, so the refusal, redirect or broken signature is about this one.
            Err(SourceError::Refused(refusal)) if refusal.status.is_client_error() => Ok(false),
            Err(SourceError::Unfit { .. }) => Ok(false),
            outcome => outcome,
        }
    }
}

async fn etag_of(client: &SourceClient, key: &str) -> Result<Option<String>, SourceError> {
    let head = Original { client, key, version: None }.head().await?;
    Ok(head.map(|head| head.etag))
}
