//! Encrypts secrets with a passphrase before they leave the cluster in a backup or an export of users. The key
//! derivation is deliberately slow, so encrypt and decrypt only where blocking is allowed.

use std::num::NonZeroU32;
use std::path::Path;

use rand::RngExt;
use ring::pbkdf2;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;

/// As OWASP recommends it for PBKDF2 with SHA-256.
const ITERATIONS: u32 = 600_000;

/// Far more than any release writes: a damaged number must not keep a command busy for hours.
const ITERATIONS_MAX: u32 = 100 * ITERATIONS;

const PASSPHRASE_CHARS_MIN: usize = 12;

/// An encrypted value, as it is stored in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encrypted {
    salt: String,
    iterations: u32,
    #[serde(rename = "sealed")]
    encrypted: String,
}

/// The reason why a value could not be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unopened {
    Damaged,
    /// The passphrase is wrong, or a digit of the file is corrupt. The two cases cannot be distinguished.
    OtherPassphrase,
}

impl Encrypted {
    /// Encrypts a value. It can be decrypted only with the same `subject`.
    pub fn new(subject: &str, value: &impl Serialize, passphrase: &Secret) -> Result<Self, Error> {
        let salt: [u8; 16] = rand::rng().random();
        let text = serde_json::to_string(value).map_err(|error| Error::engine("sealing", error))?;
        let encrypted =
            cipher(passphrase, &salt, ITERATIONS)?.encrypt_secret_key(subject, &Secret::new(text));
        let (salt, encrypted) = (hex::encode(salt), hex::encode(encrypted));
        Ok(Self { salt, iterations: ITERATIONS, encrypted })
    }

    pub fn open<T: DeserializeOwned>(
        &self,
        subject: &str,
        passphrase: &Secret,
    ) -> Result<T, Unopened> {
        let (salt, encrypted) = (hex::decode(&self.salt), hex::decode(&self.encrypted));
        let (Ok(salt), Ok(encrypted)) = (salt, encrypted) else { return Err(Unopened::Damaged) };
        let cipher = cipher(passphrase, &salt, self.iterations).map_err(|_| Unopened::Damaged)?;
        let text = cipher
            .decrypt_secret_key(subject, &encrypted)
            .map_err(|_| Unopened::OtherPassphrase)?;
        serde_json::from_str(text.expose()).map_err(|_| Unopened::Damaged)
    }
}

fn cipher(passphrase: &Secret, salt: &[u8], iterations: u32) -> Result<SecretCipher, Error> {
    let iterations = NonZeroU32::new(iterations.min(ITERATIONS_MAX)).unwrap_or(NonZeroU32::MIN);
    let mut key = [0; 32];
    let secret = passphrase.expose().as_bytes();
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, secret, &mut key);
    SecretCipher::of_text(Path::new("the passphrase"), &hex::encode(key))
}

/// Refuses a passphrase that can be guessed. `at_stake` describes the file's contents, for the error message.
pub fn check(passphrase: &Secret, at_stake: &str) -> Result<(), Error> {
    match passphrase.expose().chars().count() {
        PASSPHRASE_CHARS_MIN.. => Ok(()),
        _ => Err(Error::Usage(format!(
            "{at_stake}: use a passphrase of {PASSPHRASE_CHARS_MIN} characters or more"
        ))),
    }
}

/// Refuses a backup's passphrase that can be guessed.
pub fn check_for_backup(passphrase: &Secret) -> Result<(), Error> {
    check(passphrase, "a backup contains all keys of the cluster")
}
