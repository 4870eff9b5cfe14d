//! Reads the backups that a restore would use, so that a corrupt one is replaced before it is needed.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use futures::TryStreamExt;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_storage::backend::Backend;

use super::chain::Chain;
use crate::backup::changes::{self, StoredObject};
use crate::backup::create::BackupSource;
use crate::backup::file::BackupFile;
use crate::backup::keys::ClusterKeys;

/// Fails unless a full backup and the incremental backups after it are intact, and reach the end of the chain.
pub async fn check(source: &BackupSource, chain: &Chain, full: &StoredObject) -> Result<(), Error> {
    let backend = &chain.backend;
    let mut reached = check_full(source, backend, full).await?;

    let increments = changes::list(backend, &changes::prefix(source.cluster.cluster)).await?;
    for object in increments.iter().filter(|object| object.taken_at > full.taken_at) {
        let loaded = changes::load(backend, &object.key, Some(&source.cipher)).await?;
        let increment =
            loaded.ok_or_else(|| Error::Problem(format!("{} is corrupt", object.key)))?;

        for changes in increment.groups {
            let index = reached.entry(changes.group).or_default();
            if changes.predecessor.is_some_and(|point| point.index <= *index) {
                *index = changes.next_index.saturating_sub(1).max(*index);
            }
        }
    }

    if reached.values().zip(chain.end()).any(|(index, end)| *index < end.index) {
        return Err(Error::Problem("an incremental backup is missing".to_owned()));
    }
    Ok(())
}

/// A pipe connects the backend's stream to the blocking reader, so no copy of the backup takes space.
async fn check_full(
    source: &BackupSource,
    backend: &Arc<dyn Backend>,
    full: &StoredObject,
) -> Result<BTreeMap<u32, u64>, Error> {
    let fail = |error: std::io::Error| Error::engine("reading a backup", error);
    let (mut sender, receiver) = pipe::pipe().map_err(fail)?;
    let received = File::from(receiver.into_blocking_fd().map_err(fail)?);

    let sending = async move {
        let mut chunks = backend.get(&full.key, None).await?.stream;

        // The reader closes the pipe only after an error, which it reports.
        while let Some(chunk) = chunks.try_next().await?
            && sender.write_all(&chunk).await.is_ok()
        {}
        Ok(())
    };

    let cipher = Arc::clone(&source.cipher);
    let name = full.key.to_string();
    let verifying = blocking(&Executor::Threads, move || {
        let mut file = BackupFile::read(received, Path::new(&name))?;
        if ClusterKeys::open_with_secret(&file.header.recovery_keys, &cipher.text()).is_none() {
            return Err(file.damaged("its keys cannot be decrypted"));
        }
        file.decrypt_with(Some(&cipher))?;
        file.verify()
    });

    tokio::try_join!(sending, verifying).map(|((), indexes)| indexes)
}
