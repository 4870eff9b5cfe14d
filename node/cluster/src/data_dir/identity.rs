//! Ownership of a node's data directory: a lock admits one process at a time, and an identity file ties it to
//! one cluster for ever. Marker files track an unfinished founding (creation of a new cluster) or join.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use vaultaire_proto::{ClusterId, NodeId};

use crate::data_dir::checked_json;
use crate::data_dir::files::{self, Readers};
use crate::error::Error;

/// The format of the data directory as a whole. Journal and tables carry versions of their own.
pub const FORMAT: u32 = 1;

/// Created first and never removed: marks a node's directory, even if the first start failed.
pub const LOCK: &str = "vaultaire.lock";
const IDENTITY: &str = "identity.json";

/// Exists until the first start has succeeded. No client was served before that, so the next
/// attempt may delete the journal and tables beside it.
const FOUNDING: &str = "founding";

/// Created by `cluster init` and never removed: a start may found a cluster with peers.
const INITIALISED: &str = "initialised";

/// Exists from a join until the first start after it.
const JOINING: &str = "joining";

/// Folders that the first start of a new cluster creates.
const FOUNDED: [&str; 3] = ["journal", "tables", "snapshots"];

/// How long to wait for the lock, which a command that looks for a running node holds for a moment.
const LOCK_WAIT: Duration = Duration::from_secs(1);
const LOCK_POLL: Duration = Duration::from_millis(10);

/// A new file system may contain this folder.
const EMPTY: &str = "lost+found";

/// The content of the identity file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub format: u32,
    cluster: String,
    node: u64,
    /// Whether the first user and bucket were created. No later start creates them again, even if
    /// somebody has deleted them.
    #[serde(default)]
    pub first_made: bool,
    /// Whether the node joined a cluster that another node founded.
    #[serde(default)]
    pub joined: bool,
    /// Whether the node has had the cluster's certificate authority. If those files are then missing, a new
    /// authority must not be created, because no peer would trust it.
    #[serde(default)]
    pub has_authority: bool,
    /// Whether the node is a gateway, without log and rows.
    #[serde(default)]
    pub gateway: bool,
    /// The cluster generation (a counter of disaster recoveries) that the node joined or began.
    #[serde(default = "first_generation")]
    pub generation: u32,
}

fn first_generation() -> u32 {
    1
}

impl Identity {
    pub fn cluster(&self, data_dir: &Path) -> Result<ClusterId, Error> {
        ClusterId::parse(&self.cluster)
            .map_err(|invalid| files::damaged(data_dir.join(IDENTITY), invalid.to_string()))
    }

    pub fn node(&self) -> NodeId {
        NodeId(self.node)
    }

    fn of(cluster: ClusterId) -> Self {
        Self {
            format: FORMAT,
            cluster: cluster.to_string(),
            node: 1,
            first_made: false,
            joined: false,
            has_authority: false,
            gateway: false,
            generation: first_generation(),
        }
    }
}

/// A data directory that this process has locked. Dropping it releases the lock.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    lock: File,
}

