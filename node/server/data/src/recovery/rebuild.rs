//! Builds new metadata tables beside those of a stopped node, for a restore or a self-repair, so that a failed attempt
//! changes nothing.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::TryStreamExt;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::startup::CLUSTER_FILE;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_cluster::tables::stream::Rows;
use vaultaire_cluster::tables::table::Table;
use vaultaire_cluster::tables::{Store, inspection};
use vaultaire_proto::{ClusterId, GroupId, state};

use crate::backup::file::{BackupFile, Header};
use crate::recovery::replay::{Replay, ReplayOutcome, Scope};
use crate::recovery::sources::{FullBackup, Sources};

const FOLDER: &str = "tables.rebuilt";

/// The initial content of new tables.
#[derive(Clone, Copy, Debug)]
pub enum Base<'found> {
    Empty,
    /// A copy of the node's tables, which must have passed their inspection.
    OwnTables,
    Stored(&'found FullBackup),
    File(&'found Path),
}

/// New tables in a temporary directory, which is removed on drop. The methods block, since nothing else runs on a
/// stopped node.
#[derive(Debug)]
pub struct NewTables {
    /// The control group first.
    pub tables: Vec<Arc<Table>>,
    /// The header of the full backup that the tables were built from.
    pub header: Option<Header>,
    store: ClosingStore,
    folder: TemporaryFolder,
}

#[derive(Debug)]
struct ClosingStore(Store);

#[derive(Debug)]
struct TemporaryFolder(PathBuf);

impl NewTables {
    pub async fn create(
        data_dir: &Path,
        base: Base<'_>,
        cipher: Option<&SecretCipher>,
    ) -> Result<Self, Error> {
        let folder = TemporaryFolder(data_dir.join(FOLDER));
        files::remove_dir(&folder.0)?;

        let backup = match base {
            Base::Empty => None,
            Base::OwnTables => {
                inspection::writable_copy(&data_dir.join("tables"), &folder.0).map(|()| None)?
            }
            Base::File(path) => Some(BackupFile::open(path)?),
            Base::Stored(backup) => {
                let name = format!("{} on {}", backup.object.key, backup.backend.name());
                Some(BackupFile::read(download(backup, data_dir).await?, Path::new(&name))?)
            }
        };

        let store = ClosingStore(Store::open(&folder.0)?);
        let header = backup.as_ref().map(|file| file.header.clone());
        let tables = match backup {
            Some(file) => install(file, &store.0, cipher)?,
            None => vec![store.0.table(GroupId::CONTROL)?],
        };

        let mut new = Self { tables, header, store, folder };
        new.open_shards()?;
        Ok(new)
    }

    /// Opens as many shards as the control group's rows name.
    pub fn open_shards(&mut self) -> Result<(), Error> {
        let shards = state::cluster(&self.tables[0].view()).map_or(0, |cluster| cluster.shards);
        for group in (0..=shards).skip(self.tables.len()) {
            self.tables.push(self.store.0.table(GroupId(group))?);
        }
        Ok(())
    }

    pub async fn replay(
        &self,
        sources: &Sources,
        cipher: Option<&SecretCipher>,
        scope: Scope,
    ) -> Result<ReplayOutcome, Error> {
        Replay::new(&self.tables, self.header.as_ref(), cipher, scope)?.run(sources).await
    }

    /// Installs the new tables as the node's own. Once they are durable, `make_room` moves the former ones away.
    pub fn commit(
        self,
        cluster: ClusterId,
        make_room: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Self { tables, store, folder, .. } = self;
        drop(tables);
        drop(store);
        files::write(
            &folder.0.join(CLUSTER_FILE),
            format!("{cluster}\n").as_bytes(),
            Readers::Owner,
        )?;

        make_room()?;
        files::rename(&folder.0, &folder.0.with_file_name("tables"))
    }
}

impl Drop for ClosingStore {
    fn drop(&mut self) {
        // Closing waits on a channel, which tokio forbids on a thread that runs tasks.
        std::thread::scope(|scope| _ = scope.spawn(|| self.0.close()));
    }
}

impl Drop for TemporaryFolder {
    /// The next attempt removes what is left.
    fn drop(&mut self) {
        _ = files::remove_dir(&self.0);
    }
}

/// Reads a full backup into a store. Returns its tables, the control group first. Blocks.
pub fn install(
    mut file: BackupFile,
    store: &Store,
    cipher: Option<&SecretCipher>,
) -> Result<Vec<Arc<Table>>, Error> {
    file.decrypt_with(cipher)?;

    let mut tables = Vec::new();
    for group in file.header.groups() {
        let table = store.table(group)?;
        let installed = Rows::open(file.next_group()).and_then(|(meta, rows)| {
            table.install(&Meta { installed: meta.applied, ..meta }, rows)
        });
        installed.map_err(|error| file.damaged(format!("group {group}: {error}")))?;
        tables.push(table);
    }
    file.ensure_ended()?;

    tables.sort_by_key(|table| table.group());
    Ok(tables)
}

/// Downloads a stored backup into an anonymous temporary file.
pub async fn download(backup: &FullBackup, folder: &Path) -> Result<File, Error> {
    let fail = |source| Error::file("write a backup into", folder, source);
    let mut file = tempfile::tempfile_in(folder).map_err(fail)?;

    let mut body = backup.backend.get(&backup.object.key, None).await?.stream;
    while let Some(chunk) = body.try_next().await? {
        file.write_all(&chunk).map_err(fail)?;
    }

    file.rewind().map_err(fail)?;
    Ok(file)
}
