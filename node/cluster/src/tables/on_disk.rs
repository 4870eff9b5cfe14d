//! Stores the metadata rows on the local disk with the LSM library fjall. Each Raft group has a keyspace, and
//! gets a new one with each snapshot that it installs.
//!
//! After a failed sync, the kernel marks pages as clean that never reached the disk. A retry would succeed,
//! and the Raft log would be purged although the rows are not durable. So any failure stops the process.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Readable};
use parking_lot::{Mutex, RwLock};
use vaultaire_proto::GroupId;
use vaultaire_proto::tables::TableRow;

use super::engine::{Change, Engine, GroupRows, NewRows};
use super::gaps::{GappedRows, SLOW_STEP};
use super::meta::{META_KEY, Meta};
use super::tail::BadTail;
use super::view::{Snapshot, SnapshotRows, View};
use super::{continuity, pointer, stop_process};
use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::tables::{failure_marker, limits};

/// Rows kept in memory before a flush, per group. `JOURNALS_BYTES_MAX` limits those of all groups.
const MEMTABLE_BYTES: u64 = 16 << 20;

/// The number of a group's first keyspace. Each installed snapshot gets the next one.
const FIRST_INSTALL: u64 = 1;

/// The smallest limit that fjall allows. A higher one only slows a start after a crash.
const JOURNALS_BYTES_MAX: u64 = 64 << 20;

/// Threads for flushes and compactions. With more than one, fjall keeps the first for flushes: it
/// takes compactions from the queue and puts them back in a busy loop.
const WORKER_THREADS: usize = 1;

/// How long to wait for a lock that another holder is about to release.
const LOCK_WAIT: Duration = Duration::from_secs(2);
const LOCK_POLL: Duration = Duration::from_millis(10);

/// The rows of all groups, in one directory.
pub struct OnDisk {
    pub(super) database: Database,
    links: Keyspace,
    directory: PathBuf,
    groups: RwLock<BTreeMap<GroupId, Arc<CurrentKeyspace>>>,
}

impl OnDisk {
    /// Opens the rows, or creates them if there are none. Blocks on the disk.
    pub fn open(directory: &Path, cache_bytes: u64) -> Result<Self, Error> {
        let rows = directory.join("rows");
        if let Some(tail) = BadTail::find(&rows)? {
            tail.cut()?;
            tracing::warn!(
                path = %tail.path.display(),
                "the end of the metadata store's journal was corrupt, and is replayed from the Raft \
                 log. This is expected after a power failure; otherwise, check this disk"
            );
        }

        failure_marker::report_failures_to(directory);
        let opened = open(&rows, cache_bytes);
        let database = opened.map_err(|error| engine("opening the tables", &error))?;
        let links = create(&database, continuity::KEYSPACE)?;
        Ok(Self { database, links, directory: directory.to_owned(), groups: RwLock::default() })
    }
}

impl Engine for OnDisk {
    /// Finds the current keyspace of the group, and removes others that a crash has left.
    fn open(&self, group: GroupId) -> Result<Arc<dyn GroupRows>, Error> {
        let (database, directory) = (&self.database, self.directory.as_path());
        let install = match current_install(database, directory, group)? {
            Some(install) => install,
            None => {
                remove_others(database, group, None)?;
                create(database, &name(group, FIRST_INSTALL))?;
                persist(database);
                pointer::write(directory, group, FIRST_INSTALL)?;
                FIRST_INSTALL
            }
        };
        remove_others(database, group, Some(install))?;
        let keyspace = create(database, &name(group, install))?;
        let rows = Arc::new(CurrentKeyspace {
            group,
            database: database.clone(),
            directory: directory.to_owned(),
            current: ArcSwap::from_pointee(GappedKeyspace::new(database, keyspace)),
            install: Mutex::new(install),
        });
        self.groups.write().insert(group, Arc::clone(&rows));
        Ok(rows)
    }