impl DataDir {
    /// Creates the directory where it is missing, and locks it.
    pub fn lock(path: &Path) -> Result<Self, Error> {
        let unwritable = |source| Error::DataDirUnwritable { path: path.to_owned(), source };
        files::create_private_dir(path).map_err(unwritable)?;
        refuse_foreign(path)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let mut lock = options.open(path.join(LOCK)).map_err(unwritable)?;
        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                // A command that looks whether a node runs holds it for a moment.
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    thread::sleep(LOCK_POLL)
                }
                Err(TryLockError::WouldBlock) => {
                    let holder = holder_of(&mut lock);
                    return Err(Error::DataDirInUse { path: path.to_owned(), holder });
                }
                Err(TryLockError::Error(source)) => return Err(unwritable(source)),
            }
        }
        lock.set_len(0).map_err(unwritable)?;
        writeln!(lock, "{}", std::process::id()).map_err(unwritable)?;
        Ok(Self { path: path.to_owned(), lock })
    }

    /// Keeps the directory locked until the process ends, whenever this is dropped.
    pub fn hold_until_exit(&self) -> Result<(), Error> {
        let kept = self.lock.try_clone();
        kept.map(std::mem::forget).map_err(|source| Error::file("lock", &self.path, source))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The identity; `None` if the directory does not belong to a cluster yet.
    pub fn identity(&self) -> Result<Option<Identity>, Error> {
        let path = self.path.join(IDENTITY);
        match checked_json::read(&path)? {
            Some(Identity { format, .. }) if format > FORMAT => Err(Error::DataDirNewer {
                path: self.path.clone(),
                found: format,
                supported: FORMAT,
            }),
            identity => Ok(identity),
        }
    }

    /// Called before the first file of a new cluster is written. Removes what an interrupted
    /// attempt left, since half a journal or half a database may be impossible to open.
    pub fn begin_founding(&self) -> Result<(), Error> {
        self.cancel_succession()?;
        if self.is_founding() {
            return self.remove_founded();
        }
        // Without the marker, this is a journal that lost its identity file: it must be kept.
        match FOUNDED.iter().any(|name| self.path.join(name).exists()) {
            true => Ok(()),
            false => files::write(&self.path.join(FOUNDING), b"", Readers::Everyone),
        }
    }

    /// Whether the journal and tables in it may be deleted.
    pub fn is_founding(&self) -> bool {
        self.path.join(FOUNDING).exists()
    }

    /// Removes the files of an interrupted first start or backup restore.
    pub fn discard_founding(&self) -> Result<(), Error> {
        self.cancel_succession()?;
        if self.is_founding() {
            self.remove_founded()?;
        }
        self.clear_founding_marker()
    }

    fn remove_founded(&self) -> Result<(), Error> {
        let made = FOUNDED.map(|name| self.path.join(name));
        for folder in made.iter().filter(|folder| folder.exists()) {
            tracing::info!(folder = %folder.display(), "an earlier first start was interrupted: initializing again");
            fs::remove_dir_all(folder).map_err(|source| Error::file("remove", folder, source))?;
        }
        Ok(())
    }

    /// Ties the directory to a new cluster for ever. Journal, tables and keys must exist by now.
    pub fn finish_founding(&self, cluster: ClusterId) -> Result<(), Error> {
        checked_json::write(&self.path.join(IDENTITY), &Identity::of(cluster))?;
        self.clear_founding_marker()
    }

    /// Allows the next start to found a cluster with peers. Fails if the directory is in use.
    pub fn allow_founding(&self) -> Result<(), Error> {
        self.ensure_unused()?;
        files::write(&self.path.join(INITIALISED), b"", Readers::Everyone)
    }

    /// Fails if the directory belongs to a cluster, or may found one.
    pub fn ensure_unused(&self) -> Result<(), Error> {
        let what = match self.identity()? {
            Some(identity) => {
                format!("is node {} of cluster {} already", identity.node, identity.cluster)
            }
            None if self.may_found() => {
                "is already initialized as the first node of a cluster".to_owned()
            }
            None => return Ok(()),
        };
        let path = self.path.display();
        Err(Error::Usage(format!(
            "{path} {what}; start it with `vaultaire server`, or choose an empty directory"
        )))
    }

    /// Whether a start may found a cluster that has peers.
    pub fn may_found(&self) -> bool {
        self.path.join(INITIALISED).exists()
    }

    /// Ties the directory to a cluster that this node has joined. The keys must be saved by now; a
    /// log comes with the first start, unless the node is a gateway.
    pub fn join(
        &self,
        cluster: ClusterId,
        node: NodeId,
        gateway: bool,
        generation: u32,
    ) -> Result<(), Error> {
        if !gateway {
            files::write(&self.path.join(JOINING), b"", Readers::Everyone)?;
        }
        let (node, first_made, joined) = (node.0, true, true);
        let identity =
            Identity { node, first_made, joined, gateway, generation, ..Identity::of(cluster) };
        checked_json::write(&self.path.join(IDENTITY), &identity)
    }

    /// Ties the directory to a cluster whose rows were restored in it. `joined`: it may have peers.
    pub fn finish_restore(
        &self,
        cluster: ClusterId,
        node: NodeId,
        joined: bool,
    ) -> Result<(), Error> {
        let identity = Identity { node: node.0, first_made: true, joined, ..Identity::of(cluster) };
        checked_json::write(&self.path.join(IDENTITY), &identity)?;
        self.clear_founding_marker()
    }

    /// Whether the node has not started since it joined. Only then is an empty log not a lost one.
    pub fn is_joining(&self) -> bool {
        self.path.join(JOINING).exists()
    }

    /// From now on this node may have voted or acknowledged entries, so an empty log means lost data.
    pub fn clear_joining_marker(&self) -> Result<(), Error> {
        self.remove_marker(JOINING)
    }

    /// Removes the marker of an unfinished first start. A crash can leave it beside the identity
    /// file; if that file were lost later, the marker would allow deleting journal and tables.
    pub fn clear_founding_marker(&self) -> Result<(), Error> {
        self.remove_marker(FOUNDING)
    }

    pub(super) fn remove_marker(&self, name: &str) -> Result<(), Error> {
        let marker = self.path.join(name);
        let fail = |source| Error::file("remove", &marker, source);
        match fs::remove_file(&marker) {
            Ok(()) => File::open(&self.path).and_then(|folder| folder.sync_all()).map_err(fail),
            Err(source) if source.kind() == std::io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(fail(source)),
        }
    }

    /// Records that the first user and bucket were created, before anybody is served who could
    /// delete them.
    pub fn note_first_made(&self) -> Result<(), Error> {
        self.change_identity(|identity| Identity { first_made: true, ..identity })
    }

    pub fn note_authority(&self) -> Result<(), Error> {
        self.change_identity(|identity| Identity { has_authority: true, ..identity })
    }

    pub(super) fn note_generation(&self, generation: u32) -> Result<(), Error> {
        self.change_identity(|identity| Identity { generation, ..identity })
    }

    fn change_identity(&self, change: impl FnOnce(Identity) -> Identity) -> Result<(), Error> {
        let path = self.path.join(IDENTITY);
        let Some(identity) = self.identity()? else {
            return Err(files::damaged(path, "missing".to_owned()));
        };
        checked_json::write(&path, &change(identity))
    }
}

