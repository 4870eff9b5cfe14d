//! The encryption of the bodies that contain secrets. The key derives from the caller's secret key.
//!
//! A body is a salt, the number of a cipher suite, a nonce, and fragments of up to 16 KiB with their tags. The nonce of
//! a fragment ends with its number. Its associated data marks the last fragment, and has the tag of the empty
//! fragment 0.

use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2;

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
const KEY_BYTES: usize = 32;
const FRAGMENT_BYTES: usize = 16 * 1024;
const LAST_FRAGMENT: u8 = 0x80;

const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;

const ARGON2_MEMORY_KIB: u32 = 64 * 1024;
const ARGON2_LANES: u32 = 4;
const PBKDF2_ITERATIONS: u32 = 8192;

struct Stream {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
}

/// Every client can read the first suite.
pub fn encrypt(secret: &str, plain: &[u8]) -> Option<Vec<u8>> {
    let salt: [u8; SALT_BYTES] = rand::random();
    let stream = Stream { key: derive(secret, &salt, ARGON2_AES)?, nonce: rand::random() };
    let mut body = [&salt[..], &[ARGON2_AES], &stream.nonce].concat();

    let count = plain.len().div_ceil(FRAGMENT_BYTES).max(1);
    let mut fragments = plain.chunks(FRAGMENT_BYTES);
    for number in 1..=count {
        let mut fragment = fragments.next().unwrap_or_default().to_vec();
        let data = stream.associated_data(number == count)?;

        stream.key.seal_in_place_append_tag(stream.nonce_of(number)?, data, &mut fragment).ok()?;
        body.append(&mut fragment);
    }
    Some(body)
}

/// `None`: the body is malformed, or was encrypted with another secret.
pub fn decrypt(secret: &str, body: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = body.split_first_chunk::<SALT_BYTES>()?;
    let (suite, rest) = rest.split_first()?;
    let (nonce, rest) = rest.split_first_chunk::<NONCE_BYTES>()?;
    let stream = Stream { key: derive(secret, salt, *suite)?, nonce: *nonce };

    let fragments = rest.chunks(FRAGMENT_BYTES + aead::MAX_TAG_LEN);
    let count = fragments.len();
    let mut plain = Vec::new();
    for (fragment, number) in fragments.zip(1..) {
        let mut fragment = fragment.to_vec();
        let data = stream.associated_data(number == count)?;

        let opened = stream.key.open_in_place(stream.nonce_of(number)?, data, &mut fragment);
        plain.extend_from_slice(opened.ok()?);
    }
    (count > 0).then_some(plain)
}

fn derive(secret: &str, salt: &[u8], suite: u8) -> Option<LessSafeKey> {
    let mut key = [0; KEY_BYTES];
    match suite {
        ARGON2_AES | ARGON2_CHACHA => {
            let params = Params::new(ARGON2_MEMORY_KIB, 1, ARGON2_LANES, Some(KEY_BYTES)).ok()?;
            let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
            let memory = vec![Block::default(); argon2.params().block_count()];
            argon2
                .hash_password_into_with_memory(secret.as_bytes(), salt, &mut key, memory)
                .ok()?;
        }
        PBKDF2_AES => {
            let iterations = NonZeroU32::new(PBKDF2_ITERATIONS)?;
            pbkdf2::derive(
                pbkdf2::PBKDF2_HMAC_SHA256,
                iterations,
                salt,
                secret.as_bytes(),
                &mut key,
            );
        }
        _ => return None,
    }

    let cipher = if suite == ARGON2_CHACHA { &aead::CHACHA20_POLY1305 } else { &aead::AES_256_GCM };
    UnboundKey::new(cipher, &key).ok().map(LessSafeKey::new)
}

impl Stream {
    fn nonce_of(&self, fragment: usize) -> Option<Nonce> {
        let number = u32::try_from(fragment).ok()?.to_le_bytes();
        Nonce::try_assume_unique_for_key(&[&self.nonce[..], &number].concat()).ok()
    }

    fn associated_data(&self, is_last: bool) -> Option<Aad<Vec<u8>>> {
        let tag = self.key.seal_in_place_separate_tag(self.nonce_of(0)?, Aad::empty(), &mut []);
        let flag = if is_last { LAST_FRAGMENT } else { 0 };

        Some(Aad::from([&[flag], tag.ok()?.as_ref()].concat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_body_opens_and_only_with_its_secret() {
        let plain = vec![7; FRAGMENT_BYTES + 1];
        let body = encrypt("secret", &plain).unwrap();
        let without_last = &body[..body.len() - 1 - aead::MAX_TAG_LEN];

        assert_eq!(decrypt("secret", &body), Some(plain));
        assert_eq!(decrypt("secret", without_last), None);
        assert_eq!(decrypt("another", &body), None);
    }
}
