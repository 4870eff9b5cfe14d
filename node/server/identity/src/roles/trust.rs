//! Validates the provider that a role trusts, before the role is stored.

use std::sync::Arc;

use reqwest::StatusCode;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_runtime::admin;
use vaultaire_runtime::outside::{self, Failure};

use crate::roles::TRUSTED_MAX;
use crate::roles::providers::{KeySet, OpenIdProviders, token_purpose};
use crate::users::IdentityContext;

/// The longest audience or subject.
const CLAIM_LEN_MAX: usize = 512;
const TOKEN_BYTES_MAX: usize = 8 * 1024;
const KEY_SET_BYTES_MAX: usize = 32 * 1024;

/// A provider gives tokens to all of its customers, so audience and subjects must be named.
pub fn from_proto(
    ctx: &IdentityContext,
    asked: admin::TrustedTokens,
    stored: Option<&TrustedTokens>,
) -> Result<TrustedTokens, Error> {
    let encrypted_token = encrypted_token(ctx, &asked, stored)?;
    let admin::TrustedTokens {
        issuer, audience, subjects, mut authority, key_set, endpoint, ..
    } = asked;
    let endpoint = outside::options::checked(&mut authority, endpoint)?;
    outside::check_url(
        &issuer,
        "https://token.actions.githubusercontent.com",
        endpoint.allow_http,
    )?;
    let is_claim = |text: &String| (1..=CLAIM_LEN_MAX).contains(&text.len());
    if !is_claim(&audience)
        || !(1..=TRUSTED_MAX).contains(&subjects.len())
        || !subjects.iter().all(is_claim)
    {
        return Err(Error::Usage(format!(
            "an issuer needs an audience and 1 to {TRUSTED_MAX} subjects, each of 1 to {CLAIM_LEN_MAX} bytes"
        )));
    }

    if !key_set.is_empty() {
        check_key_set(&key_set)
            .map_err(|why| Error::Usage(format!("the key file cannot be used: {why}")))?;
    }
    Ok(TrustedTokens { issuer, audience, subjects, authority, encrypted_token, key_set, endpoint })
}

pub fn to_proto(trusted: TrustedTokens) -> admin::TrustedTokens {
    let TrustedTokens { issuer, audience, subjects, authority, encrypted_token, key_set, endpoint } =
        trusted;
    admin::TrustedTokens {
        endpoint: outside::options::shown(&authority, endpoint),
        issuer,
        audience,
        subjects,
        authority,
        key_set,
        has_token: !encrypted_token.is_empty(),
        ..admin::TrustedTokens::default()
    }
}

/// Fetches the provider's keys. A wrong setting is an error, and an outage is returned as a warning.
pub async fn check(
    ctx: &IdentityContext,
    trusted: &TrustedTokens,
    stored: Option<&TrustedTokens>,
) -> Result<Option<String>, Error> {
    if !trusted.key_set.is_empty() {
        return Ok(None);
    }
    let failure = match OpenIdProviders::new(Arc::clone(&ctx.cipher)).fetch(trusted).await {
        Ok(keys) if keys.is_empty() => Failure::Other("it publishes no supported key".to_owned()),
        Ok(_) => return Ok(None),
        Err(failure) => failure,
    };

    let message = format!("the keys of issuer {} cannot be fetched: {failure}", trusted.issuer);
    // No provider may keep an operator from narrowing a role that exists.
    if failure.is_transient() || stored.is_some_and(|stored| stored.issuer == trusted.issuer) {
        return Ok(Some(message));
    }

    let advice = match failure {
        Failure::Status(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
            "Supply --issuer-token-file or --jwks-file"
        }
        Failure::Status(..) | Failure::Invalid(_) | Failure::Other(_) => "Correct --trust-issuer",
    };
    Err(Error::Unmet(format!("{message}. {advice}, or store the role with --skip-issuer-check")))
}

fn encrypted_token(
    ctx: &IdentityContext,
    asked: &admin::TrustedTokens,
    stored: Option<&TrustedTokens>,
) -> Result<Vec<u8>, Error> {
    let token = &asked.token;
    if token.is_empty() {
        let kept = stored.filter(|stored| asked.has_token && stored.issuer == asked.issuer);
        return Ok(kept.map(|stored| stored.encrypted_token.clone()).unwrap_or_default());
    }

    if token.len() > TOKEN_BYTES_MAX || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::Usage(format!(
            "the issuer's token must be one word of up to {TOKEN_BYTES_MAX} ASCII characters"
        )));
    }
    Ok(ctx.cipher.encrypt_ticket(&token_purpose(&asked.issuer), token))
}

fn check_key_set(text: &str) -> Result<(), String> {
    if text.len() > KEY_SET_BYTES_MAX {
        return Err(format!("it is larger than {KEY_SET_BYTES_MAX} bytes"));
    }

    let set = KeySet::parse(text).map_err(|failure| failure.to_string())?;
    if set.keys.iter().any(|key| key.get("d").or(key.get("k")).is_some()) {
        return Err("it contains a private key; supply public keys only".to_owned());
    }
    if set.usable().is_empty() {
        return Err("it contains no RSA, ECDSA or Ed25519 key".to_owned());
    }
    Ok(())
}
