//! Opens a disk with a timeout, so that a node can start without a disk that hangs, and retry later. A hung
//! system call cannot be interrupted, so each folder occupies at most one thread, however often it is retried.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;

use super::root::DiskRoot;
use crate::error::Error;
use crate::identity::Claim;

/// How long opening may take. A disk in standby needs seconds to spin up.
pub const OPENS_WITHIN: Duration = Duration::from_secs(15);

/// The folders that are being opened.
static BEING_OPENED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// The exclusive right to open a folder.
struct Turn(PathBuf);

impl Turn {
    fn take(path: &Path) -> Option<Self> {
        BEING_OPENED.lock().insert(path.to_owned()).then(|| Self(path.to_owned()))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        BEING_OPENED.lock().remove(&self.0);
    }
}

pub(super) async fn open(
    path: PathBuf,
    claim: Claim,
    open_root: fn(&Path, &Claim) -> Result<DiskRoot, Error>,
) -> Result<DiskRoot, Error> {
    let (id, opened_path) = (claim.id, path.clone());
    let hangs = |why: &str| {
        let source = io::Error::new(io::ErrorKind::TimedOut, why);
        let subject = format!("{} within {} s", path.display(), OPENS_WITHIN.as_secs());
        Error::file(id, "open", subject, source)
    };
    let Some(turn) = Turn::take(&path) else {
        return Err(hangs("an earlier attempt has not ended, so the disk may hang"));
    };
    let opening = tokio::task::spawn_blocking(move || {
        let opened = open_root(&opened_path, &claim);
        drop(turn);
        opened
    });
    match timeout(OPENS_WITHIN, opening).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(_stopped)) => Err(Error::Stopped { operation: "open the disk" }),
        Err(_elapsed) => Err(hangs("the disk hangs")),
    }
}
