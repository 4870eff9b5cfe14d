//! Keys that clients send with every request (SSE-C). The key is never stored. The object stores only a *proof*, a
//! value against which the key of a later request is verified.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use http::HeaderMap;
use sha2::Sha256;
use vaultaire_proto::object::guards::KeyProof;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::pipeline::encrypt::{self, MasterKey};

use crate::access::facts;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

/// The headers that carry a key.
#[derive(Debug)]
pub struct Names {
    pub algorithm: &'static str,
    pub key: &'static str,
    pub md5: &'static str,
}

pub const OF_OBJECT: Names = Names {
    algorithm: "x-amz-server-side-encryption-customer-algorithm",
    key: "x-amz-server-side-encryption-customer-key",
    md5: "x-amz-server-side-encryption-customer-key-md5",
};

pub const OF_SOURCE: Names = Names {
    algorithm: "x-amz-copy-source-server-side-encryption-customer-algorithm",
    key: "x-amz-copy-source-server-side-encryption-customer-key",
    md5: "x-amz-copy-source-server-side-encryption-customer-key-md5",
};

impl Names {
    pub fn is_present(&self, headers: &HeaderMap) -> bool {
        headers.keys().any(|name| [self.algorithm, self.key, self.md5].contains(&name.as_str()))
    }
}

/// The key in a request. As at AWS it is refused if anybody could have read it on the way.
pub fn key(ctx: &Context, call: &Call, names: &Names) -> Result<Option<MasterKey>, Error> {
    if !names.is_present(&call.headers) {
        return Ok(None);
    }
    if !facts::is_private(ctx, call) {
        return Err(Error::with(
            Code::InvalidRequest,
            "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.",
        ));
    }
    let refuse = |name: &'static str, what: &str| {
        let start =
            "Requests specifying Server Side Encryption with Customer provided keys must provide";
        Err(Error::argument(name, format!("{start} {what}")))
    };
    let text = |name: &str| call.header(name).filter(|text| !text.is_empty());
    match text(names.algorithm) {
        Some("AES256") => {}
        None => return refuse(names.algorithm, "a valid encryption algorithm."),
        Some(_) => return Err(Error::new(Code::InvalidEncryptionAlgorithmError)),
    }
    let Some(key) = text(names.key) else {
        return refuse(names.key, "an appropriate secret key.");
    };
    let key = BASE64.decode(key).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
    let Some(key) = key else {
        let why =
            "The secret key was invalid for the specified algorithm: it has 256 bits in base64.";
        return Err(Error::argument(names.key, why));
    };
    let Some(md5) = text(names.md5) else {
        return refuse(names.md5, "the client calculated MD5 of the secret key.");
    };
    let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
    digests.update(&key);
    if BASE64.decode(md5).ok().as_deref() != digests.finish().md5.as_ref().map(|md5| &md5[..]) {
        let why = "The calculated MD5 hash of the key did not match the hash that was provided.";
        return Err(Error::argument(names.md5, why));
    }
    Ok(Some(MasterKey::new(0, key)))
}

/// A proof of a key for a new object.
pub fn proof(key: &MasterKey) -> KeyProof {
    let salt = encrypt::random()[..16].to_vec();
    let digest = hmac(key, &salt).finalize().into_bytes()[..16].to_vec();
    KeyProof { salt, digest }
}

pub fn is_proven(proof: &KeyProof, key: &MasterKey) -> bool {
    hmac(key, &proof.salt).verify_truncated_left(&proof.digest).is_ok()
}

fn hmac(key: &MasterKey, salt: &[u8]) -> Hmac<Sha256> {
    let mut hmac = Hmac::<Sha256>::new_from_slice(key.expose()).expect("any length is a key");
    hmac.update(salt);
    hmac
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_is_proven() {
        let key = MasterKey::new(0, [1; 32]);
        let stored = proof(&key);
        assert!(is_proven(&stored, &key));
        assert!(!is_proven(&stored, &MasterKey::new(0, [2; 32])));
        assert_ne!(proof(&key), stored, "equal keys do not show");
    }
}
