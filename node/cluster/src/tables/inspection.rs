//! Reports what the metadata tables of a stopped node contain, and whether they are corrupt, without changing them.
//!
//! The LSM engine fjall has no read-only mode, and deletes files that it considers leftovers. It is therefore
//! opened on a directory of hard links. Its files are immutable, except for the journals, which `tail` checks first.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use bytes::Buf;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions};
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::state::{self, clock, key};
use vaultaire_proto::tables::{MemTables, Tables};
use vaultaire_proto::{GroupId, TimeMs};
use xxhash_rust::xxh3::Xxh3;

use super::continuity::{self, Links};
use super::meta::{META_KEY, Meta};
use super::on_disk;
use super::tail::{self, BadTail};
use crate::data_dir::files;
use crate::error::Error;
use crate::tables::failure_marker::FAILURE_MARKER;

/// A larger group is read whole only after a failure. Its blocks have checksums, so a read that meets
/// corruption stops the process.
const ALWAYS_VERIFIED_BYTES_MAX: u64 = 64 << 20;

/// What the tables have of one group.
#[derive(Clone, Debug, Default)]
pub struct GroupState {
    pub meta: Meta,
    pub clock: TimeMs,
    pub cluster: Option<ClusterRow>,
}

/// Returns the state of each group, the control group first, or a description of the corruption. The
/// outer error means that the tables could not be examined. Blocks.
pub fn inspect(directory: &Path) -> Result<Result<Vec<GroupState>, String>, Error> {
    let copy = directory.with_extension("inspected");
    link_copy(directory, &copy)?;

    // fjall panics on some corrupt files.
    let found = std::panic::catch_unwind(|| read_groups(&copy));
    files::remove_dir(&copy)?;

    let groups = match found {
        Ok(Ok(groups)) => groups,
        Ok(Err(Error::Damaged { path, problem, .. })) => {
            let path = directory.join(path.strip_prefix(&copy).unwrap_or(&path));
            return Ok(Err(format!("{} is {problem}", path.display())));
        }
        Ok(Err(Error::RowsNewer { found, supported, .. })) => {
            return Err(Error::RowsNewer { path: directory.to_owned(), found, supported });
        }
        Ok(Err(Error::File { path, source, .. })) if files::shows_damage(&source) => {
            return Ok(Err(format!("{} cannot be read: {source}", path.display())));
        }
        Ok(Err(error)) => return Err(error),
        Err(_) => return Ok(Err(format!("{} cannot be opened", directory.display()))),
    };

    // A marker that stays only costs time at the next start.
    _ = fs::remove_file(directory.join(FAILURE_MARKER));
    Ok(Ok(groups))
}

/// Makes a copy that can be written without changing the original. Blocks.
pub fn writable_copy(directory: &Path, copy: &Path) -> Result<(), Error> {
    files::remove_dir(copy)?;
    let copied = link_files(directory, copy, Purpose::Writing);
    copied.map_err(|source| Error::file("copy", directory, source))
}

fn link_copy(directory: &Path, copy: &Path) -> Result<(), Error> {
    files::remove_dir(copy)?;
    let copied = link_files(directory, copy, Purpose::Reading);
    copied.map_err(|source| Error::file("copy", directory, source))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// fjall only removes the zeros at the end of an intact journal, so the journal can be a link too.
    Reading,
    Writing,
}

fn link_files(from: &Path, to: &Path, purpose: Purpose) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if !from.try_exists()? {
        return Ok(());
    }
    fs::set_permissions(to, from.metadata()?.permissions())?;

    for entry in fs::read_dir(from)? {
        let source = entry?.path();
        let target = to.join(source.file_name().unwrap_or_default());
        let is_journal = source.extension().is_some_and(|extension| extension == "jnl");
        let needs_copy = source.ends_with("lock") || (is_journal && purpose == Purpose::Writing);

        if source.is_dir() {
            link_files(&source, &target, purpose)?;
        } else if needs_copy || fs::hard_link(&source, &target).is_err() {
            fs::copy(&source, &target)?;
            File::open(&target)?.sync_all()?;
        }
    }

    if purpose == Purpose::Writing { File::open(to)?.sync_all() } else { Ok(()) }
}

