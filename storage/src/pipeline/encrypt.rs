//! Encrypts blobs in frames, so that a range read decrypts only the frames that it touches.
//!
//! An encrypted blob is a header, then frames of [`FRAME_BYTES`] plain bytes, each under AES-256-GCM
//! with its tag. The last frame may be shorter, and is marked as the last. The number of a frame is its
//! nonce, so no two blobs may share a key: each key is derived from a master key and from random bytes in
//! the header. The master key is from the cluster's key ring or from the client (SSE-C), and is enough to
//! read a blob without its catalog row.
//!
//! | Bytes of the header | |
//! |---|---|
//! | 0 to 7 | `VTSEALED` |
//! | 8 | the format, 1 |
//! | 12 to 15 | the master key's number in the key ring, big-endian; 0 for a client's key |
//! | 16 to 47 | the random bytes |
//! | 48 to 63 | a digest that only the right master key gives |

use std::fmt;
use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};
use futures::StreamExt;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Salt};
use ring::rand::{SecureRandom, SystemRandom};

use super::checksum::{Algorithms, Digests};
use super::hash::SumsSlot;
use super::verify::Damage;
use crate::backend::ByteStream;

/// The plain bytes of every frame but the last. A small range decrypts a whole frame, and each
/// frame costs a tag.
pub const FRAME_BYTES: u64 = 16 * 1024;
pub const HEADER_BYTES: u64 = 64;

const TAG_BYTES: u64 = 16;
const MAGIC: &[u8; 8] = b"VTSEALED";
const FORMAT: u8 = 1;
const KEY_LEN: usize = 32;
const PROOF_LEN: usize = 16;

/// The purpose of a derived key, so that other uses of a master key get others.
const PURPOSE: &[u8] = b"vaultaire blob";

/// A key from the cluster's key ring, or one that a client supplies (SSE-C). `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct MasterKey {
    /// The number in the key ring. 0: a client supplies the key.
    pub number: u32,
    bytes: [u8; KEY_LEN],
}

impl MasterKey {
    pub fn new(number: u32, bytes: [u8; KEY_LEN]) -> Self {
        Self { number, bytes }
    }

    pub fn expose(&self) -> &[u8; KEY_LEN] {
        &self.bytes
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "MasterKey({})", self.number)
    }
}

/// The bytes are not what was encrypted with this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its bytes do not decrypt")]
pub struct Unauthentic;

impl From<Unauthentic> for Damage {
    fn from(_: Unauthentic) -> Self {
        Self("its bytes do not decrypt")
    }
}

/// Random bytes for a new blob or key, from the operating system.
pub fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random bytes");
    bytes
}

/// The key of one blob.
struct BlobCipher {
    key: LessSafeKey,
    proof: [u8; PROOF_LEN],
}

/// The derived bytes: the blob's key, then the digest that identifies the right master key.
struct Derived;

impl KeyType for Derived {
    fn len(&self) -> usize {
        KEY_LEN + PROOF_LEN
    }
}

impl BlobCipher {
    fn new(master: &MasterKey, salt: &[u8; 32]) -> Self {
        let mut derived = [0; KEY_LEN + PROOF_LEN];
        Salt::new(HKDF_SHA256, salt)
            .extract(&master.bytes)
            .expand(&[PURPOSE], Derived)
            .and_then(|derivation| derivation.fill(&mut derived))
            .expect("HKDF gives 48 bytes");
        let (key, rest) = derived.split_at(KEY_LEN);
        let mut proof = [0; PROOF_LEN];
        proof.copy_from_slice(rest);
        let key = UnboundKey::new(&AES_256_GCM, key).expect("the slice has the key's length");
        Self { key: LessSafeKey::new(key), proof }
    }

    fn encrypt(&self, nonce: Nonce, text: &[u8]) -> Vec<u8> {
        let mut encrypted = text.to_vec();
        self.key
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut encrypted)
            .expect("a short text can be encrypted");
        encrypted
    }

    fn open(&self, nonce: Nonce, encrypted: &[u8]) -> Result<Vec<u8>, Unauthentic> {
        let mut buffer = encrypted.to_vec();
        let text = self.key.open_in_place(nonce, Aad::empty(), &mut buffer);
        Ok(text.map_err(|_| Unauthentic)?.to_vec())
    }
}

