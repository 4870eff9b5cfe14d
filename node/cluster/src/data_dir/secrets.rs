//! Generates secrets, and encrypts them at rest: secret access keys, encryption keys and tokens. SigV4 needs
//! the plain secret, so they are encrypted, not hashed. The key is a private file in the data directory, and
//! the encrypted secrets are in the replicated tables.

use std::fmt;
use std::path::{Path, PathBuf};

use rand::RngExt;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use vaultaire_proto::row::RingKey;
use vaultaire_proto::row::source_bucket::SourceBucket;

use crate::data_dir::files::{self, Readers};
use crate::error::Error;
use crate::idempotency;

const FILE: &str = "secrets.key";
const KEY_LEN: usize = 32;

/// First byte of every encrypted secret, so that a later scheme can be told apart.
const SCHEME_AES_256_GCM: u8 = 1;

/// Symbols of generated access keys: no two look alike.
const KEY_SYMBOLS: &[u8; 32] = b"ABCDEFGHJKLMNPQRSTUVWXYZ23456789";
const ACCESS_KEY_PREFIX: &str = "VT";
const ACCESS_KEY_LEN: usize = 20;

/// Symbols of generated secrets: none that a shell, a URL or a command line (a leading dash) treats
/// specially.
const SECRET_SYMBOLS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const SECRET_LEN: usize = 40;

/// A text that `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(hidden)")
    }
}

/// An access key with its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: Secret,
}

impl Credentials {
    /// A fresh pair: 90 and 200 bits from the operating system's generator.
    pub fn generate() -> Self {
        let bytes: [u8; 32] = rand::rng().random();
        Self { access_key: Self::access_key_from(&bytes), secret_key: generate_token() }
    }

    /// Derives an access key from random bytes, or from a digest, so that a retry gets the same.
    pub fn access_key_from(bytes: &[u8]) -> String {
        let length = ACCESS_KEY_LEN - ACCESS_KEY_PREFIX.len();
        let tail = to_symbols(KEY_SYMBOLS, bytes.iter().take(length));
        format!("{ACCESS_KEY_PREFIX}{tail}")
    }
}

/// One symbol per byte. The number of symbols divides 256, so that all are equally likely.
fn to_symbols<'bytes>(symbols: &[u8], bytes: impl Iterator<Item = &'bytes u8>) -> String {
    let pick = |byte: &u8| symbols.get(usize::from(*byte) % symbols.len()).copied();
    bytes.filter_map(pick).map(char::from).collect()
}

/// A fresh bearer token or secret key.
pub fn generate_token() -> Secret {
    let mut bytes = [0_u8; SECRET_LEN];
    rand::rng().fill(bytes.as_mut_slice());
    Secret::new(to_symbols(SECRET_SYMBOLS, bytes.iter()))
}

/// Encrypts and decrypts secrets with the key file of this data directory.
pub struct SecretCipher {
    path: PathBuf,
    key: LessSafeKey,
    nonce_key: hmac::Key,
    extracted: hkdf::Prk,
    bytes: [u8; KEY_LEN],
}

impl fmt::Debug for SecretCipher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Sealer({})", self.path.display())
    }
}

impl SecretCipher {
    /// Where the key file is unless the configuration names another place.
    pub fn path_in(data_dir: &Path) -> PathBuf {
        data_dir.join(FILE)
    }

