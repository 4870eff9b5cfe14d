//! Finds out how an origin normalizes keys, by asking for the deed under other spellings. It only reads.

use http::StatusCode;
use vaultaire_proto::row::key_rules::KeyRules;

use super::refusal::OriginError;
use super::tags::Original;
use super::{OriginClient, deed};
use crate::provider::Support;

/// Fails if the bucket has no deed.
pub async fn rules_of(client: &OriginClient) -> Result<KeyRules, OriginError> {
    let Some(etag) = etag_of(client, deed::KEY).await? else {
        return Err(OriginError::Unreachable(format!("it does not have {}", deed::KEY)));
    };
    if client.capabilities().exact_keys == Support::Yes {
        return Ok(KeyRules::default());
    }

    Ok(KeyRules {
        strips_leading_slashes: is_deed(client, format!("/{}", deed::KEY), &etag).await?,
        merges_slashes: is_deed(client, deed::KEY.replace('/', "//"), &etag).await?,
        resolves_dots: is_deed(client, deed::KEY.replace('/', "/./"), &etag).await?,
        converts_backslashes: is_deed(client, deed::KEY.replace('/', "\\"), &etag).await?,
    })
}

async fn is_deed(client: &OriginClient, spelling: String, etag: &str) -> Result<bool, OriginError> {
    match etag_of(client, &spelling).await {
        Ok(found) => Ok(found.as_deref() == Some(etag)),
        Err(error) if error.has_status(StatusCode::TOO_MANY_REQUESTS) => Err(error),
        // The usual spelling was served, so the refusal, redirect or broken signature is about this one.
        Err(OriginError::Refused(refusal)) if refusal.status.is_client_error() => Ok(false),
        Err(OriginError::Unfit { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn etag_of(client: &OriginClient, key: &str) -> Result<Option<String>, OriginError> {
    let head = Original { client, key, version: None }.head().await?;
    Ok(head.map(|head| head.etag))
}
