//! Saves the positions of the repair scans that are changing copies, so that they resume after a restart. A complete
//! pass follows a resumed one, so a lost or outdated file only costs time.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_proto::catalog::ScanPosition;
use vaultaire_proto::object::Location;
use vaultaire_proto::state::key;
use vaultaire_proto::{BucketId, GroupId, ObjectKey, VersionId};

use super::assessment::Scope;

const FILE: &str = "scan.json";
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// A scan position: the last rows before the current page.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    pub scope: Scope,
    pub version: Option<ScanPosition>,
    pub blob_row: Option<Location>,
}

#[derive(Debug, Default)]
pub struct CheckpointFile {
    /// `None`: nothing is saved.
    path: Option<PathBuf>,
    /// The positions that the previous process saved and this one has not yet resumed, by shard.
    inherited: BTreeMap<u16, Saved>,
    written: BTreeMap<u16, Saved>,
    written_at: Option<Instant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    only_last_copies: bool,
    /// The bucket, the key and the ID.
    version: Option<(u64, String, Option<[u8; VersionId::ENCODED_LEN]>)>,
    blob_row: Option<Vec<u8>>,
}

impl CheckpointFile {
    pub fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let bytes = std::fs::read(&path).unwrap_or_default();
        let written: BTreeMap<_, _> = serde_json::from_slice(&bytes).unwrap_or_default();

        Self {
            path: Some(path),
            inherited: written.clone(),
            written,
            written_at: Some(Instant::now()),
        }
    }

    pub fn take(&mut self, shard: GroupId) -> Option<Checkpoint> {
        self.inherited.remove(&shard.0).map(Saved::into_checkpoint)
    }

    pub fn save_if_due<'all>(
        &mut self,
        checkpoints: impl Iterator<Item = (GroupId, &'all Checkpoint)>,
    ) {
        let Some(path) = &self.path else { return };
        if self.written_at.is_some_and(|at| at.elapsed() < SAVE_EVERY) {
            return;
        }

        let current = checkpoints.map(|(shard, checkpoint)| (shard.0, Saved::of(checkpoint)));
        let current = BTreeMap::from_iter(current);
        if current == self.written {
            return;
        }

        self.written_at = Some(Instant::now());
        let bytes = serde_json::to_vec(&current).expect("numbers and texts can be written");
        match files::write(path, &bytes, Readers::Owner) {
            Ok(()) => self.written = current,
            Err(error) => tracing::warn!(%error, "the progress of repair could not be recorded"),
        }
    }
}

impl Saved {
    fn of(checkpoint: &Checkpoint) -> Self {
        let version = checkpoint.version.as_ref().map(|position| {
            let id = position.version.map(VersionId::to_bytes);
            (position.bucket.0, position.key.as_str().to_owned(), id)
        });
        Self {
            only_last_copies: checkpoint.scope == Scope::LastCopies,
            version,
            blob_row: checkpoint.blob_row.map(key::blob),
        }
    }

    fn into_checkpoint(self) -> Checkpoint {
        let version = self.version.and_then(|(bucket, key, id)| {
            let key = ObjectKey::parse(&key).ok()?;
            Some(ScanPosition {
                bucket: BucketId(bucket),
                key,
                version: id.map(VersionId::from_bytes),
            })
        });
        Checkpoint {
            scope: if self.only_last_copies { Scope::LastCopies } else { Scope::All },
            version,
            blob_row: self.blob_row.and_then(|row_key| key::split_blob(&row_key)),
        }
    }
}