    fn write(&self, batch: Vec<Change>) {
        let (mut rows, mut writing) = (self.database.batch(), Vec::new());
        for (group, writes) in batch {
            let Some(current) = self.groups.read().get(&group).map(|rows| rows.current.load_full())
            else {
                stop_process("write metadata", &"of a group that was never opened");
            };
            let GappedKeyspace { keyspace, gapped } = &*current;
            if let Some((key, previous)) = continuity::link(keyspace) {
                rows.insert(&self.links, key, previous);
            }

            let written = writes.iter().filter(|(_, value)| value.is_some());
            writing.push(gapped.begin_write(written.map(|(key, _)| key.as_slice())));
            for (key, value) in writes {
                match value {
                    Some(value) => rows.insert(keyspace, key, value.as_ref()),
                    None => rows.remove(keyspace, key),
                }
            }
        }
        if let Err(error) = rows.commit() {
            stop_process("write metadata", &error);
        }
        drop(writing);
    }

    fn persist(&self) {
        persist(&self.database);
    }
}

struct CurrentKeyspace {
    group: GroupId,
    database: Database,
    directory: PathBuf,
    current: ArcSwap<GappedKeyspace>,
    /// The number of the keyspace. It is locked while a snapshot is being installed.
    install: Mutex<u64>,
}

struct GappedKeyspace {
    keyspace: Keyspace,
    gapped: Arc<GappedRows>,
}

impl GappedKeyspace {
    fn new(database: &Database, keyspace: Keyspace) -> Self {
        let (database, own) = (database.clone(), keyspace.clone());
        let newest = move || -> Arc<dyn Snapshot> {
            Arc::new(KeyspaceSnapshot { keyspace: own.clone(), snapshot: database.snapshot() })
        };
        Self { keyspace, gapped: GappedRows::new(Box::new(newest), SLOW_STEP) }
    }
}

impl CurrentKeyspace {
    /// Its files are deleted after the last reader ends. If this fails, the next start removes them.
    fn remove(&self, keyspace: Keyspace) {
        if let Err(error) = self.database.delete_keyspace(keyspace) {
            tracing::warn!(group = %self.group, %error, "an unused keyspace stays until the next start");
        }
    }
}

impl GroupRows for CurrentKeyspace {
    /// Looks up the keyspace first, so that the view has all or nothing of a concurrent install.
    fn view(&self) -> View {
        View::new(self.current.load().gapped.snapshot())
    }

    fn install(&self, meta: &Meta, rows: NewRows<'_>) -> Result<(), Error> {
        let mut install = self.install.lock();
        let next = install.saturating_add(1);
        let keyspace = create(&self.database, &name(self.group, next))?;
        if let Err(error) = ingest(&keyspace, meta, rows) {
            self.remove(keyspace);
            return Err(error);
        }
        persist(&self.database);
        pointer::write(&self.directory, self.group, next)?;
        *install = next;
        let old = self.current.swap(Arc::new(GappedKeyspace::new(&self.database, keyspace)));
        self.remove(old.keyspace.clone());
        Ok(())
    }
}

struct KeyspaceSnapshot {
    keyspace: Keyspace,
    snapshot: fjall::Snapshot,
}

impl Snapshot for KeyspaceSnapshot {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        match self.snapshot.get(&self.keyspace, key) {
            Ok(value) => value.map(|value| Bytes::copy_from_slice(&value)),
            Err(error) => stop_process("read metadata", &error),
        }
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> SnapshotRows {
        Box::new(self.snapshot.range::<&[u8], _>(&self.keyspace, (from, to)).map(pair))
    }
}

fn pair(row: fjall::Guard) -> TableRow {
    match row.into_inner() {
        Ok((key, value)) => (Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value)),
        Err(error) => stop_process("read a range of metadata", &error),
    }
}

/// Waits for the lock, which an ending process or a node just stopped in this one may still have.
fn open(path: &Path, cache_bytes: u64) -> Result<Database, fjall::Error> {
    let deadline = Instant::now() + LOCK_WAIT;
    loop {
        let opened = Database::builder(path)
            .cache_size(cache_bytes)
            .max_journaling_size(JOURNALS_BYTES_MAX)
            .max_cached_files(Some(super::files_max(limits::open_files_max())))
            .worker_threads(WORKER_THREADS)
            .open();
        match opened {
            Err(fjall::Error::Locked) if Instant::now() < deadline => std::thread::sleep(LOCK_POLL),
            opened => return opened,
        }
    }
}

