//! The files of the log mirror. No other node has a sole voter's log, so the journal also syncs each commit to a file
//! on a data disk. That file is a growing incremental backup.
//!
//! A file is a sequence of block-aligned frames in the format of `changes`. The first frame names the log position that
//! the file continues. A file that ends in `.open` has every entry that its node has acknowledged since. Before that
//! stops being true, the file is renamed to `.ended`, or another disk records its `failure`.

pub mod failure;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::handle::Journal;
use vaultaire_cluster::journal::mirror::{Mirror, MirrorBatch};
use vaultaire_cluster::journal::record::{BLOCK_BYTES, is_zero};
use vaultaire_proto::TimeMs;
use vaultaire_proto::wire::v1::{GroupChanges, StoredChanges};

use crate::backup::encryption::framed;
use crate::backup::{changes, history};

const FOLDER: &str = "log-mirror";
const NEW: &str = "new";
const OPEN: &str = "open";
const ENDED: &str = "ended";

const BLOCK: usize = BLOCK_BYTES as usize;

/// The file is extended with zeros in steps of this size, so that most syncs need not change its size.
const GROWTH_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub struct MirrorFile {
    pub path: PathBuf,
    pub generation: u32,
    pub began_at: TimeMs,
}

/// The decoded content of a mirror file.
#[derive(Debug)]
pub struct MirroredLog {
    pub changes: StoredChanges,
    /// Whether the file has every acknowledged entry up to the end of the log.
    pub is_complete: bool,
    /// Whether entries are lost behind a corrupt frame.
    pub is_corrupt: bool,
}

/// Tells whether the journal still writes to a file.
#[derive(Clone, Debug, Default)]
pub struct MirrorHandle(Weak<AtomicBool>);

impl MirrorHandle {
    pub fn is_attached(&self) -> bool {
        self.0.upgrade().is_some_and(|has_failed| !has_failed.load(Ordering::SeqCst))
    }
}

/// All methods block.
impl MirrorFile {
    pub fn new(disk: &Path, generation: u32, began_at: TimeMs) -> Self {
        let path = disk.join(FOLDER).join(format!("{generation}-{}.{NEW}", began_at.0));
        Self { path, generation, began_at }
    }

    /// The files on a disk, the oldest first.
    pub fn list(disk: &Path) -> Result<Vec<Self>, Error> {
        let folder = disk.join(FOLDER);
        let fail = |source| Error::file("list", &folder, source);
        if !folder.try_exists().map_err(fail)? {
            return Ok(Vec::new());
        }

        let mut found = Vec::new();
        for entry in fs::read_dir(&folder).map_err(fail)? {
            found.extend(Self::of_path(entry.map_err(fail)?.path()));
        }
        found.sort_by_key(|file| file.began_at);
        Ok(found)
    }

    fn of_path(path: PathBuf) -> Option<Self> {
        let (generation, began_ms) = path.file_stem()?.to_str()?.split_once('-')?;
        Some(Self {
            generation: generation.parse().ok()?,
            began_at: TimeMs(began_ms.parse().ok()?),
            path,
        })
    }

    /// The part of the file name that stays the same when the file is renamed.
    pub fn id(&self) -> String {
        format!("{}-{}", self.generation, self.began_at.0)
    }

    /// Whether its first frame was ever synced.
    pub fn was_attached(&self) -> bool {
        !self.has_state(NEW)
    }

    pub fn is_open(&self) -> bool {
        self.has_state(OPEN)
    }

    fn has_state(&self, state: &str) -> bool {
        self.path.extension().is_some_and(|extension| extension == state)
    }

    fn set_state(&mut self, state: &str) -> Result<(), Error> {
        let renamed = self.path.with_extension(state);
        files::rename(&self.path, &renamed)?;
        self.path = renamed;
        Ok(())
    }

    pub fn end(&mut self) -> Result<(), Error> {
        if self.is_open() { self.set_state(ENDED) } else { Ok(()) }
    }

