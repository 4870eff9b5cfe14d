//! The file of a backup: a line of JSON that says what it is, then a snapshot of each group, as nodes
//! send them to each other. The control group comes last, so that it knows everything that the shards
//! refer to.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::stream::{self, ChunkReader};
use vaultaire_proto::{ClusterId, GroupId};

use crate::backup::keys::SealedKeys;

/// The format of the file. Newer ones are refused.
pub const FORMAT: u32 = 1;

const HEADER_BYTES_MAX: u64 = 1024 * 1024;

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
    pub keys: SealedKeys,
}

impl Header {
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
    file: BufReader<File>,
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
        let header: Option<Header> = read.ok().and_then(|_| serde_json::from_str(&line).ok());
        let fail = |why: String| Err(Error::Usage(format!("{}: {why}", path.display())));
        match header {
            Some(header) if header.format == FORMAT => {
                Ok(Self { path: path.to_owned(), file, header })
            }
            Some(header) => fail(format!(
                "its format is {}, and this release reads {FORMAT}; use the release {} that wrote it, or a later one",
                header.format, header.release
            )),
            None => fail("this is not a Vaultaire backup, or its header is corrupt".to_owned()),
        }
    }

    pub fn cluster(&self) -> Result<ClusterId, Error> {
        ClusterId::parse(&self.header.cluster_id).map_err(|invalid| self.damaged(invalid))
    }

    /// The chunks of the next group.
    pub fn next_group(&mut self) -> ChunkReader<'_, BufReader<File>> {
        ChunkReader::new(&mut self.file)
    }

    /// Reads the rest of the file, and checks that it is complete and intact. Blocks.
    pub fn verify(&mut self) -> Result<(), Error> {
        for group in self.header.groups() {
            if let Err(error) = stream::verify(self.next_group()) {
                return Err(self.damaged(format!("group {group}: {error}")));
            }
        }
        self.ensure_ended()
    }

    /// Fails if anything follows the last group.
    pub fn ensure_ended(&mut self) -> Result<(), Error> {
        match self.file.fill_buf() {
            Ok([]) => Ok(()),
            Ok(_) => Err(self.damaged("it has trailing data")),
            Err(source) => Err(Error::file("read", &self.path, source)),
        }
    }

    pub fn damaged(&self, why: impl std::fmt::Display) -> Error {
        Error::Found(format!("{} is corrupt: {why}; use another backup", self.path.display()))
    }
}
