//! The cluster's keys, as a metadata backup stores them. They are encrypted with the recovery secret, which is the
//! content of `secrets.key`, and also with the passphrase if there is one.

use std::path::Path;

use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_runtime::passphrase::{Encrypted, Unopened};

/// The purpose to which the encryption of the keys is bound.
const SUBJECT: &str = "backup";

/// The keys that a restored cluster needs in addition to its catalog.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// The content of `secrets.key`.
    pub secrets_key: String,
    /// The certificate and key of the cluster's CA. `None` if the cluster has only ever had one node.
    authority: Option<(String, String)>,
}

impl ClusterKeys {
    pub fn of(cipher: &SecretCipher, authority: Option<&Authority>) -> Self {
        let authority = authority.map(|authority| {
            let (certificate, key) = authority.pem();
            (certificate.to_owned(), key.to_owned())
        });
        Self { secrets_key: cipher.text().expose().to_owned(), authority }
    }

    pub fn cipher(&self) -> Result<SecretCipher, Error> {
        SecretCipher::of_text(Path::new("the key in the backup"), &self.secrets_key)
    }

    pub fn encrypt_with_secret(&self, cipher: &SecretCipher) -> Result<String, Error> {
        let plain = serde_json::to_vec(self).map_err(|error| Error::engine("a backup", error))?;
        Ok(hex::encode(cipher.encrypt(SUBJECT, &plain)))
    }

    pub fn open_with_secret(encrypted: &str, secret: &Secret) -> Option<Self> {
        let cipher = SecretCipher::of_text(Path::new(""), secret.expose()).ok()?;
        serde_json::from_slice(&cipher.decrypt(SUBJECT, &hex::decode(encrypted).ok()?)?).ok()
    }

    pub fn authority(&self) -> Result<Option<Authority>, Error> {
        let pem = self.authority.clone();
        pem.map(|(certificate, key)| Authority::from_pem(certificate, key)).transpose()
    }
}

/// The encrypted form of the keys in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncryptedKeys(Encrypted);

impl EncryptedKeys {
    /// Deliberately slow, so call it where blocking is allowed.
    pub fn encrypt(keys: &ClusterKeys, passphrase: &Secret) -> Result<Self, Error> {
        Encrypted::new(SUBJECT, keys, passphrase).map(Self)
    }

    pub fn open(&self, passphrase: &Secret) -> Result<ClusterKeys, Error> {
        self.0.open(SUBJECT, passphrase).map_err(|unopened| match unopened {
            Unopened::Damaged => {
                Error::Problem("the backup's keys are corrupt; use another backup".to_owned())
            }
            Unopened::OtherPassphrase => {
                Error::Usage("the backup was made with another passphrase".to_owned())
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_runtime::passphrase::check_for_backup;

    use super::*;

    #[test]
    fn keys_open_with_their_passphrase_only() {
        let keys = ClusterKeys { secrets_key: "5e".repeat(32), authority: None };
        let right = Secret::new("correct horse battery");
        let encrypted = EncryptedKeys::encrypt(&keys, &right).unwrap();
        let text = serde_json::to_string(&encrypted).unwrap();
        assert!(!text.contains("5e5e5e"));
        assert_eq!(encrypted.open(&right).unwrap().secrets_key, keys.secrets_key);
        let wrong = encrypted.open(&Secret::new("incorrect horse")).err().unwrap();
        assert!(matches!(wrong, Error::Usage(_)), "{wrong}");
        assert!(
            check_for_backup(&right).is_ok() && check_for_backup(&Secret::new("short")).is_err()
        );
    }
}