/// The cluster that a directory belongs to, without locking the directory.
pub fn cluster(path: &Path) -> Result<Option<ClusterId>, Error> {
    let identity = checked_json::read::<Identity>(&path.join(IDENTITY))?;
    identity.map(|identity| identity.cluster(path)).transpose()
}

/// Whether a node has served from this directory. A directory that [`DataDir::lock`] would refuse is an
/// error. One that this user may not read counts as having served.
pub fn has_served(path: &Path) -> Result<bool, Error> {
    match fs::read_dir(path) {
        Ok(_) => {
            refuse_foreign(path)?;
            let identity = checked_json::read::<Identity>(&path.join(IDENTITY))?;
            Ok(identity.is_some_and(|identity| identity.first_made))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(true),
        Err(source) => Err(Error::DataDirUnwritable { path: path.to_owned(), source }),
    }
}

/// How far a data directory has come towards running a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDirState {
    Unused,
    /// Its first start will create a cluster.
    Initialized,
    /// It has joined a cluster, and has not started since.
    Joined,
    Started,
}

/// Reads the state without locking or changing the directory. Metadata counts even if its identity file is lost.
pub fn state(path: &Path) -> Result<DataDirState, Error> {
    let has = |name: &str| {
        let file = path.join(name);
        file.try_exists().map_err(|source| Error::file("read", &file, source))
    };
    let has_metadata = !has(FOUNDING)? && FOUNDED.iter().any(|name| path.join(name).exists());

    Ok(if has(IDENTITY)? && has(JOINING)? {
        DataDirState::Joined
    } else if has(IDENTITY)? || has_metadata {
        DataDirState::Started
    } else if has(INITIALISED)? {
        DataDirState::Initialized
    } else {
        DataDirState::Unused
    })
}

/// Whether the directory has tables that are not those of an interrupted first start.
pub fn has_tables(path: &Path) -> bool {
    path.join("tables").exists() && !path.join(FOUNDING).exists()
}

