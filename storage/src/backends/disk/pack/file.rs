//! Appends small blobs (members) to one pack file, removes them, and compacts the file. Everything here
//! blocks, and only the pack's single writer calls it.
//!
//! A crash before a sync may keep a member's table slot without its bytes, or the reverse. Such a member was
//! never acknowledged. The cleanup of its write epoch removes it, if its slot or its header has survived.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::{AtFlags, FallocateFlags, Mode, OFlags};
use rustix::io::Errno;
use vaultaire_proto::TimeMs;

use super::index::Index;
use super::table::{Entry, HEADER_BYTES, Slot, TABLE_BYTES, Table, read_padded};
use crate::backends::disk::directories::Folder;
use crate::backends::disk::layout::file_name;
use crate::backends::disk::pack_queue::NewMember;
use crate::backends::disk::root::DiskRoot;

const WRITABLE: OFlags = OFlags::RDWR.union(OFlags::CLOEXEC).union(OFlags::NOFOLLOW);
const PRIVATE: Mode = Mode::from_raw_mode(0o600);

/// How often a pack is made again because a deletion removed its empty folder.
const ATTEMPTS_MAX: usize = 8;

/// A pack with less unused space than this is not worth compacting.
const DEAD_BYTES_MIN: u64 = 32 * 1024;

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

    /// Adds members with one sync. Returns for each whether its slot and its key were free.
    pub fn append(mut self, members: &[NewMember]) -> io::Result<Vec<bool>> {
        // After a crash, a slot may point past the end of the file. Removing it would erase data appended there.
        let ends = self.table.entries().map(|entry| entry.offset + entry.length());
        let start = ends.fold(self.file.metadata()?.len().max(TABLE_BYTES), u64::max);
        let written = TimeMs(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
        let before = self.table.clone();
        let mut records = Vec::new();
        let mut added = Vec::with_capacity(members.len());

        for member in members {
            let offset = start + records.len() as u64 + HEADER_BYTES;
            let is_free = u32::try_from(offset).is_ok() && self.is_free(member.number);
            added.push(is_free);
            if is_free {
                let entry = member.entry(offset, written);
                self.table.set(&entry);
                records.reserve((HEADER_BYTES + entry.length()) as usize);
                records.extend_from_slice(&entry.encode());
                member.pieces().for_each(|piece| records.extend_from_slice(piece));
            }
        }

        let stored = self.file.write_all_at(&records, start);
        let stored = stored.and_then(|()| self.table.write(&self.file)).and_then(|()| self.sync());
        if stored.is_err() {
            self.table = before;
            let _left_to_the_sweep = self.table.write(&self.file);
            let _left_to_the_sweep = self.file.set_len(start);
        }
        if self.table.is_empty() && start == TABLE_BYTES {
            let _harmless = self.unlink();
        }
        stored.map(|()| added)
    }

    /// Removes members with one sync, and erases their bytes. Returns for each whether the pack had it.
    pub fn remove(mut self, numbers: &[u64]) -> io::Result<Vec<bool>> {
        let Index { table, is_complete } = Index::read(&self.file)?;
        let before = std::mem::replace(&mut self.table, table);
        let mut removed = Vec::new();

        for number in numbers {
            match self.table.slot(*number) {
                Slot::Taken(entry) if entry.number == *number => removed.push(entry),
                Slot::Taken(_) | Slot::Empty => continue,
                Slot::Damaged => {}
            }
            self.table.clear(*number);
        }

        if is_complete && self.table.is_empty() {
            self.unlink()?;
        } else if self.table == before && removed.is_empty() {
            // A deletion is repeated if it was killed before its sync.
            self.sync()?;
        } else if !(is_complete && self.is_half_dead()? && self.compact()?) {
            self.table.write(&self.file)?;
            removed.iter().try_for_each(|entry| self.erase(entry))?;
            self.sync()?;
        }

        if !is_complete && self.table.entries().next().is_none() {
            tracing::warn!(backend = %self.root.id, pack = self.path,
                "a pack is kept, because it has bytes that its index does not account for");
        }
        let had = |number: &u64| removed.iter().any(|entry| entry.number == *number);
        Ok(numbers.iter().map(had).collect())
    }

    fn is_free(&self, number: u64) -> bool {
        let own_file =
            rustix::fs::statat(&self.folder.descriptor, file_name(number), AtFlags::empty());
        self.table.slot(number) == Slot::Empty && matches!(own_file, Err(Errno::NOENT))
    }

    /// Syncs the file, and its folder once per process: an earlier process may have died before it did that.
    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()?;
        if self.root.packs.durable_names.get(self.path).is_none() {
            self.folder.sync()?;
            self.root.packs.durable_names.insert(self.path.to_owned(), ());
        }
        Ok(())
    }

    /// Frees the blocks that only this member uses, and zeroes its part of shared blocks.
    fn erase(&self, entry: &Entry) -> io::Result<()> {
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let Range { start, end } = entry.footprint(&self.file)?;
        rustix::fs::fallocate(&self.file, punch, start, end - start)
            .or_else(|_| self.file.write_all_at(&vec![0; (end - start) as usize], start))
    }

    fn unlink(&self) -> io::Result<()> {
        let (folder, name) = split(self.path);
        rustix::fs::unlinkat(&self.folder.descriptor, name, AtFlags::empty())?;
        self.root.open_packs.remove(self.path);
        self.folder.sync()?;
        self.root.directories.prune(folder);
        Ok(())
    }

    fn is_half_dead(&self) -> io::Result<bool> {
        let live_bytes: u64 = self.table.entries().map(|entry| HEADER_BYTES + entry.length()).sum();
        let dead_bytes = self.file.metadata()?.len().saturating_sub(TABLE_BYTES + live_bytes);
        Ok(dead_bytes >= live_bytes.max(DEAD_BYTES_MIN))
    }

    /// Replaces the file with one that has only the live members. Current readers finish in the old file.
    /// Returns false if the new file cannot be written, because deletions must still work on a full disk.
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
            let record = read_padded(&self.file, entry.offset, entry.length())?;
            let moved = Entry { offset: offset + HEADER_BYTES, ..entry };
            file.write_all_at(&[&moved.encode()[..], &record].concat(), offset)?;
            table.set(&moved);
            offset = moved.offset + moved.length();
        }
        table.write(&file)?;
        file.sync_data()
    }
}

/// The folder and the name.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

impl NewMember {
    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        self.chunks.iter().map(|chunk| &chunk[..]).chain([&self.label[..]])
    }

    fn entry(&self, offset: u64, written: TimeMs) -> Entry {
        let mut crc = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        self.pieces().for_each(|piece| crc.update(piece));

        Entry {
            number: self.number,
            offset,
            size_bytes: self.chunks.iter().map(|chunk| chunk.len() as u64).sum(),
            label_bytes: self.label.len() as u64,
            written,
            crc32c: crc.finalize() as u32,
        }
    }
}