    /// Creates the file, and makes it the journal's mirror. `start` has the preceding log positions, and no entries.
    pub fn attach(
        self,
        journal: &Journal,
        start: StoredChanges,
        cipher: Option<Arc<SecretCipher>>,
        other_disks: Vec<PathBuf>,
    ) -> Result<MirrorHandle, Error> {
        let path = self.path.clone();
        let fail = |source| Error::file("write", &path, source);
        files::create_private_dir(path.parent().unwrap_or(&path)).map_err(fail)?;

        let after =
            Vec::from_iter((0..).zip(start.groups.iter().map(|group| group.next_index - 1)));
        let has_failed = Arc::new(AtomicBool::new(false));
        let handle = MirrorHandle(Arc::downgrade(&has_failed));
        let id = self.id();
        let mut writer = FrameWriter {
            file: files::create_private(&path)?,
            name: self,
            start: Some(start),
            cipher,
            end: 0,
            size: 0,
            has_failed: Arc::clone(&has_failed),
        };

        let on_failure = move || {
            has_failed.store(true, Ordering::SeqCst);
            failure::record(&id, &other_disks);
        };
        let mirror =
            Mirror::start(Box::new(move |batch| writer.append(batch)), Box::new(on_failure));
        let attached = mirror.and_then(|mirror| journal.attach_mirror(mirror, &after));
        attached.inspect_err(|_| drop(fs::remove_file(&path))).map_err(fail)?;
        Ok(handle)
    }

    /// `None`: the first frame is corrupt.
    pub fn read(&self, cipher: Option<&SecretCipher>) -> Result<Option<MirroredLog>, Error> {
        let bytes =
            fs::read(&self.path).map_err(|source| Error::file("read", &self.path, source))?;
        let Some((mut changes, mut offset)) = read_frame(&bytes, 0, cipher) else {
            return Ok(None);
        };

        while let Some((frame, next)) = read_frame(&bytes, offset, cipher) {
            frame.groups.into_iter().for_each(|group| append_entries(&mut changes, group));
            offset = next;
        }

        let mut later = (offset..bytes.len()).step_by(BLOCK);
        let is_corrupt = later.any(|offset| read_frame(&bytes, offset, cipher).is_some());

        // An intact file ends in zeros. A bad last frame is usually torn, but may have been acknowledged.
        let has_clean_end =
            bytes.get(offset..).is_some_and(|rest| !rest.is_empty() && is_zero(rest));
        let is_complete = self.is_open() && has_clean_end;
        Ok(Some(MirroredLog { changes, is_complete, is_corrupt }))
    }
}

struct FrameWriter {
    name: MirrorFile,
    file: File,
    /// The preceding log positions, which the first frame consumes.
    start: Option<StoredChanges>,
    cipher: Option<Arc<SecretCipher>>,
    end: usize,
    size: usize,
    has_failed: Arc<AtomicBool>,
}

impl FrameWriter {
    fn append(&mut self, batch: MirrorBatch) -> io::Result<()> {
        let mut groups = BTreeMap::<u32, Vec<_>>::new();
        for (group, entry) in batch {
            groups.entry(group.into()).or_default().push(history::to_wire(entry));
        }
        let groups = groups.into_iter().map(|(group, entries)| GroupChanges {
            group,
            entries,
            ..Default::default()
        });

        let Some(mut first) = self.start.take() else {
            let written =
                self.write(&StoredChanges { groups: groups.collect(), ..Default::default() });
            // A rename succeeds even on a full disk.
            return written.inspect_err(|_| drop(self.name.end()));
        };

        groups.for_each(|group| append_entries(&mut first, group));
        self.write(&first)?;
        self.name.set_state(OPEN).map_err(io::Error::other)
    }

    fn write(&mut self, frame: &StoredChanges) -> io::Result<()> {
        let mut bytes = framed(&changes::encode(frame, self.cipher.as_deref()));
        let length = bytes.len().next_multiple_of(BLOCK);
        let growth = if self.end + length >= self.size { GROWTH_BYTES } else { 0 };
        bytes.resize(length + growth, 0);

        self.file.write_all_at(&bytes, self.end as u64)?;
        self.file.sync_data()?;
        if self.file.metadata()?.nlink() == 0 {
            return Err(io::Error::new(io::ErrorKind::NotFound, "its file was deleted"));
        }

        self.size = self.size.max(self.end + bytes.len());
        self.end += length;
        Ok(())
    }
}

impl Drop for FrameWriter {
    /// The journal may have stopped waiting for a write that then succeeded.
    fn drop(&mut self) {
        if self.has_failed.load(Ordering::SeqCst) {
            _ = self.name.end();
        }
    }
}

/// Returns the frame at an offset, and the offset of the next one.
fn read_frame(
    bytes: &[u8],
    offset: usize,
    cipher: Option<&SecretCipher>,
) -> Option<(StoredChanges, usize)> {
    let (length, rest) = bytes.get(offset..)?.split_first_chunk()?;
    let frame = rest.get(..u32::from_be_bytes(*length) as usize)?;
    let next = offset + (length.len() + frame.len()).next_multiple_of(BLOCK);
    Some((changes::decode(frame, cipher)?, next))
}