/// Whether a process has locked the directory.
pub fn is_held(path: &Path) -> bool {
    let Ok(lock) = File::open(path.join(LOCK)) else { return false };
    // A shared lock, so that two commands that look at once do not see each other as nodes.
    matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Whether this user may not look into a data directory, and so cannot tell whether a node runs there.
pub fn is_closed(path: &Path) -> bool {
    File::open(path.join(LOCK)).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

fn holder_of(lock: &mut File) -> String {
    let mut text = String::new();
    match lock.take(32).read_to_string(&mut text) {
        Ok(_) if !text.trim().is_empty() => format!("process {}", text.trim()),
        Ok(_) | Err(_) => "another process".to_owned(),
    }
}

/// Refuses a directory with files that no node wrote: the path may be mistyped.
fn refuse_foreign(path: &Path) -> Result<(), Error> {
    if path.join(LOCK).exists() {
        return Ok(());
    }
    let entries = fs::read_dir(path).map_err(|source| Error::file("read", path, source))?;
    for entry in entries {
        let entry = entry.map_err(|source| Error::file("read", path, source))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name != EMPTY {
            return Err(Error::DataDirForeign { path: path.to_owned(), found: name });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn locked() -> (tempfile::TempDir, DataDir) {
        let folder = tempfile::tempdir().unwrap();
        let held = DataDir::lock(folder.path()).unwrap();
        (folder, held)
    }

    #[test]
    fn one_process_at_a_time_and_the_same_cluster_for_ever() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        assert!(!is_held(&path));
        let held = DataDir::lock(&path).unwrap();
        assert!(is_held(&path));
        assert!(held.identity().unwrap().is_none());
        held.finish_founding(CLUSTER).unwrap();
        let error = DataDir::lock(&path).unwrap_err().to_string();
        let me = format!("process {}", std::process::id());
        assert!(error.contains(&me) && error.contains("--data-dir"), "{error}");
        drop(held);
        assert!(!is_held(&path));
        let again = DataDir::lock(&path).unwrap();
        let identity = again.identity().unwrap().unwrap();
        assert_eq!(identity.cluster(&path).unwrap(), CLUSTER);
    }

    #[test]
    fn only_a_founding_that_was_cut_short_is_made_anew() {
        let (folder, held) = locked();
        let journal = folder.path().join("journal");
        held.begin_founding().unwrap();
        fs::create_dir(&journal).unwrap();
        held.begin_founding().unwrap();
        assert!(!journal.exists(), "half a founding is made anew");
        fs::create_dir(&journal).unwrap();
        for crashes in [false, true] {
            held.finish_founding(CLUSTER).unwrap();
            if crashes {
                // What a crash between the two steps of `finish_founding` leaves.
                fs::write(folder.path().join(FOUNDING), b"").unwrap();
                held.clear_founding_marker().unwrap();
            }
            fs::remove_file(folder.path().join(IDENTITY)).unwrap();
            held.begin_founding().unwrap();
            assert!(journal.exists(), "a cluster that lost its identity file is kept");
        }
    }

    #[test]
    fn those_who_look_disturb_nobody() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_owned();
        drop(DataDir::lock(&path).unwrap());
        let one = File::open(path.join(LOCK)).unwrap();
        one.try_lock_shared().unwrap();
        assert!(!is_held(&path), "somebody else who looks is no node");
        let looking = thread::spawn(move || {
            thread::sleep(LOCK_WAIT / 4);
            drop(one);
        });
        DataDir::lock(&path).unwrap();
        looking.join().unwrap();
    }

    #[test]
    fn the_first_start_is_noted_for_ever() {
        let (folder, held) = locked();
        assert!(held.note_first_made().is_err());
        held.finish_founding(CLUSTER).unwrap();
        assert!(!held.identity().unwrap().unwrap().first_made);
        held.note_first_made().unwrap();
        let identity = held.identity().unwrap().unwrap();
        assert!(identity.first_made);
        assert_eq!(identity.cluster(folder.path()).unwrap(), CLUSTER);
    }

    #[test]
    fn no_flipped_bit_changes_the_identity() {
        let (folder, held) = locked();
        held.finish_restore(CLUSTER, NodeId(3), true).unwrap();
        let path = folder.path().join(IDENTITY);
        let intact = fs::read(&path).unwrap();
        let expected = held.identity().unwrap();

        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, bytes).unwrap();

            match held.identity() {
                Ok(identity) => assert_eq!(identity, expected),
                Err(error) => assert!(matches!(error, Error::Damaged { .. }), "{error}"),
            }
        }
    }

    #[test]
    fn a_newer_format_is_refused_and_named() {
        let (folder, held) = locked();
        let newer = Identity { format: FORMAT + 1, ..Identity::of(CLUSTER) };
        checked_json::write(&folder.path().join(IDENTITY), &newer).unwrap();
        let error = held.identity().unwrap_err();
        assert!(matches!(error, Error::DataDirNewer { found, .. } if found == FORMAT + 1));
    }

    #[test]
    fn a_folder_with_other_files_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("thesis.tex"), b"mine").unwrap();
        let error = DataDir::lock(folder.path()).unwrap_err().to_string();
        assert!(error.contains("thesis.tex"), "{error}");
        assert!(!folder.path().join(LOCK).exists());
    }
}
