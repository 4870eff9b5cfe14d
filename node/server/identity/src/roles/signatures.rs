//! Verifies the signatures of JSON Web Tokens. Only public keys are accepted, because anybody who can read a shared
//! secret could sign with it.

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, DecodingKeyKind};
use p521::ecdsa::signature::Verifier;
use ring::signature::{
    self as schemes, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

pub const ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

#[derive(Clone, Debug)]
pub struct PublicKey {
    pub id: Option<String>,
    key: DecodingKey,
}

impl PublicKey {
    /// None: it is a shared secret, or of an unknown type.
    pub fn from_jwk(value: serde_json::Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(value).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        (key.family() != AlgorithmFamily::Hmac).then_some(Self { id: jwk.common.key_id, key })
    }

    pub fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let scheme = match algorithm {
                    "RS256" => &schemes::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &schemes::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &schemes::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &schemes::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &schemes::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &schemes::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                // Providers that are written in Java prepend a zero sign byte.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                RsaPublicKeyComponents { n, e }.verify(scheme, message, signature).is_ok()
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let scheme: &dyn VerificationAlgorithm = match (self.key.family(), algorithm) {
                    (AlgorithmFamily::Ec, "ES256") => &schemes::ECDSA_P256_SHA256_FIXED,
                    (AlgorithmFamily::Ec, "ES384") => &schemes::ECDSA_P384_SHA384_FIXED,
                    (AlgorithmFamily::Ec, "ES512") => {
                        return verify_p521(point, message, signature).is_ok();
                    }
                    (AlgorithmFamily::Ed, "EdDSA") => &schemes::ED25519,
                    _ => return false,
                };
                UnparsedPublicKey::new(scheme, point).verify(message, signature).is_ok()
            }
        }
    }
}

fn verify_p521(point: &[u8], message: &[u8], signature: &[u8]) -> Result<(), p521::ecdsa::Error> {
    let signature = p521::ecdsa::Signature::from_slice(signature)?;
    p521::ecdsa::VerifyingKey::from_sec1_bytes(point)?.verify(message, &signature)
}
