//! The file format of a full metadata backup: a header line of JSON, then a snapshot of each Raft group in the format
//! that nodes exchange. The control group comes last, so that it contains everything that the shards refer to. In
//! format 2, everything after the header is encrypted.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::stream::{self, ChunkReader};
use vaultaire_proto::{ClusterId, GroupId};

use crate::backup::encryption::{BodyReader, FrameCipher};
use crate::backup::keys::{ClusterKeys, EncryptedKeys};

pub const PLAIN_FORMAT: u32 = 1;
pub const ENCRYPTED_FORMAT: u32 = 2;

pub const HEADER_BYTES_MAX: u64 = 64 * 1024;

/// The first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    #[serde(rename = "vaultaire_backup")]
    pub format: u32,
    pub cluster_id: String,
    pub generation: u32,
    pub shards: u16,
    pub taken_at_ms: u64,
    pub release: String,
    /// Encrypted with the passphrase, if there is one.
    pub keys: Option<EncryptedKeys>,
    /// The same keys, encrypted with the recovery secret. This field and the following ones are empty in
    /// the backups of releases up to `0bab28d`.
    #[serde(default)]
    pub recovery_keys: String,
    #[serde(default)]
    pub id: String,
    #[serde(default)]
    pub chain: ChainLabel,
}

/// Identifies the chain (a sequence of full and incremental backups) of a stored backup. Empty for `backup create`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainLabel {
    pub history: String,
    /// Whether it was stored without `backup.to` naming its backend.
    pub is_default: bool,
    /// A fingerprint of its passphrase, keys and encryption. A new chain begins when they change.
    pub settings: String,
}

impl Header {
    /// Parses the first line of `bytes`.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes.split(|byte| *byte == b'\n').next()?).ok()
    }

    /// Decrypts the cluster's keys with the recovery secret or the passphrase. A passphrase makes this block.
    pub fn open_keys(&self, secret: &Secret) -> Result<ClusterKeys, Error> {
        match (ClusterKeys::open_with_secret(&self.recovery_keys, secret), &self.keys) {
            (Some(keys), _) => Ok(keys),
            (None, Some(encrypted)) => encrypted.open(secret),
            (None, None) => {
                Err(Error::Usage("this is not the recovery secret of the backup".to_owned()))
            }
        }
    }

    /// The groups in the order of the file.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        groups(self.shards)
    }
}

pub fn groups(shards: u16) -> impl Iterator<Item = GroupId> + use<> {
    (1..=shards).map(GroupId).chain([GroupId::CONTROL])
}

/// A backup that is being read.
#[derive(Debug)]
pub struct BackupFile {
    path: PathBuf,
    file: BodyReader<BufReader<File>>,
    pub header: Header,
}

impl BackupFile {
    pub fn open(path: &Path) -> Result<Self, Error> {
        let file = File::open(path).map_err(|source| Error::file("open", path, source))?;
        Self::read(file, path)
    }

    /// `file` may be a pipe. `path` names it in errors.
    pub fn read(file: File, path: &Path) -> Result<Self, Error> {
        let mut file = BufReader::new(file);
        let mut line = String::new();
        let read = (&mut file).take(HEADER_BYTES_MAX).read_line(&mut line);
        let header: Option<Header> = read.ok().and_then(|_| Header::parse(line.as_bytes()));
        let fail = |why: String| Err(Error::Usage(format!("{}: {why}", path.display())));
        match header {
            Some(header) if matches!(header.format, PLAIN_FORMAT | ENCRYPTED_FORMAT) => {
                Ok(Self { path: path.to_owned(), file: BodyReader::new(file), header })
            }
            Some(header) => fail(format!(
                "its format is {}, and this release reads up to {ENCRYPTED_FORMAT}; use the release {} that wrote it, or a later one",
                header.format, header.release
            )),
            None => fail("this is not a Vaultaire backup, or its header is corrupt".to_owned()),
        }
    }

    pub fn cluster(&self) -> Result<ClusterId, Error> {
        ClusterId::parse(&self.header.cluster_id).map_err(|invalid| self.damaged(invalid))
    }

    /// Must precede the reading of an encrypted backup.
    pub fn decrypt_with(&mut self, cipher: Option<&SecretCipher>) -> Result<(), Error> {
        if self.header.format == ENCRYPTED_FORMAT {
            let missing = || {
                Error::Usage("the backup is encrypted, and needs the recovery secret".to_owned())
            };
            self.file.cipher = Some(FrameCipher::new(cipher.ok_or_else(missing)?, &self.header.id));
        }
        Ok(())
    }

    /// The chunks of the next group.
    pub fn next_group(&mut self) -> ChunkReader<'_, BodyReader<BufReader<File>>> {
        ChunkReader::new(&mut self.file)
    }

    /// Reads the rest of the file, and checks that it is complete and intact. Returns the last log index of
    /// each group. Blocks.
    pub fn verify(&mut self) -> Result<BTreeMap<u32, u64>, Error> {
        let mut indexes = BTreeMap::new();
        for group in self.header.groups() {
            let meta = stream::verify(self.next_group())
                .map_err(|error| self.damaged(format!("group {group}: {error}")))?;
            indexes.insert(group.0.into(), meta.applied.map_or(0, |applied| applied.index));
        }

        self.ensure_ended()?;
        Ok(indexes)
    }

    /// Fails if anything follows the last group.
    pub fn ensure_ended(&mut self) -> Result<(), Error> {
        match self.file.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) | Err(_) => Err(self.damaged("it has trailing data")),
        }
    }

    pub fn damaged(&self, why: impl std::fmt::Display) -> Error {
        Error::Problem(format!("{} is corrupt: {why}; use another backup", self.path.display()))
    }
}