fn nonce(frame: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[3] = u8::from(is_last);
    nonce[4..].copy_from_slice(&frame.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// The nonce of a text beside the blob. Those of frames begin with a zero.
fn text_nonce() -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[0] = 1;
    Nonce::assume_unique_for_key(nonce)
}

/// Encrypts the one text that is stored beside a blob.
pub fn encrypt_text(master: &MasterKey, salt: &[u8; 32], text: &[u8]) -> Vec<u8> {
    BlobCipher::new(master, salt).encrypt(text_nonce(), text)
}

pub fn open_text(
    master: &MasterKey,
    salt: &[u8; 32],
    encrypted: &[u8],
) -> Result<Vec<u8>, Unauthentic> {
    BlobCipher::new(master, salt).open(text_nonce(), encrypted)
}

/// Encrypts a name under a random nonce, which precedes it. A copied object shares the key of its
/// source and has another name, so a fixed nonce would be used twice.
pub fn encrypt_name(master: &MasterKey, salt: &[u8; 32], name: &[u8]) -> Vec<u8> {
    // The first byte separates these nonces from those of frames and of the text.
    let mut nonce = [2; NONCE_LEN];
    nonce[1..].copy_from_slice(&random()[1..NONCE_LEN]);

    let encrypted =
        BlobCipher::new(master, salt).encrypt(Nonce::assume_unique_for_key(nonce), name);
    [&nonce[..], &encrypted].concat()
}

pub fn open_name(
    master: &MasterKey,
    salt: &[u8; 32],
    encrypted: &[u8],
) -> Result<Vec<u8>, Unauthentic> {
    let (nonce, encrypted) = encrypted.split_first_chunk().ok_or(Unauthentic)?;
    BlobCipher::new(master, salt).open(Nonce::assume_unique_for_key(*nonce), encrypted)
}

/// An empty blob has one empty frame, which says that it is the last.
fn frames(plain_bytes: u64) -> u64 {
    plain_bytes.div_ceil(FRAME_BYTES).max(1)
}

/// The size of a blob once it is encrypted.
pub fn encrypted_size(plain_bytes: u64) -> u64 {
    HEADER_BYTES + plain_bytes + frames(plain_bytes) * TAG_BYTES
}

/// The size of the plain bytes in an encrypted blob. `None`: no blob has this size.
pub fn plain_size(encrypted_bytes: u64) -> Option<u64> {
    let body = encrypted_bytes.checked_sub(HEADER_BYTES)?;
    let plain = body.checked_sub(body.div_ceil(FRAME_BYTES + TAG_BYTES) * TAG_BYTES)?;
    (encrypted_size(plain) == encrypted_bytes).then_some(plain)
}

/// Encrypts the plain bytes of one blob as they come.
struct FrameEncryptor {
    cipher: BlobCipher,
    frame: u64,
    /// Plain bytes of the frame that is not complete, or that may be the last.
    pending: Vec<u8>,
}

impl FrameEncryptor {
    /// Also returns the header, which comes first.
    fn new(master: &MasterKey, salt: &[u8; 32]) -> (Self, Vec<u8>) {
        let cipher = BlobCipher::new(master, salt);
        let mut header = Vec::with_capacity(HEADER_BYTES as usize);
        header.extend_from_slice(MAGIC);
        header.extend_from_slice(&[FORMAT, 0, 0, 0]);
        header.extend_from_slice(&master.number.to_be_bytes());
        header.extend_from_slice(salt);
        header.extend_from_slice(&cipher.proof);
        (Self { cipher, frame: 0, pending: Vec::new() }, header)
    }

    /// Appends the frames that are complete to `encrypted`.
    fn push(&mut self, mut plain: &[u8], encrypted: &mut Vec<u8>) {
        let frame_bytes = FRAME_BYTES as usize;
        encrypted
            .reserve(self.pending.len() + plain.len() + plain.len() / 512 + TAG_BYTES as usize);
        while self.pending.len() + plain.len() > frame_bytes {
            let (now, later) = plain.split_at(frame_bytes - self.pending.len());
            self.seal_pending(now, false, encrypted);
            plain = later;
        }
        self.pending.extend_from_slice(plain);
    }

    fn finish(mut self, encrypted: &mut Vec<u8>) {
        self.seal_pending(&[], true, encrypted);
    }

    /// Encrypts what is pending and `rest` as one frame.
    fn seal_pending(&mut self, rest: &[u8], is_last: bool, encrypted: &mut Vec<u8>) {
        let start = encrypted.len();
        encrypted.append(&mut self.pending);
        encrypted.extend_from_slice(rest);
        let (nonce, frame) = (nonce(self.frame, is_last), &mut encrypted[start..]);
        let tag = self
            .cipher
            .key
            .seal_in_place_separate_tag(nonce, Aad::empty(), frame)
            .expect("a frame is shorter than AES-GCM's limit");
        encrypted.extend_from_slice(tag.as_ref());
        self.frame += 1;
    }
}

struct EncryptedStream {
    body: ByteStream,
    /// `None` once the last frame was encrypted.
    encryptor: Option<FrameEncryptor>,
    /// The header, until the first frame goes out.
    header: Vec<u8>,
    digests: Digests,
    slot: SumsSlot,
}

/// Encrypts a body. The slot has the size and CRC-64/NVME of what is stored once the stream ended.
pub fn encrypted(body: ByteStream, master: &MasterKey, salt: &[u8; 32]) -> (ByteStream, SumsSlot) {
    let (encryptor, header) = FrameEncryptor::new(master, salt);
    let slot = SumsSlot::default();
    let digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
    let stream =
        EncryptedStream { body, encryptor: Some(encryptor), header, digests, slot: slot.clone() };
    let stream = futures::stream::try_unfold(stream, |mut stream| async move {
        let Some(mut encryptor) = stream.encryptor.take() else { return Ok(None) };
        let mut out = std::mem::take(&mut stream.header);
        loop {
            match stream.body.next().await.transpose()? {
                Some(plain) => encryptor.push(&plain, &mut out),
                None => {
                    encryptor.finish(&mut out);
                    stream.digests.update(&out);
                    stream.slot.set(stream.digests.clone().finish());
                    return Ok(Some((Bytes::from(out), stream)));
                }
            }
            if out.len() > HEADER_BYTES as usize {
                stream.digests.update(&out);
                stream.encryptor = Some(encryptor);
                return Ok(Some((Bytes::from(out), stream)));
            }
        }
    });
    (Box::pin(stream), slot)
}

/// Decrypts a whole blob without its catalog row.
pub fn opened(
    stored: ByteStream,
    master: &MasterKey,
    header: &Header,
    plain_bytes: u64,
    subject: String,
) -> ByteStream {
    let mut opener = Opener::new(master, &header.salt, plain_bytes, &(0..plain_bytes));
    Box::pin(stored.map(move |chunk| {
        let pieces = opener.push(chunk?).map_err(|error| Damage::from(error).of(&subject))?;
        Ok(pieces.concat().into())
    }))
}

/// Decrypts a range of a blob from the stored bytes of [`stored_range`].
pub struct Opener {
    key: LessSafeKey,
    frame: u64,
    frames: u64,
    /// The plain bytes of the whole blob.
    plain_bytes: u64,
    /// What is left to skip of the header, then of the plain bytes before the range.
    header_left: usize,
    skip: usize,
    /// What is left of the range.
    left: u64,
    pending: Vec<u8>,
}

impl fmt::Debug for Opener {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Opener(frame {} of {})", self.frame, self.frames)
    }
}