fn persist(database: &Database) {
    if let Err(error) = database.persist(PersistMode::SyncAll) {
        stop_process("sync the tables", &error);
    }
}

/// Converts an error of fjall, with its causes.
fn engine(what: &'static str, error: &fjall::Error) -> Error {
    let why = match error {
        fjall::Error::Locked => "another process has them open; stop it first".to_owned(),
        other => format!("{other}; {}", recovery_hints::RESTORE),
    };
    Error::Engine { what, why }
}

pub(super) fn name(group: GroupId, install: u64) -> String {
    format!("group-{group}-{install}")
}

fn create(database: &Database, name: &str) -> Result<Keyspace, Error> {
    let options = || KeyspaceCreateOptions::default().max_memtable_size(MEMTABLE_BYTES);
    database.keyspace(name, options).map_err(|error| engine("opening a group's tables", &error))
}

fn ingest(keyspace: &Keyspace, meta: &Meta, rows: NewRows<'_>) -> Result<(), Error> {
    let fail = |error: fjall::Error| engine("installing a snapshot", &error);
    let mut ingestion = keyspace.start_ingestion().map_err(fail)?;
    ingestion.write(META_KEY, meta.encode()).map_err(fail)?;
    let mut last = Bytes::from_static(META_KEY);
    for row in rows {
        let (key, value) = row?;
        if key <= last {
            return Err(Error::Engine {
                what: "installing a snapshot",
                why: "its records are not in order; fetch it again".to_owned(),
            });
        }
        ingestion.write(key.as_ref(), value.as_ref()).map_err(fail)?;
        last = key;
    }
    ingestion.finish().map_err(fail)
}

/// All keyspaces of a group, current or not.
fn keyspaces_of(database: &Database, group: GroupId) -> impl Iterator<Item = String> {
    let prefix = format!("group-{group}-");
    let names = database.list_keyspace_names().into_iter().map(|name| name.to_string());
    names.filter(move |name| name.starts_with(&prefix))
}

/// The number of the group's keyspace. `None`: the group has never had one.
pub(super) fn current_install(
    database: &Database,
    directory: &Path,
    group: GroupId,
) -> Result<Option<u64>, Error> {
    match pointer::read(directory, group)? {
        Some(install) if database.keyspace_exists(&name(group, install)) => Ok(Some(install)),
        Some(install) => {
            let problem = format!("pointing to install {install}, whose metadata is missing");
            Err(pointer::damaged(directory, group, problem))
        }
        None => refuse_rows_without_pointer(database, directory, group).map(|()| None),
    }
}

/// The pointer is written before the first row, so if there are rows without one, it was lost.
fn refuse_rows_without_pointer(
    database: &Database,
    directory: &Path,
    group: GroupId,
) -> Result<(), Error> {
    for found in keyspaces_of(database, group) {
        let meta = create(database, &found)?.get(META_KEY);
        if meta.map_err(|error| engine("reading a group's tables", &error))?.is_some() {
            let problem = format!("missing, though there is metadata of its group in {found}");
            return Err(pointer::damaged(directory, group, problem));
        }
    }
    Ok(())
}

/// Removes keyspaces that a crash during a creation or an install has left.
fn remove_others(database: &Database, group: GroupId, keep: Option<u64>) -> Result<(), Error> {
    let keep = keep.map(|install| name(group, install));
    for found in keyspaces_of(database, group) {
        if Some(&found) == keep.as_ref() {
            continue;
        }
        tracing::info!(%group, keyspace = %found, "removing unused metadata");
        let keyspace = create(database, &found)?;
        database
            .delete_keyspace(keyspace)
            .map_err(|error| engine("removing a group's unused tables", &error))?;
    }
    Ok(())
}
