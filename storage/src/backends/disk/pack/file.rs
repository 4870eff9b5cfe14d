//! Changes the file of one pack. Everything here blocks, and only the pack's one writer calls it.
//!
//! A crash before a sync may keep a slot without its bytes, or the reverse. Such a member was never
//! acknowledged: it fails its checksum, and the sweep of its epoch removes it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rustix::fs::{AtFlags, FallocateFlags, Mode, OFlags};
use rustix::io::Errno;
use vaultaire_proto::TimeMs;

use super::table::{Entry, Slot, TABLE_BYTES, Table, read_padded};
use crate::backends::disk::directories::Folder;
use crate::backends::disk::layout::file_name;
use crate::backends::disk::root::DiskRoot;

const WRITABLE: OFlags = OFlags::RDWR.union(OFlags::CLOEXEC).union(OFlags::NOFOLLOW);
const PRIVATE: Mode = Mode::from_raw_mode(0o600);

/// How often a pack is made again because a deletion removed its empty folder.
const ATTEMPTS_MAX: usize = 8;

/// Less dead room than this is not worth writing a pack anew.
const DEAD_BYTES_MIN: u64 = 32 * 1024;

#[derive(Debug)]
pub struct NewMember {
    pub number: u64,
    pub chunks: Vec<Bytes>,
    pub label: Vec<u8>,
}

pub struct PackFile<'disk> {
    root: &'disk DiskRoot,
    path: &'disk str,
    folder: Arc<Folder>,
    file: File,
    table: Table,
}

impl<'disk> PackFile<'disk> {
    pub fn open(root: &'disk DiskRoot, path: &'disk str) -> io::Result<Option<Self>> {
        match root.directories.existing(split(path).0)? {
            Some(folder) => Self::open_in(root, path, folder, WRITABLE),
            None => Ok(None),
        }
    }

    pub fn open_or_make(root: &'disk DiskRoot, path: &'disk str) -> io::Result<Self> {
        for _attempt in 0..ATTEMPTS_MAX {
            let folder = root.directories.ensure(split(path).0)?;
            match Self::open_in(root, path, folder, WRITABLE | OFlags::CREATE)? {
                Some(pack) => return Ok(pack),
                None => root.directories.forget(split(path).0),
            }
        }
        Err(Errno::NOENT.into())
    }

    fn open_in(
        root: &'disk DiskRoot,
        path: &'disk str,
        folder: Arc<Folder>,
        flags: OFlags,
    ) -> io::Result<Option<Self>> {
        let file = match rustix::fs::openat(&folder.descriptor, split(path).1, flags, PRIVATE) {
            Err(Errno::NOENT) => return Ok(None),
            opened => File::from(opened?),
        };
        let table = Table::read(&file)?;
        if table.is_empty() {
            root.packs.durable_names.remove(path);
        }
        Ok(Some(Self { root, path, folder, file, table }))
    }