/// The stored bytes that hold `range` of the plain ones. For all of them it is the whole blob, so
/// that its checksum can be verified.
pub fn stored_range(plain_bytes: u64, range: &Range<u64>) -> Range<u64> {
    if *range == (0..plain_bytes) {
        return 0..encrypted_size(plain_bytes);
    }
    let stored = |frame: u64| HEADER_BYTES + frame * (FRAME_BYTES + TAG_BYTES);
    let end = stored(range.end.div_ceil(FRAME_BYTES)).min(encrypted_size(plain_bytes));
    stored(range.start / FRAME_BYTES).min(end)..end
}

impl Opener {
    /// `range` is of the plain bytes, of which the blob has `plain_bytes`.
    pub fn new(master: &MasterKey, salt: &[u8; 32], plain_bytes: u64, range: &Range<u64>) -> Self {
        let whole = *range == (0..plain_bytes);
        let first = if whole { 0 } else { range.start / FRAME_BYTES };
        Self {
            key: BlobCipher::new(master, salt).key,
            frame: first,
            frames: frames(plain_bytes),
            plain_bytes,
            header_left: if whole { HEADER_BYTES as usize } else { 0 },
            skip: (range.start - first * FRAME_BYTES) as usize,
            left: range.end - range.start,
            pending: Vec::new(),
        }
    }

