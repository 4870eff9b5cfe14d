//! The claims of the SSO provider about an account: the ID token, completed from the UserInfo endpoint.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use reqwest::Method;
use serde_json::Value;
use vaultaire_router::attributes::url_encode;
use vaultaire_router::interfaces::IdentityProviders;
use vaultaire_runtime::config::http::OidcSettings;
use vaultaire_runtime::outside::request::Request;
use vaultaire_runtime::outside::{self, Failure};

use crate::problem::{PageResult, Problem};
use crate::request::PageRequest;
use crate::sso::attempt::Attempt;
use crate::sso::{redirect_uri, unusable};

/// An account whose ID token is verified.
pub struct Account {
    pub subject: String,
    pub claims: Value,
    /// The UserInfo endpoint and the access token for it.
    user_info: Option<(String, String)>,
}

impl Account {
    pub async fn authenticate(
        request: &PageRequest,
        oidc: &OidcSettings,
        attempt: &Attempt,
    ) -> PageResult<Self> {
        if request.has("error") {
            return Err(Problem::forbidden(format!(
                "The provider has refused: {} {}",
                request.field("error"),
                request.field("error_description")
            )));
        }

        let providers = &request.console.providers;
        let discovery = providers.discover(&oidc.tokens).await.map_err(unusable)?;
        let url = discovery.token_endpoint.ok_or_else(|| unusable("it has no token endpoint"))?;
        let answer = redeem_code(request, oidc, attempt, &url).await.map_err(unusable)?;

        let token = answer["id_token"].as_str().unwrap_or_default();
        let subject = providers.subject(&oidc.tokens, token).await.map_err(|error| {
            Problem::forbidden(format!("The provider's token is not valid. {} Check `[http.oidc]` and the clock of this node.", error.message()))
        })?;
        let payload = token.split('.').nth(1).and_then(|part| BASE64.decode(part).ok());
        let claims: Value =
            serde_json::from_slice(&payload.unwrap_or_default()).map_err(unusable)?;
        if claims["nonce"] != attempt.nonce {
            return Err(Problem::forbidden(
                "The provider's token is for another sign-in. Sign in again.",
            ));
        }

        let access_token = answer["access_token"].as_str().map(str::to_owned);
        Ok(Self { subject, claims, user_info: discovery.userinfo_endpoint.zip(access_token) })
    }

    /// Adds the claims that the ID token lacks, and fails if the groups cannot be known.
    pub async fn complete(&mut self, oidc: &OidcSettings) -> PageResult<()> {
        if self.lacks_groups(oidc) || self.claims["preferred_username"].is_null() {
            self.merge_user_info(oidc).await?;
        }

        // Keeping the stored groups could keep a revoked Allow, and removing them could drop a Deny.
        let has_overage =
            !self.claims["_claim_names"]["groups"].is_null() || !self.claims["hasgroups"].is_null();
        if has_overage && self.lacks_groups(oidc) {
            return Err(Problem::forbidden(
                "Your account is in more groups than the provider lists in a token (group overage). \
                 Ask its administrator to send only the groups that are assigned to this application.",
            ));
        }
        Ok(())
    }

    pub fn lacks_groups(&self, oidc: &OidcSettings) -> bool {
        !oidc.groups.is_empty() && self.claims["groups"].is_null()
    }

    async fn merge_user_info(&mut self, oidc: &OidcSettings) -> PageResult<()> {
        let Some((url, token)) = &self.user_info else { return Ok(()) };
        let request = Request::to_identity_provider(&oidc.tokens, Method::GET, url)
            .and_then(|request| request.bearer_auth(token))
            .map_err(unusable)?;
        let info: Value = match outside::json(request).await {
            Ok(info) => info,
            // Taking the groups for absent could drop a Deny.
            Err(failure) if failure.is_transient() || self.lacks_groups(oidc) => {
                return Err(unusable(format!("UserInfo: {failure}")));
            }
            // Some providers announce the endpoint, but do not serve JSON to every client.
            Err(failure) => {
                tracing::warn!(%failure, "UserInfo is refused, so only the ID token is used");
                return Ok(());
            }
        };
        if info["sub"] != self.subject {
            return Err(unusable("its UserInfo describes another account than its ID token"));
        }

        for name in ["preferred_username", "email", "groups", "_claim_names"] {
            if self.claims[name].is_null() {
                self.claims[name] = info[name].clone();
            }
        }
        Ok(())
    }
}

async fn redeem_code(
    request: &PageRequest,
    oidc: &OidcSettings,
    attempt: &Attempt,
    url: &str,
) -> Result<Value, Failure> {
    let fields = [
        ("grant_type", "authorization_code"),
        ("code", request.field("code")),
        ("redirect_uri", &redirect_uri(request)),
        ("code_verifier", &attempt.verifier),
    ];
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let asked = Request::to_identity_provider(&oidc.tokens, Method::POST, url)?
        .basic_auth(&url_encode(&oidc.tokens.audience), &url_encode(oidc.client_secret.expose()))?
        .header("content-type", "application/x-www-form-urlencoded")?;
    outside::json(asked.body(body)).await
}
