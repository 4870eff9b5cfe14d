//! The keys in a backup, sealed with a passphrase: whoever reads a backup without it learns the names
//! of objects, and no secret.

use std::num::NonZeroU32;
use std::path::Path;

use rand::RngExt;
use ring::pbkdf2;
use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::secrets::{Sealer, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;

/// As OWASP recommends it for PBKDF2 with SHA-256.
const ITERATIONS: u32 = 600_000;

/// Far more than any release writes: a damaged number must not keep a command busy for hours.
const ITERATIONS_MAX: u32 = 100 * ITERATIONS;

const PASSPHRASE_CHARS_MIN: usize = 12;

/// What the keys are sealed for.
const SUBJECT: &str = "backup";

/// What a restored cluster needs besides its rows.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// The content of `secrets.key`.
    pub secrets_key: String,
    /// Certificate and key of the authority; `None` if the cluster has only ever had one node.
    authority: Option<(String, String)>,
}

impl ClusterKeys {
    pub fn of(sealer: &Sealer, authority: Option<&Authority>) -> Result<Self, Error> {
        let authority = authority.map(|authority| {
            let (certificate, key) = authority.pem();
            (certificate.to_owned(), key.to_owned())
        });
        Ok(Self { secrets_key: sealer.text()?.expose().to_owned(), authority })
    }

    pub fn authority(&self) -> Result<Option<Authority>, Error> {
        let pem = self.authority.clone();
        pem.map(|(certificate, key)| Authority::from_pem(certificate, key)).transpose()
    }
}

/// The keys as a backup has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedKeys {
    salt: String,
    iterations: u32,
    sealed: String,
}

impl SealedKeys {
    /// Takes a while, on purpose: call it where blocking is allowed.
    pub fn seal(keys: &ClusterKeys, passphrase: &Secret) -> Result<Self, Error> {
        let salt: [u8; 16] = rand::rng().random();
        let text = serde_json::to_string(keys).map_err(|error| Error::engine("a backup", error))?;
        let sealer = sealer(passphrase, &salt, ITERATIONS)?;
        let sealed = sealer.seal(SUBJECT, &Secret::new(text));
        let (salt, sealed) = (hex::encode(salt), hex::encode(sealed));
        Ok(Self { salt, iterations: ITERATIONS, sealed })
    }

    pub fn open(&self, passphrase: &Secret) -> Result<ClusterKeys, Error> {
        let damaged = || Error::Found("the backup's keys are damaged; use another one".to_owned());
        let (salt, sealed) = (hex::decode(&self.salt), hex::decode(&self.sealed));
        let (Ok(salt), Ok(sealed)) = (salt, sealed) else { return Err(damaged()) };
        let sealer = sealer(passphrase, &salt, self.iterations)?;
        let text = sealer
            .unseal(SUBJECT, &sealed)
            .map_err(|_| Error::Usage("the backup was made with another passphrase".to_owned()))?;
        serde_json::from_str(text.expose()).map_err(|_| damaged())
    }
}

fn sealer(passphrase: &Secret, salt: &[u8], iterations: u32) -> Result<Sealer, Error> {
    let iterations = NonZeroU32::new(iterations.min(ITERATIONS_MAX)).unwrap_or(NonZeroU32::MIN);
    let mut key = [0; 32];
    let secret = passphrase.expose().as_bytes();
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, secret, &mut key);
    Sealer::of_text(Path::new("the passphrase"), &hex::encode(key))
}

/// Refuses a passphrase that can be guessed.
pub fn check(passphrase: &Secret) -> Result<(), Error> {
    match passphrase.expose().chars().count() {
        PASSPHRASE_CHARS_MIN.. => Ok(()),
        _ => Err(Error::Usage(format!(
            "a backup has the keys to everything: give it a passphrase of {PASSPHRASE_CHARS_MIN} characters or more"
        ))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn keys_open_with_their_passphrase_only() {
        let keys = ClusterKeys { secrets_key: "5e".repeat(32), authority: None };
        let right = Secret::new("correct horse battery");
        let sealed = SealedKeys::seal(&keys, &right).unwrap();
        let text = serde_json::to_string(&sealed).unwrap();
        assert!(!text.contains("5e5e5e"));
        assert_eq!(sealed.open(&right).unwrap().secrets_key, keys.secrets_key);
        let wrong = sealed.open(&Secret::new("incorrect horse")).err().unwrap();
        assert!(matches!(wrong, Error::Usage(_)), "{wrong}");
        assert!(check(&right).is_ok() && check(&Secret::new("short")).is_err());
    }
}