    /// The plain bytes of the frames that are complete now, in two pieces: joining them would copy all
    /// of them. No byte is returned that was not authenticated.
    pub fn push(&mut self, mut stored: Bytes) -> Result<[Bytes; 2], Unauthentic> {
        let skipped = self.header_left.min(stored.len());
        self.header_left -= skipped;
        stored.advance(skipped);
        let mut first = Bytes::new();
        if self.frame == self.frames {
            return Ok([first, Bytes::new()]);
        }
        if !self.pending.is_empty() {
            let missing = self.frame_bytes() - self.pending.len();
            self.pending.extend_from_slice(&stored.split_to(missing.min(stored.len())));
            if self.pending.len() < self.frame_bytes() {
                return Ok([Bytes::new(), Bytes::new()]);
            }
            let frame = BytesMut::from(Bytes::from(std::mem::take(&mut self.pending)));
            first = self.open_frames(frame)?;
        }
        self.pending = stored.split_off(self.whole_frames(stored.len())).to_vec();
        // This copies only if the buffer is shared.
        let rest = self.open_frames(BytesMut::from(stored))?;
        Ok([first, rest])
    }

    /// How many of these stored bytes form whole frames.
    fn whole_frames(&self, stored_bytes: usize) -> usize {
        let full = (FRAME_BYTES + TAG_BYTES) as usize;
        let left = (self.frames - self.frame) as usize;
        let whole = (stored_bytes / full).min(left);
        // The last frame may be shorter.
        let last = self.plain_bytes - (self.frames - 1) * FRAME_BYTES + TAG_BYTES;
        let until_last = left.saturating_sub(1) * full;
        match left > 0 && stored_bytes >= until_last + last as usize {
            true => until_last + last as usize,
            false => whole * full,
        }
    }

    /// Decrypts whole frames in place, and moves them together over the tags between them.
    fn open_frames(&mut self, mut buffer: BytesMut) -> Result<Bytes, Unauthentic> {
        let (mut read, mut written) = (0, 0);
        while read < buffer.len() {
            let length = self.frame_bytes();
            let nonce = nonce(self.frame, self.frame + 1 == self.frames);
            let frame = buffer.get_mut(written..read + length).ok_or(Unauthentic)?;
            let opened = self.key.open_within(nonce, Aad::empty(), frame, read - written..);
            written += opened.map_err(|_| Unauthentic)?.len();
            read += length;
            self.frame += 1;
        }
        buffer.truncate(written);
        let mut plain = buffer.freeze();
        let skipped = self.skip.min(plain.len());
        self.skip -= skipped;
        plain.advance(skipped);
        plain.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= plain.len() as u64;
        Ok(plain)
    }

    /// Whether the whole range was returned.
    pub fn is_complete(&self) -> bool {
        self.left == 0
    }

    /// The stored size of the next frame.
    fn frame_bytes(&self) -> usize {
        let before = self.frame * FRAME_BYTES;
        ((self.plain_bytes - before).min(FRAME_BYTES) + TAG_BYTES) as usize
    }
}

/// The header of an encrypted blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The master key's number in the key ring. 0: a client supplies the key.
    pub ring_key: u32,
    pub salt: [u8; 32],
    proof: [u8; PROOF_LEN],
}