    /// Adds members with one sync. Tells for each whether its slot and its key were free.
    pub fn append(mut self, members: &[NewMember]) -> io::Result<Vec<bool>> {
        // A slot may point behind the end of a file that a crash has cut. Its removal would erase what is there.
        let ends = self.table.entries().map(|entry| entry.offset + entry.length());
        let start = ends.fold(self.file.metadata()?.len().max(TABLE_BYTES), u64::max);
        let written = TimeMs(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
        let (before, mut pieces, mut offset) = (self.table.clone(), Vec::new(), start);
        let mut added = Vec::with_capacity(members.len());
        for NewMember { number, chunks, label } in members {
            let is_free = u32::try_from(offset).is_ok() && self.is_free(*number);
            added.push(is_free);
            if is_free {
                let mut crc = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
                let own = chunks.iter().map(|chunk| &chunk[..]).chain([&label[..]]);
                pieces.extend(own.inspect(|piece| crc.update(piece)));
                let entry = Entry {
                    number: *number,
                    offset,
                    size_bytes: chunks.iter().map(|chunk| chunk.len() as u64).sum(),
                    label_bytes: label.len() as u64,
                    written,
                    crc32c: crc.finalize() as u32,
                };
                self.table.set(&entry);
                offset += entry.length();
            }
        }
        let stored = self.file.write_all_at(&pieces.concat(), start);
        let stored = stored.and_then(|()| self.table.write(&self.file)).and_then(|()| self.sync());
        if stored.is_err() {
            self.table = before;
            let _left_to_the_sweep = self.table.write(&self.file);
        }
        if self.table.is_empty() {
            let _harmless = self.unlink();
        }
        stored.map(|()| added)
    }

    /// Removes members with one sync, and erases their bytes. Tells for each whether the pack had it.
    pub fn remove(mut self, numbers: &[u64]) -> io::Result<Vec<bool>> {
        let (before, mut removed) = (self.table.clone(), Vec::new());
        for number in numbers {
            match self.table.slot(*number) {
                Slot::Taken(entry) if entry.number == *number => removed.push(entry),
                Slot::Taken(_) | Slot::Empty => continue,
                Slot::Damaged => {}
            }
            self.table.clear(*number);
        }
        if self.table.is_empty() {
            self.unlink()?;
        } else if self.table == before {
            // A deletion is repeated if it was killed before its sync.
            self.sync()?;
        } else if !(self.is_half_dead()? && self.compact()?) {
            self.table.write(&self.file)?;
            removed.iter().try_for_each(|entry| self.erase(entry))?;
            self.sync()?;
        }
        let had = |number: &u64| removed.iter().any(|entry| entry.number == *number);
        Ok(numbers.iter().map(had).collect())
    }

    fn is_free(&self, number: u64) -> bool {
        let own_file =
            rustix::fs::statat(&self.folder.descriptor, file_name(number), AtFlags::empty());
        self.table.slot(number) == Slot::Empty && matches!(own_file, Err(Errno::NOENT))
    }

    /// An earlier process may have been killed before it synced the name, so that is known only in memory.
    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()?;
        if self.root.packs.durable_names.get(self.path).is_none() {
            self.folder.sync()?;
            self.root.packs.durable_names.insert(self.path.to_owned(), ());
        }
        Ok(())
    }

    /// Frees the blocks that the member has alone, and zeroes its share of others.
    fn erase(&self, entry: &Entry) -> io::Result<()> {
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        rustix::fs::fallocate(&self.file, punch, entry.offset, entry.length())
            .or_else(|_| self.file.write_all_at(&vec![0; entry.length() as usize], entry.offset))
    }

    fn unlink(&self) -> io::Result<()> {
        let (folder, name) = split(self.path);
        rustix::fs::unlinkat(&self.folder.descriptor, name, AtFlags::empty())?;
        self.root.open_packs.remove(self.path);
        self.folder.sync()?;
        self.root.directories.prune(folder);
        Ok(())
    }

    /// Nobody knows where the bytes of a damaged slot are, so all are kept while there is one.
    fn is_half_dead(&self) -> io::Result<bool> {
        let live_bytes: u64 = self.table.entries().map(|entry| entry.length()).sum();
        let dead_bytes = self.file.metadata()?.len().saturating_sub(TABLE_BYTES + live_bytes);
        Ok(dead_bytes >= live_bytes.max(DEAD_BYTES_MIN) && self.table.damaged() == 0)
    }

    /// Replaces the file by one with only the members. Readers finish in the former one. Returns false if
    /// that cannot be written: a full disk must go on deleting.
    fn compact(&self) -> io::Result<bool> {
        let (incoming, aside) = (&self.root.incoming, self.root.incoming_name());
        if let Err(error) = self.write_members(&aside) {
            tracing::debug!(pack = self.path, %error, "a pack is not compacted");
            let _until_the_next_start = rustix::fs::unlinkat(incoming, &aside, AtFlags::empty());
            return Ok(false);
        }
        self.root.packs.durable_names.remove(self.path);
        rustix::fs::renameat(incoming, &aside, &self.folder.descriptor, split(self.path).1)?;
        self.root.open_packs.remove(self.path);
        self.folder.sync().map(|()| true)
    }

    /// Checksums are carried over, so that damage stays visible.
    fn write_members(&self, aside: &str) -> io::Result<()> {
        let flags = WRITABLE | OFlags::CREATE | OFlags::EXCL;
        let file = File::from(rustix::fs::openat(&self.root.incoming, aside, flags, PRIVATE)?);
        let (mut table, mut offset) = (self.table.clone(), TABLE_BYTES);
        for entry in self.table.entries() {
            file.write_all_at(&read_padded(&self.file, entry.offset, entry.length())?, offset)?;
            table.set(&Entry { offset, ..entry });
            offset += entry.length();
        }
        table.write(&file)?;
        file.sync_data()
    }
}

/// The folder and the name.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}
