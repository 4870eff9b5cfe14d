//! Checks the tokens of OpenID Connect providers against the keys that they publish. Only issuers that an
//! operator has named are ever asked, and seldom, whatever tokens clients bring.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{DecodingKey, Validation};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::Instant;
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::ops::sts::IdentityProviders;

use crate::outside::{self, Failure};
use crate::roles::signatures;

/// How long a key counts after its provider has withdrawn it.
const KEPT_FOR: Duration = Duration::from_secs(5 * 60);

/// How soon a provider is asked again after it failed, or for a key that may be new.
const ASKED_EVERY: Duration = Duration::from_secs(1);

/// How many keys of one provider are read.
const KEYS_MAX: usize = 100;

/// The outcome of the last try, and when it ended. Requests wait for each other, so that one asks for all.
type Slot = tokio::sync::Mutex<Option<(Result<Vec<Jwk>, Failure>, Instant)>>;

#[derive(Debug, Default)]
pub struct OpenIdProviders {
    /// By issuer and authority.
    slots: Mutex<BTreeMap<(String, String), Arc<Slot>>>,
}

#[derive(Deserialize)]
pub struct Discovery {
    issuer: String,
    jwks_uri: String,
    /// Providers of tokens for machines have neither.
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Claims {
    sub: String,
}

impl OpenIdProviders {
    /// The keys that may have signed a token with this key id.
    async fn keys(&self, trusted: &TrustedTokens, id: Option<&str>) -> Result<Vec<Jwk>, Failure> {
        let matching = |keys: &[Jwk]| -> Vec<Jwk> {
            let is_meant = |key: &&Jwk| id.is_none() || key.common.key_id.as_deref() == id;
            keys.iter().filter(is_meant).cloned().collect()
        };
        let provider = (trusted.issuer.clone(), trusted.authority.clone());
        let slot = Arc::clone(self.slots.lock().entry(provider).or_default());
        let mut last = slot.lock().await;
        if let Some((outcome, at)) = &*last {
            let found = outcome.as_deref().map(matching).map_err(Failure::clone);
            let is_found = found.as_ref().is_ok_and(|keys| !keys.is_empty());
            if at.elapsed() < if is_found { KEPT_FOR } else { ASKED_EVERY } {
                return found;
            }
        }
        let (outcome, _) = last.insert((fetch(trusted).await, Instant::now()));
        outcome.as_deref().map(matching).map_err(Failure::clone)
    }
}

fn get(trusted: &TrustedTokens, url: &str) -> Result<reqwest::RequestBuilder, Failure> {
    Ok(outside::client(url, &trusted.authority)?.get(url))
}

pub async fn discover(trusted: &TrustedTokens) -> Result<Discovery, Failure> {
    let issuer = trusted.issuer.trim_end_matches('/');
    let found: Discovery =
        outside::json(get(trusted, &format!("{issuer}/.well-known/openid-configuration"))?).await?;
    if found.issuer != trusted.issuer {
        return Err(Failure::Other(format!("it calls itself {:?}", found.issuer)));
    }
    Ok(found)
}

async fn fetch(trusted: &TrustedTokens) -> Result<Vec<Jwk>, Failure> {
    let set: KeySet = outside::json(get(trusted, &discover(trusted).await?.jwks_uri)?).await?;
    // A key of a kind that is unknown here must not hide the others.
    let keys = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
    Ok(keys.take(KEYS_MAX).collect())
}

#[async_trait]
impl IdentityProviders for OpenIdProviders {
    async fn subject(&self, trusted: &TrustedTokens, token: &str) -> Result<String, Error> {
        let invalid =
            |why: &str| Error::with(Code::InvalidIdentityToken, format!("The token {why}."));
        let header = jsonwebtoken::decode_header(token)
            .map_err(|_| invalid("is no signed JSON Web Token"))?;
        let keys = self.keys(trusted, header.kid.as_deref()).await.map_err(|failure| {
            tracing::warn!(issuer = trusted.issuer, %failure, "the keys of an identity provider cannot be fetched");
            Error::new(Code::IDPCommunicationError)
        })?;
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.set_issuer(&[&trusted.issuer]);
        validation.set_audience(&[&trusted.audience]);
        validation.validate_nbf = true;
        signatures::install();
        for key in keys.iter().filter_map(|key| DecodingKey::from_jwk(key).ok()) {
            return match jsonwebtoken::decode::<Claims>(token, &key, &validation)
                .map_err(|error| error.into_kind())
            {
                Ok(valid) => Ok(valid.claims.sub),
                Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => continue,
                Err(ErrorKind::ExpiredSignature) => Err(Error::new(Code::ExpiredTokenException)),
                Err(ErrorKind::ImmatureSignature) => Err(invalid("is not valid yet")),
                Err(ErrorKind::InvalidIssuer) => {
                    Err(invalid("is of another issuer than the role trusts"))
                }
                Err(ErrorKind::InvalidAudience) => {
                    Err(invalid("is for another audience than the role trusts"))
                }
                Err(_) => Err(invalid("needs the claims iss, aud, sub and exp")),
            };
        }
        Err(invalid("was not signed with a key that the role's provider publishes"))
    }
}
