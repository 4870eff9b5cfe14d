//! Records the failure of a log mirror (the second copy of a sole voter's log) on the node's other disks.
//!
//! A read-only or hung disk cannot rename its mirror file to `.ended`, so a restore would otherwise treat that file as
//! complete.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::error::Error;

use super::FOLDER;

const FILE: &str = "failures";

/// Each attempt to replace a mirror can fail too, and adds a line.
const LINES_MAX: usize = 1000;

const WRITE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Blocks until one disk has the record. That suffices, because a restore refuses to skip a disk.
pub(super) fn record(mirror_id: &str, disks: &[PathBuf]) {
    let (done, written) = sync_channel(disks.len());

    // Each disk gets a thread, since it may hang too.
    for disk in disks {
        let disk = disk.clone();
        let mirror_id = mirror_id.to_owned();
        let done = done.clone();
        _ = std::thread::Builder::new()
            .spawn(move || append(&disk, mirror_id).map(|()| done.send(())));
    }
    drop(done);

    if written.recv_timeout(WRITE_WAIT_MAX).is_err() {
        tracing::warn!("no other data disk has recorded the failure of the log mirror");
    }
}

/// The IDs of the mirrors that have failed, the newest first.
pub fn recorded(disk: &Path) -> Result<Vec<String>, Error> {
    let bytes = files::read(&disk.join(FOLDER).join(FILE))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
}

fn append(disk: &Path, mirror_id: String) -> Result<(), Error> {
    // The mount point of a missing disk must stay empty.
    let folder = disk.join(FOLDER);
    let fail = |source| Error::file("create", &folder, source);
    if fs::read_dir(disk).map_err(fail)?.next().is_none() {
        return Err(fail(ErrorKind::NotFound.into()));
    }
    files::create_private_dir(&folder).map_err(fail)?;

    let mut ids = recorded(disk)?;
    ids.insert(0, mirror_id);
    ids.truncate(LINES_MAX);
    files::write(&folder.join(FILE), ids.join("\n").as_bytes(), Readers::Owner)
}
