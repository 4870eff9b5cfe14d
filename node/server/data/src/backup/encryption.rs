//! Encrypts and decrypts the body of a full backup. The body is a sequence of frames, each a length and a ciphertext,
//! under a key specific to the file. Each frame is bound to its sequence number, and the snapshots inside mark their
//! own end.

use std::io::{self, BufRead, Cursor, Read};

use bytes::Bytes;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::tables::stream::CHUNK_BYTES_MAX;

/// A chunk of a snapshot, and room for its header, a nonce and a tag.
const FRAME_BYTES_MAX: usize = CHUNK_BYTES_MAX + 1024;

#[derive(Debug)]
pub struct FrameCipher {
    key: SecretCipher,
    frames: u64,
}

impl FrameCipher {
    pub fn new(cipher: &SecretCipher, backup_id: &str) -> Self {
        Self { key: cipher.derive(backup_id), frames: 0 }
    }

    pub fn encrypt(&mut self, chunk: &[u8]) -> Bytes {
        let subject = self.next_subject();
        framed(&self.key.encrypt(&subject, chunk)).into()
    }

    fn next_subject(&mut self) -> String {
        self.frames += 1;
        format!("backup/{}", self.frames)
    }
}

/// Prefixes the bytes with their length.
pub fn framed(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), bytes].concat()
}

/// Reads the body of a backup, and decrypts it if there is a cipher.
#[derive(Debug)]
pub struct BodyReader<R> {
    file: R,
    pub cipher: Option<FrameCipher>,
    plain: Cursor<Vec<u8>>,
}

impl<R> BodyReader<R> {
    pub fn new(file: R) -> Self {
        Self { file, cipher: None, plain: Cursor::default() }
    }
}

impl<R: BufRead> Read for BodyReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(cipher) = &mut self.cipher else { return self.file.read(buffer) };

        if self.plain.fill_buf()?.is_empty() && !self.file.fill_buf()?.is_empty() {
            let mut length = [0; 4];
            self.file.read_exact(&mut length)?;

            // A corrupt length fails the decryption.
            let mut frame = vec![0; FRAME_BYTES_MAX.min(u32::from_be_bytes(length) as usize)];
            self.file.read_exact(&mut frame)?;

            let subject = cipher.next_subject();
            let plain = cipher.key.decrypt(&subject, &frame);
            self.plain =
                Cursor::new(plain.ok_or_else(|| io::Error::other("a frame cannot be decrypted"))?);
        }
        self.plain.read(buffer)
    }
}
