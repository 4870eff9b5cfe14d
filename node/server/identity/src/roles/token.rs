//! Parses a JSON Web Token and validates its claims. `jsonwebtoken` rejects every ES512 header, and does
//! not offer its validation separately.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;

use crate::roles::signatures::{ALGORITHMS, PublicKey};

/// How far the clocks of provider and node may differ.
const LEEWAY_S: f64 = 60.0;

/// A token whose signature is not verified yet.
pub struct Token<'text> {
    header: Header,
    signed: &'text str,
    payload: &'text str,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Claims {
    iss: Names,
    aud: Names,
    sub: String,
    exp: f64,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Names {
    One(String),
    Many(Vec<String>),
}

impl<'text> Token<'text> {
    pub fn parse(text: &'text str) -> Result<Self, Error> {
        let token = Self::split(text).ok_or_else(|| invalid("is not a signed JSON Web Token"))?;
        if !ALGORITHMS.contains(&token.header.alg.as_str()) {
            return Err(invalid(&format!("must be signed with one of {}", ALGORITHMS.join(", "))));
        }
        if token.header.crit.is_some() {
            return Err(invalid("requires an extension that is not supported"));
        }
        Ok(token)
    }

    fn split(text: &'text str) -> Option<Self> {
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        Some(Self {
            header: decode(header)?,
            signed,
            payload,
            signature: BASE64.decode(signature).ok()?,
        })
    }

    pub fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// Returns the subject.
    pub fn verify(&self, keys: &[PublicKey], trusted: &TrustedTokens) -> Result<String, Error> {
        if !keys
            .iter()
            .any(|key| key.verifies(&self.header.alg, self.signed.as_bytes(), &self.signature))
        {
            return Err(invalid("was not signed with a key of the trusted provider"));
        }

        let claims: Claims = decode(self.payload)
            .ok_or_else(|| invalid("needs the claims iss, aud, sub and exp"))?;
        let now_s = jsonwebtoken::get_current_timestamp() as f64;
        if claims.exp < now_s - LEEWAY_S {
            Err(Error::new(Code::ExpiredTokenException))
        } else if claims.nbf.is_some_and(|start_s| start_s > now_s + LEEWAY_S) {
            Err(invalid("is not valid yet"))
        } else if !claims.iss.contains(&trusted.issuer) {
            Err(invalid("is from another issuer than the trusted one"))
        } else if !claims.aud.contains(&trusted.audience) {
            Err(invalid("is for another audience than the trusted one"))
        } else {
            Ok(claims.sub)
        }
    }
}

impl Names {
    fn contains(&self, name: &str) -> bool {
        match self {
            Self::One(one) => one == name,
            Self::Many(all) => all.iter().any(|one| one == name),
        }
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

fn invalid(why: &str) -> Error {
    Error::with(Code::InvalidIdentityToken, format!("The token {why}."))
}