fn read_groups(directory: &Path) -> Result<Vec<GroupState>, Error> {
    let rows = directory.join("rows");
    if let Some(tail) = BadTail::find(&rows)? {
        tail.cut()?;
    }
    verify_manifests(&rows.join("keyspaces"))?;
    let links = tail::read_links(&rows)?;

    // Without worker threads, fjall neither flushes nor compacts.
    let builder = Database::builder(&rows).worker_threads_unchecked(0);
    let files_max = super::files_max(crate::tables::limits::open_files_max());
    let database = builder.max_cached_files(Some(files_max)).open();
    let database = database.map_err(|error| of_fjall(&rows, error))?;

    // Nothing reads these files but a compaction, whose failure would stop the process.
    if database.keyspace_exists(continuity::KEYSPACE) {
        let keyspace = database.keyspace(continuity::KEYSPACE, KeyspaceCreateOptions::default);
        verify_tables(&keyspace.map_err(|error| of_fjall(&rows, error))?)?;
    }

    let control = read_group(&database, &links, directory, GroupId::CONTROL)?;
    let shards = control.cluster.as_ref().map_or(0, |cluster| cluster.shards);
    let mut groups = vec![control];
    for shard in (1..=shards).map(GroupId) {
        groups.push(read_group(&database, &links, directory, shard)?);
    }
    Ok(groups)
}

fn read_group(
    database: &Database,
    links: &Links,
    directory: &Path,
    group: GroupId,
) -> Result<GroupState, Error> {
    let Some(name) = on_disk::current_install(database, directory, group)?
        .map(|install| on_disk::name(group, install))
    else {
        return Ok(GroupState::default());
    };

    let fail = |error| of_fjall(directory, error);
    let keyspace = database.keyspace(&name, KeyspaceCreateOptions::default).map_err(fail)?;
    if links.has_gap(&keyspace) {
        let problem = format!("missing a part of its journal, with changes of group {group}");
        return Err(files::damaged(directory.join("rows"), problem));
    }
    if keyspace.disk_space() <= ALWAYS_VERIFIED_BYTES_MAX || directory.join(FAILURE_MARKER).exists()
    {
        verify_tables(&keyspace)?;
    }

    let Some(meta) = keyspace.get(META_KEY).map_err(fail)? else {
        return Ok(GroupState::default());
    };
    let meta = Meta::decode(&meta, directory)?;

    let mut rows = MemTables::default();
    for row_key in [key::cluster(), key::clock()] {
        if let Some(value) = keyspace.get(&row_key).map_err(fail)? {
            rows.put(row_key, value.to_vec());
        }
    }
    Ok(GroupState { meta, clock: clock::get(&rows).0, cluster: state::cluster(&rows) })
}

/// Each keyspace's file `current` has the number and the checksum of its list of tables. fjall writes that
/// checksum, but does not verify it.
fn verify_manifests(keyspaces: &Path) -> Result<(), Error> {
    if !keyspaces.exists() {
        return Ok(());
    }

    let fail = |source| Error::file("list", keyspaces, source);
    for entry in fs::read_dir(keyspaces).map_err(fail)? {
        let pointer = entry.map_err(fail)?.path().join("current");
        let Some(bytes) = files::read(&pointer)? else { continue };

        let mut fields = bytes.as_slice();
        let (Ok(number), Ok(checksum)) = (fields.try_get_u64_le(), fields.try_get_u128_le()) else {
            return Err(files::damaged(pointer, "truncated".to_owned()));
        };
        verify_file(&pointer.with_file_name(format!("v{number}")), checksum)?;
    }
    Ok(())
}

fn verify_tables(keyspace: &Keyspace) -> Result<(), Error> {
    let version = keyspace.tree.current_version();
    version
        .iter_tables()
        .try_for_each(|table| verify_file(&table.path, table.checksum().into_u128()))
}

fn verify_file(path: &Path, checksum: u128) -> Result<(), Error> {
    let fail = |source| Error::file("read", path, source);
    let mut file = File::open(path).map_err(fail)?;

    let mut hash = Xxh3::new();
    let mut buffer = vec![0; 1 << 20];
    while let length @ 1.. = file.read(&mut buffer).map_err(fail)? {
        hash.update(&buffer[..length]);
    }

    if hash.digest128() != checksum {
        return Err(files::damaged(path.to_owned(), "corrupt".to_owned()));
    }
    Ok(())
}

fn of_fjall(path: &Path, error: fjall::Error) -> Error {
    match error {
        fjall::Error::Io(source) | fjall::Error::Storage(fjall::LsmError::Io(source)) => {
            Error::file("read", path, source)
        }
        other => files::damaged(path.to_owned(), format!("corrupt ({other})")),
    }
}