/// Appends as Raft does: a known entry changes nothing, and a different one replaces the rest of the log.
fn append_entries(log: &mut StoredChanges, new: GroupChanges) {
    let Some(known) = log.groups.get_mut(new.group as usize) else { return };
    let first_index = known.next_index - known.entries.len() as u64;

    for entry in new.entries {
        let index = history::index_of(&entry);
        if !(first_index..=known.next_index).contains(&index) {
            continue;
        }

        let place = (index - first_index) as usize;
        if known.entries.get(place).is_none_or(|former| former.id != entry.id) {
            known.entries.truncate(place);
            known.entries.push(entry);
            known.next_index = index + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_cluster::journal::disk::RealDisk;
    use vaultaire_cluster::journal::{Entry, Identity, Options, Position};

    use super::*;

    fn append(journal: &Journal, index: u64) {
        let (done, synced) = std::sync::mpsc::channel();
        let entry = Entry { position: Position { term: 1, index }, payload: vec![7; 100].into() };
        journal.append(0, vec![entry], Box::new(move |result| done.send(result).unwrap()));
        synced.recv().unwrap().unwrap();
    }

    fn journal(folder: &Path) -> Journal {
        let options = Options {
            segment_bytes: 1 << 20,
            ..Options::new(Identity { cluster: [1; 16], node: 1 })
        };
        Journal::open(Arc::new(RealDisk), &folder.join("journal"), options).unwrap().0
    }

    #[test]
    fn a_mirror_has_each_acknowledged_entry_and_is_complete_only_while_intact() {
        let folder = tempfile::tempdir().unwrap();
        let journal = journal(folder.path());
        (1..=3).for_each(|index| append(&journal, index));

        let groups = vec![GroupChanges { next_index: 2, ..Default::default() }];
        let start = StoredChanges { groups, ..Default::default() };
        MirrorFile::new(folder.path(), 1, TimeMs(5))
            .attach(&journal, start, None, Vec::new())
            .unwrap();

        let file = MirrorFile::list(folder.path()).unwrap().remove(0);
        let read = || {
            let log = file.read(None).unwrap().unwrap();
            (log.changes.groups[0].entries.len() as u64, log.is_complete, log.is_corrupt)
        };
        for index in 4..=6 {
            append(&journal, index);
            assert_eq!(read(), (index - 1, true, false));
        }

        let intact = fs::read(&file.path).unwrap();
        for (frame, expected) in [(2, (3, false, true)), (3, (4, false, false))] {
            let mut bytes = intact.clone();
            bytes[frame * BLOCK + 50] ^= 1;
            fs::write(&file.path, bytes).unwrap();
            assert_eq!(read(), expected);
        }

        fs::write(&file.path, &intact[..2 * BLOCK]).unwrap();
        assert_eq!(read(), (3, false, false));
    }

    #[test]
    fn a_deleted_mirror_is_detached_by_the_next_entry() {
        let folder = tempfile::tempdir().unwrap();
        let journal = journal(folder.path());
        append(&journal, 1);

        let groups = vec![GroupChanges { next_index: 2, ..Default::default() }];
        let start = StoredChanges { groups, ..Default::default() };
        let file = MirrorFile::new(folder.path(), 1, TimeMs(5));
        let handle = file.attach(&journal, start, None, Vec::new()).unwrap();
        assert!(handle.is_attached());

        fs::remove_dir_all(folder.path().join(FOLDER)).unwrap();
        append(&journal, 2);
        assert!(!handle.is_attached());
    }

    #[test]
    fn a_failed_mirror_is_reported_before_the_acknowledgment_and_stops_no_write() {
        let folder = tempfile::tempdir().unwrap();
        let journal = journal(folder.path());

        let disks = [folder.path().join("missing"), folder.path().to_owned()];
        let on_failure = Box::new(move || failure::record("1-5", &disks));
        let sink = |batch: MirrorBatch| {
            if batch.is_empty() { Ok(()) } else { Err(io::Error::other("full")) }
        };
        journal.attach_mirror(Mirror::start(Box::new(sink), on_failure).unwrap(), &[]).unwrap();

        append(&journal, 1);
        assert_eq!(failure::recorded(folder.path()).unwrap(), ["1-5"]);
        append(&journal, 2);
    }
}