    /// Reads the key file. It must exist, since no stored secret can be decrypted without it.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let text = files::read(path)?.ok_or_else(|| damaged(path, "missing"))?;
        Self::of_text(path, &String::from_utf8_lossy(&text))
    }

    /// A cipher with the content of a key file. Errors name `path`.
    pub fn of_text(path: &Path, text: &str) -> Result<Self, Error> {
        let mut bytes = [0; KEY_LEN];
        hex::decode_to_slice(text.trim(), &mut bytes)
            .map_err(|_| damaged(path, "not 64 hexadecimal digits"))?;
        Ok(Self::new(path.to_owned(), bytes))
    }

    /// Encrypts the messages of site replication, under a generated secret that both sites know.
    pub fn between_sites(secret: &Secret) -> Self {
        let salted = format!("site replication/{}", secret.expose());
        let digest = ring::digest::digest(&ring::digest::SHA256, salted.as_bytes());
        let key = digest.as_ref().try_into().expect("a SHA-256 digest has the key's length");
        Self::new(PathBuf::new(), key)
    }

    /// A cipher with a key of its own for one purpose, such as one backup.
    pub fn derive(&self, purpose: &str) -> Self {
        let mut bytes = [0; KEY_LEN];
        let info = [b"derived/", purpose.as_bytes()];
        let expanded = self.extracted.expand(&info, &AES_256_GCM);
        expanded.and_then(|key| key.fill(&mut bytes)).expect("the array has the key's length");
        Self::new(self.path.clone(), bytes)
    }

    /// A keyed hash: it shows whether two texts are equal, and nothing else to anyone without the key.
    pub fn fingerprint(&self, text: &str) -> String {
        hex::encode(hmac::sign(&self.derive("fingerprints").nonce_key, text.as_bytes()))
    }

    /// Reads the key file; the first start creates it.
    pub fn open_or_create(path: &Path) -> Result<Self, Error> {
        if !path.exists() {
            let bytes: [u8; KEY_LEN] = rand::rng().random();
            let text = format!("{}\n", hex::encode(bytes));
            files::write(path, text.as_bytes(), Readers::Owner)?;
        }
        Self::open(path)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the key file still has this key.
    pub fn matches_file(&self) -> bool {
        Self::open(&self.path).is_ok_and(|stored| stored.bytes == self.bytes)
    }

    /// The content of the key file, for a node that joins the cluster and for exports.
    pub fn text(&self) -> Secret {
        Secret::new(format!("{}\n", hex::encode(self.bytes)))
    }

    /// Stores the key of the cluster that this node joins.
    pub fn save(path: &Path, key: &Secret) -> Result<(), Error> {
        files::write(path, key.expose().as_bytes(), Readers::Owner)?;
        Self::open(path).map(|_| ())
    }

    fn new(path: PathBuf, bytes: [u8; KEY_LEN]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, &bytes).expect("the array has the key's length");
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, b"vaultaire").extract(&bytes);
        let nonce_key =
            extracted.expand(&[b"nonces"], hmac::HMAC_SHA256).expect("one block is not too long");
        Self { path, key: LessSafeKey::new(key), nonce_key: nonce_key.into(), extracted, bytes }
    }

    /// A retry of an admin call must encrypt a secret to the same bytes, or its command would count as a
    /// new one. Its nonce is therefore a keyed hash of the message, and repeats only with that message.
    fn nonce(&self, subject: &str, plain: &[u8]) -> [u8; NONCE_LEN] {
        // A key encrypts far fewer than 2^32 secrets, so 96 bits do not collide in practice.
        let Some(call) = idempotency::call_id() else { return rand::rng().random() };

        let message =
            [&call.0[..], &subject.len().to_be_bytes(), subject.as_bytes(), plain].concat();
        let tag = hmac::sign(&self.nonce_key, &message);
        *tag.as_ref().first_chunk().expect("a tag is longer than a nonce")
    }

    /// Encrypts a secret for its access key: under another one it does not decrypt.
    pub fn encrypt_secret_key(&self, access_key: &str, secret: &Secret) -> Vec<u8> {
        self.encrypt(access_key, secret.expose().as_bytes())
    }

    /// Encrypts a key of the cluster's key ring, bound to its number.
    pub fn encrypt_ring_key(&self, number: u32, key: &[u8; KEY_LEN]) -> Vec<u8> {
        self.encrypt(&ring_subject(number), key)
    }

    /// Decrypts what `encrypt_ring_key` made for the same number with the same key file.
    pub fn decrypt_ring_key(&self, number: u32, encrypted: &[u8]) -> Option<[u8; KEY_LEN]> {
        self.decrypt(&ring_subject(number), encrypted)?.try_into().ok()
    }

    /// Fails unless this key file decrypts the cluster's key ring.
    pub fn ensure_opens(&self, ring: &[RingKey]) -> Result<(), Error> {
        let opens = |row: &RingKey| self.decrypt_ring_key(row.number, &row.encrypted_key).is_some();
        if ring.is_empty() || ring.iter().any(opens) {
            return Ok(());
        }
        Err(damaged(&self.path, "corrupt, or belongs to another cluster"))
    }

    /// Encrypts a named key, or the form in which its key manager wrapped it, bound to its number.
    pub fn encrypt_named_key(&self, number: u32, key: &[u8]) -> Vec<u8> {
        self.encrypt(&format!("named/{number}"), key)
    }

    pub fn decrypt_named_key(&self, number: u32, encrypted: &[u8]) -> Option<Vec<u8>> {
        self.decrypt(&format!("named/{number}"), encrypted)
    }

    /// Encrypts the token for the manager of a named key, for that key's number.
    pub fn encrypt_manager_token(&self, number: u32, token: &Secret) -> Vec<u8> {
        self.encrypt_secret_key(&format!("manager/{number}"), token)
    }

    pub fn decrypt_manager_token(&self, number: u32, encrypted: &[u8]) -> Option<Secret> {
        self.decrypt_secret_key(&format!("manager/{number}"), encrypted).ok()
    }

    /// Encrypts the token of a webhook for its name.
    pub fn encrypt_webhook_token(&self, webhook: &str, token: &Secret) -> Vec<u8> {
        self.encrypt(&webhook_subject(webhook), token.expose().as_bytes())
    }

    /// Decrypts what `encrypt_webhook_token` made for the same name with the same key file.
    pub fn decrypt_webhook_token(&self, webhook: &str, encrypted: &[u8]) -> Option<Secret> {
        let opened = self.decrypt(&webhook_subject(webhook), encrypted)?;
        String::from_utf8(opened).ok().map(Secret)
    }

    /// Encrypts the secret key for a remote, for its name.
    pub fn encrypt_remote_secret(&self, remote: &str, secret: &Secret) -> Vec<u8> {
        self.encrypt_secret_key(&remote_subject(remote), secret)
    }

    /// Decrypts what `encrypt_remote_secret` made for the same name with the same key file.
    pub fn decrypt_remote_secret(&self, remote: &str, encrypted: &[u8]) -> Result<Secret, Error> {
        self.decrypt_secret_key(&remote_subject(remote), encrypted)
    }

    /// Encrypts the secret of the access key for an adopted bucket's source bucket, bound to that access key.
    pub fn encrypt_source_secret(&self, access_key: &str, secret: &Secret) -> Vec<u8> {
        self.encrypt_secret_key(&format!("origin/{access_key}"), secret)
    }

    /// `None`: no access key is stored for the source bucket.
    pub fn decrypt_source_secret(
        &self,
        source_bucket: &SourceBucket,
    ) -> Result<Option<Secret>, Error> {
        let key = Some(&source_bucket.access_key).filter(|key| !key.is_empty());
        key.map(|key| {
            self.decrypt_secret_key(&format!("origin/{key}"), &source_bucket.encrypted_secret)
        })
        .transpose()
    }

    /// Encrypts a value that a browser stores and may send back to any node, bound to one purpose.
    pub fn encrypt_ticket(&self, purpose: &str, text: &str) -> Vec<u8> {
        self.encrypt(&format!("ticket/{purpose}"), text.as_bytes())
    }

    pub fn decrypt_ticket(&self, purpose: &str, encrypted: &[u8]) -> Option<String> {
        String::from_utf8(self.decrypt(&format!("ticket/{purpose}"), encrypted)?).ok()
    }

    /// Encrypts any bytes for a subject. Under another subject they do not decrypt.
    pub fn encrypt(&self, subject: &str, plain: &[u8]) -> Vec<u8> {
        self.encrypt_after(&[], subject, plain)
    }

    /// Returns `header` followed by the result of [`Self::encrypt`], without a second copy of a large text.
    pub fn encrypt_after(&self, header: &[u8], subject: &str, plain: &[u8]) -> Vec<u8> {
        let nonce = self.nonce(subject, plain);
        let mut encrypted = [header, &[SCHEME_AES_256_GCM], &nonce].concat();
        let start = encrypted.len();
        encrypted.reserve_exact(plain.len() + self.key.algorithm().tag_len());
        encrypted.extend_from_slice(plain);

        let tag = self
            .key
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(subject.as_bytes()),
                &mut encrypted[start..],
            )
            .expect("a secret is shorter than AES-GCM's limit of 64 GiB");
        encrypted.extend_from_slice(tag.as_ref());
        encrypted
    }

    /// Decrypts what `encrypt_secret_key` made for the same access key with the same key file.
    pub fn decrypt_secret_key(&self, access_key: &str, encrypted: &[u8]) -> Result<Secret, Error> {
        let opened = self.decrypt(access_key, encrypted);
        let text = opened.and_then(|bytes| String::from_utf8(bytes).ok());
        text.map(Secret).ok_or_else(|| Error::Undecryptable {
            subject: format!("access key {access_key}"),
            path: self.path.clone(),
        })
    }

    pub fn decrypt(&self, subject: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let rest = encrypted.strip_prefix(&[SCHEME_AES_256_GCM])?;
        let (nonce, body) = rest.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut bytes = body.to_vec();
        let opened = self.key.open_in_place(nonce, Aad::from(subject.as_bytes()), &mut bytes);
        Some(opened.ok()?.to_vec())
    }
}

