//! Renews the token of a key manager through Vault's `lookup-self` and `renew-self`.

use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde::Deserialize;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_proto::row::named_key::KeyManager;
use vaultaire_runtime::outside::{self, Failure};

use crate::encryption::manager;

/// The remaining lifetime of a token.
#[derive(Clone, Copy, Debug)]
pub enum Lifetime {
    Unlimited,
    Renewable(Duration),
    /// The token is not renewable, or has reached its maximum lifetime.
    Final(Duration),
}

#[derive(Deserialize)]
struct Lookup {
    data: Token,
}

/// Times are in seconds.
#[derive(Deserialize)]
struct Token {
    ttl: u64,
    creation_ttl: u64,
    #[serde(default)]
    renewable: bool,
}

#[derive(Deserialize)]
struct Renewal {
    auth: Lease,
}

#[derive(Deserialize)]
struct Lease {
    lease_duration: u64,
}

/// Renews the token once a quarter of its lease has passed, which leaves time for an outage.
pub async fn renew(
    cipher: &SecretCipher,
    number: u32,
    manager: &KeyManager,
) -> Result<Lifetime, Failure> {
    // Other implementations of the transit interface have no API for tokens.
    let Some((server, _)) = manager.url.split_once("/v1/") else { return Ok(Lifetime::Unlimited) };
    let request = |method, action: &str| {
        let url = format!("{server}/v1/auth/token/{action}");
        manager::request(cipher, number, manager, method, &url)
    };
    let token = match outside::json::<Lookup>(request(Method::GET, "lookup-self")?).await {
        Err(Failure::Status(StatusCode::NOT_FOUND, _)) => return Ok(Lifetime::Unlimited),
        outcome => outcome?.data,
    };

    if token.creation_ttl == 0 {
        return Ok(Lifetime::Unlimited);
    }
    if !token.renewable {
        return Ok(Lifetime::Final(Duration::from_secs(token.ttl)));
    }
    if token.ttl > token.creation_ttl - token.creation_ttl / 4 {
        return Ok(Lifetime::Renewable(Duration::from_secs(token.ttl)));
    }

    let renewal: Renewal = outside::json(request(Method::POST, "renew-self")?.body("{}")).await?;
    let left = Duration::from_secs(renewal.auth.lease_duration);
    let is_capped = left.as_secs() < token.creation_ttl;
    Ok(if is_capped { Lifetime::Final(left) } else { Lifetime::Renewable(left) })
}