impl Header {
    /// Reads the first bytes of a blob. `None`: it is not encrypted, or in a newer format.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (magic, rest) = bytes.split_first_chunk::<8>()?;
        let (format, rest) = rest.split_first_chunk::<4>()?;
        let (ring_key, rest) = rest.split_first_chunk::<4>()?;
        let (salt, rest) = rest.split_first_chunk::<32>()?;
        let proof = rest.first_chunk::<PROOF_LEN>()?;
        let is_known = magic == MAGIC && *format == [FORMAT, 0, 0, 0];
        let ring_key = u32::from_be_bytes(*ring_key);
        is_known.then_some(Self { ring_key, salt: *salt, proof: *proof })
    }

    /// Whether this key encrypted the blob.
    pub fn is_of(&self, master: &MasterKey) -> bool {
        BlobCipher::new(master, &self.salt).proof == self.proof
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::backend::collect;
    use crate::pipeline::checksum::sums;

    const SALT: [u8; 32] = [7; 32];

    fn master() -> MasterKey {
        MasterKey::new(3, [9; 32])
    }

    fn content(size: usize) -> Bytes {
        (0..size).map(|place| (place % 251) as u8).collect()
    }

    async fn encrypt(plain: &Bytes, chunk: usize) -> Bytes {
        let chunks: Vec<_> =
            plain.chunks(chunk).map(|one| Ok(Bytes::copy_from_slice(one))).collect();
        let (stream, slot) = encrypted(Box::pin(futures::stream::iter(chunks)), &master(), &SALT);
        let stored = collect(stream).await.unwrap();
        let expected = sums(&stored);
        let found = slot.get().unwrap();
        assert_eq!((found.size_bytes, found.crc64nvme), (expected.size_bytes, expected.crc64nvme));
        stored
    }

    fn open(stored: &[u8], plain_bytes: u64, range: &Range<u64>, chunk: usize) -> Option<Vec<u8>> {
        let mut opener = Opener::new(&master(), &SALT, plain_bytes, range);
        let Range { start, end } = stored_range(plain_bytes, range);
        let mut plain = Vec::new();
        for piece in stored.get(start as usize..end as usize)?.chunks(chunk) {
            let pieces = opener.push(Bytes::copy_from_slice(piece)).ok()?;
            pieces.iter().for_each(|piece| plain.extend_from_slice(piece));
        }
        opener.is_complete().then_some(plain)
    }

    #[tokio::test]
    async fn sizes_at_the_edges_of_frames_come_back() {
        let frame = FRAME_BYTES as usize;
        for size in [0, 1, frame - 1, frame, frame + 1, 2 * frame, 5 * frame + 17] {
            let plain = content(size);
            for chunk in [1000, frame, 3 * frame] {
                let stored = encrypt(&plain, chunk).await;
                let plain_bytes = size as u64;
                assert_eq!(stored.len() as u64, encrypted_size(plain_bytes));
                assert_eq!(plain_size(stored.len() as u64), Some(plain_bytes));
                let opened = open(&stored, plain_bytes, &(0..plain_bytes), chunk);
                assert_eq!(opened.as_deref(), Some(&plain[..]), "{size} bytes by {chunk}");
            }
        }
    }

    proptest! {
        #[test]
        fn a_range_is_that_range(size in 1_u64..70_000, ends: (u64, u64), chunk in 1_usize..40_000) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let plain = content(size as usize);
            let stored = runtime.block_on(encrypt(&plain, 30_000));
            let (one, two) = (ends.0 % (size + 1), ends.1 % (size + 1));
            let range = one.min(two)..one.max(two).max(one.min(two) + 1).min(size);
            prop_assume!(!range.is_empty());
            let opened = open(&stored, size, &range, chunk);
            let expected = &plain[range.start as usize..range.end as usize];
            prop_assert_eq!(opened.as_deref(), Some(expected));
            let read = stored_range(size, &range);
            let most = range.end - range.start + 2 * (FRAME_BYTES + TAG_BYTES) + HEADER_BYTES;
            prop_assert!(read.end - read.start <= most + size / 512, "it reads {read:?}");
        }
    }

    #[tokio::test]
    async fn no_changed_cut_or_reordered_byte_is_returned() {
        let frame = (FRAME_BYTES + TAG_BYTES) as usize;
        let plain = content(3 * FRAME_BYTES as usize);
        let size = plain.len() as u64;
        let stored = encrypt(&plain, 5000).await;
        let whole = |stored: &[u8], size: u64| open(stored, size, &(0..size), 9000);
        assert!(whole(&stored, size).is_some());
        let header = HEADER_BYTES as usize;
        for place in [header, header + frame - 1, header + frame, stored.len() - 1] {
            let mut changed = stored.to_vec();
            changed[place] ^= 1;
            assert_eq!(whole(&changed, size), None, "byte {place}");
        }
        // Without its last frame it is whole frames, but none of them says that it is the last.
        let cut = &stored[..stored.len() - frame];
        assert_eq!(whole(cut, size - FRAME_BYTES), None);
        let mut swapped = stored.to_vec();
        let (one, two) = swapped[header..].split_at_mut(frame);
        one.swap_with_slice(&mut two[..frame]);
        assert_eq!(whole(&swapped, size), None);
    }

    #[tokio::test]
    async fn a_blob_tells_which_key_opens_it() {
        let stored = encrypt(&content(10), 10).await;
        let header = Header::read(&stored).unwrap();
        assert_eq!((header.ring_key, header.salt), (3, SALT));
        assert!(header.is_of(&master()));
        assert!(!header.is_of(&MasterKey::new(3, [8; 32])));
        assert_eq!(Header::read(&content(100)), None);
        assert_eq!(Header::read(&stored[..20]), None);
        for size in [0, HEADER_BYTES, HEADER_BYTES + TAG_BYTES - 1] {
            assert_eq!(plain_size(size), None, "{size}");
        }
    }
}
