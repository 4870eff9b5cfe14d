//! Verifies the tokens of OpenID Connect providers against their published keys. Only issuers that an operator has
//! configured are contacted, and at a limited rate, whatever tokens clients present.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::TryFutureExt;
use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::interfaces::IdentityProviders;
use vaultaire_runtime::outside::request::Request;
use vaultaire_runtime::outside::{self, Failure};
use vaultaire_storage::outbound::endpoint::Endpoint;

use crate::roles::key_cache::{self, KeyCache};
use crate::roles::signatures::PublicKey;
use crate::roles::token::Token;

/// How many keys of one provider are read.
const KEYS_MAX: usize = 100;

#[derive(Debug, Default)]
pub struct OpenIdProviders {
    /// Decrypts the bearer tokens of roles. The console's provider has none.
    cipher: Option<Arc<SecretCipher>>,
    caches: Mutex<BTreeMap<Source, Arc<KeyCache>>>,
}

/// Issuer, endpoint and encrypted token: one role's wrong token must not fail another role.
type Source = (String, Endpoint, Vec<u8>);

#[derive(Deserialize)]
pub struct Discovery {
    issuer: String,
    jwks_uri: String,
    /// Providers that issue tokens only to machines have none of these endpoints.
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct KeySet {
    pub keys: Vec<serde_json::Value>,
}

impl OpenIdProviders {
    pub fn new(cipher: Arc<SecretCipher>) -> Self {
        Self { cipher: Some(cipher), ..Self::default() }
    }

    pub async fn discover(&self, trusted: &TrustedTokens) -> Result<Discovery, Failure> {
        let url =
            format!("{}/.well-known/openid-configuration", trusted.issuer.trim_end_matches('/'));
        let found: Discovery = self.get(trusted, &url).await?;
        if found.issuer != trusted.issuer {
            return Err(Failure::Invalid(format!(
                "its issuer is {:?}",
                outside::one_line(&found.issuer)
            )));
        }
        Ok(found)
    }

    pub(super) async fn fetch(&self, trusted: &TrustedTokens) -> Result<Vec<PublicKey>, Failure> {
        let url = self.discover(trusted).await?.jwks_uri;
        Ok(self.get::<KeySet>(trusted, &url).await?.usable())
    }

    async fn get<T: DeserializeOwned>(
        &self,
        trusted: &TrustedTokens,
        url: &str,
    ) -> Result<T, Failure> {
        let mut request = Request::to_identity_provider(trusted, Method::GET, url)?;
        if !trusted.encrypted_token.is_empty() {
            let purpose = token_purpose(&trusted.issuer);
            let token = self
                .cipher
                .as_ref()
                .and_then(|cipher| cipher.decrypt_ticket(&purpose, &trusted.encrypted_token));
            let token = token
                .ok_or_else(|| Failure::Other("its stored token cannot be decrypted".to_owned()))?;
            request = request.bearer_auth(&token)?;
        }
        outside::json(request).await
    }

    /// The keys that may have signed a token with this key id.
    async fn keys(
        &self,
        trusted: &TrustedTokens,
        id: Option<&str>,
    ) -> Result<Vec<PublicKey>, Failure> {
        if !trusted.key_set.is_empty() {
            return Ok(key_cache::matching(&KeySet::parse(&trusted.key_set)?.usable(), id));
        }

        let endpoint = Endpoint::new(&trusted.authority, &trusted.endpoint);
        let source = (trusted.issuer.clone(), endpoint, trusted.encrypted_token.clone());
        let cache = Arc::clone(self.caches.lock().entry(source).or_default());
        let fetch = self.fetch(trusted).inspect_err(|failure| {
            tracing::warn!(issuer = trusted.issuer, %failure, "the keys of an identity provider cannot be fetched");
        });
        cache.get(id, fetch).await
    }
}

#[async_trait]
impl IdentityProviders for OpenIdProviders {
    async fn subject(&self, trusted: &TrustedTokens, token: &str) -> Result<String, Error> {
        let token = Token::parse(token)?;
        let keys = self.keys(trusted, token.key_id()).await;
        token.verify(&keys.map_err(|_| Error::new(Code::IDPCommunicationError))?, trusted)
    }
}

impl KeySet {
    pub fn parse(text: &str) -> Result<Self, Failure> {
        serde_json::from_str(text)
            .map_err(|_| Failure::Invalid("it is not a JSON Web Key Set".to_owned()))
    }

    /// A key of an unknown type must not hide the others.
    pub fn usable(self) -> Vec<PublicKey> {
        self.keys.into_iter().filter_map(PublicKey::from_jwk).take(KEYS_MAX).collect()
    }
}

/// A token is encrypted for its issuer, so it can never be sent to another.
pub(super) fn token_purpose(issuer: &str) -> String {
    format!("issuer/{issuer}")
}