/// No access key contains a slash, so this subject cannot collide with one.
fn ring_subject(number: u32) -> String {
    format!("ring/{number}")
}

fn webhook_subject(name: &str) -> String {
    format!("webhook/{name}")
}

fn remote_subject(name: &str) -> String {
    format!("remote/{name}")
}

fn damaged(path: &Path, problem: &str) -> Error {
    Error::Damaged {
        path: path.to_owned(),
        problem: problem.to_owned(),
        advice: "nothing can be decrypted without it: replace it with the saved recovery secret or \
            with the same file of another node, or move it away and run `vaultaire encryption \
            import FILE`. If no copy exists, run `vaultaire cluster restore --without-secret`",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn only_a_retry_of_a_call_encrypts_a_secret_to_the_same_bytes() {
        let cipher = SecretCipher::new(PathBuf::new(), [7; KEY_LEN]);
        let nonce = async |call: Option<u8>, plain: &str| {
            let call = call.map(|byte| vaultaire_proto::RequestId([byte; 16]));
            let encrypted = async { cipher.encrypt("webhook", plain.as_bytes()) };
            idempotency::scope(call, encrypted).await[..=NONCE_LEN].to_vec()
        };

        assert_eq!(nonce(Some(1), "token").await, nonce(Some(1), "token").await);
        assert_ne!(nonce(Some(1), "token").await, nonce(Some(1), "other").await);
        assert_ne!(nonce(Some(1), "token").await, nonce(Some(2), "token").await);
        assert_ne!(nonce(None, "token").await, nonce(None, "token").await);
    }

    #[test]
    fn a_secret_comes_back_under_its_own_access_key_only() {
        let folder = tempfile::tempdir().unwrap();
        let cipher = SecretCipher::open_or_create(&SecretCipher::path_in(folder.path())).unwrap();
        let secret = Secret::new("correct horse");
        let encrypted = cipher.encrypt_secret_key("VTA", &secret);
        assert!(!encrypted.windows(7).any(|window| window == b"correct"));
        assert_eq!(cipher.decrypt_secret_key("VTA", &encrypted).unwrap(), secret);
        assert!(cipher.decrypt_secret_key("VTB", &encrypted).is_err());
        assert_ne!(cipher.encrypt_secret_key("VTA", &secret), encrypted, "a nonce was used twice");
        let again = SecretCipher::open(&SecretCipher::path_in(folder.path())).unwrap();
        assert_eq!(again.decrypt_secret_key("VTA", &encrypted).unwrap(), secret);
        for cut in 0..encrypted.len() {
            assert!(cipher.decrypt_secret_key("VTA", &encrypted[..cut]).is_err(), "{cut}");
        }
    }

    #[test]
    fn another_directory_does_not_open_it() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let encrypted = SecretCipher::open_or_create(&SecretCipher::path_in(one.path()))
            .unwrap()
            .encrypt_secret_key("VTA", &Secret::new("x"));
        let other = SecretCipher::open_or_create(&SecretCipher::path_in(two.path())).unwrap();
        let error = other.decrypt_secret_key("VTA", &encrypted).unwrap_err().to_string();
        assert!(error.contains("VTA") && error.contains("restore the key file"), "{error}");
    }

    #[test]
    fn the_key_file_is_private_and_never_made_twice() {
        let folder = tempfile::tempdir().unwrap();
        assert!(SecretCipher::open(&SecretCipher::path_in(folder.path())).is_err());
        SecretCipher::open_or_create(&SecretCipher::path_in(folder.path())).unwrap();
        let path = folder.path().join(FILE);
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let before = std::fs::read(&path).unwrap();
        SecretCipher::open_or_create(&SecretCipher::path_in(folder.path())).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), before);
        std::fs::write(&path, "short").unwrap();
        assert!(SecretCipher::open_or_create(&SecretCipher::path_in(folder.path())).is_err());
    }

    #[test]
    fn generated_credentials_look_like_the_ones_of_s3_differ_and_need_no_quotes() {
        let (one, two) = (Credentials::generate(), Credentials::generate());
        for text in [&one.access_key, one.secret_key.expose()] {
            assert!(text.bytes().all(|symbol| symbol.is_ascii_alphanumeric()), "{text}");
        }
        assert_eq!((one.access_key.len(), one.secret_key.expose().len()), (20, 40));
        assert_ne!(one, two);
        assert!(!format!("{one:?}").contains(one.secret_key.expose()));
    }
}
