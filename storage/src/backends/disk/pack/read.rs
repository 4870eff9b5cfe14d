//! Reads small blobs (members) from disk packs. Readers take no lock: bytes never move within a file, and a
//! member's table slot and its bytes are read through the same descriptor.

use std::fs::File;
use std::io;
use std::sync::Arc;

use rustix::fs::Mode;
use rustix::io::Errno;
use vaultaire_proto::BackendKey;

use super::PackSlot;
use super::index::Index;
use super::table::{Record, SLOT_BYTES, Slot, Table};
use crate::backends::disk::page_cache::{open_cached, read_cached};
use crate::backends::disk::root::{DiskRoot, IoKind};
use crate::error::Error;

/// A member that is deleted during a read looks damaged. The second attempt finds that it is gone.
const LOOKS: usize = 2;

/// A read that misses the page cache makes the kernel fetch the page. On a busy node, the page has
/// usually arrived when the other requests have had their turn, which saves two switches of threads.
/// Both the slot and the member may miss.
const CACHE_RETRIES: usize = 2;

/// `None`: no pack has this blob.
pub async fn member(root: &Arc<DiskRoot>, key: &BackendKey) -> Result<Option<Record>, Error> {
    let Some(seat) = PackSlot::of(key) else { return Ok(None) };
    if let Ok(found) = from_cache(root, &seat) {
        return Ok(found);
    }

    for _retry in 0..CACHE_RETRIES {
        tokio::task::yield_now().await;
        if let Ok(found) = from_cache(root, &seat) {
            return Ok(found);
        }
    }

    let key = key.clone();
    Box::pin(
        root.blocking(IoKind::Read, "get", move |root| from_disk(root, &seat, &key, Table::read)),
    )
    .await
}

/// Looks for a member that the table of its pack has lost. This may read the whole pack.
pub async fn lost_member(root: &Arc<DiskRoot>, key: &BackendKey) -> Result<Option<Record>, Error> {
    let Some(seat) = PackSlot::of(key) else { return Ok(None) };
    let key = key.clone();
    let rebuild = |file: &File| Ok(Index::read(file)?.table);
    root.blocking(IoKind::Read, "get", move |root| from_disk(root, &seat, &key, rebuild)).await
}

/// The number and the size of each member of the pack at this path. Blocks.
pub fn sizes(root: &DiskRoot, path: &str) -> io::Result<Vec<(u64, u64)>> {
    let Some(file) = open(root, path)? else { return Ok(Vec::new()) };
    Ok(Index::read(&file)?.table.entries().map(|entry| (entry.number, entry.size_bytes)).collect())
}

/// The size of a pack, if it has bytes that its index does not account for. Blocks.
pub fn size_if_unindexed(root: &DiskRoot, path: &str) -> io::Result<Option<u64>> {
    let Some(file) = open(root, path)? else { return Ok(None) };
    let size_bytes = file.metadata()?.len();
    Ok((!Index::read(&file)?.is_complete).then_some(size_bytes))
}

/// Whether a pack is known to have this blob. Blocks.
pub fn has(root: &DiskRoot, key: &BackendKey) -> bool {
    PackSlot::of(key)
        .is_some_and(|seat| matches!(from_disk(root, &seat, key, Table::read), Ok(Some(_))))
}

/// The page cache cannot answer the lookup, so the disk must be read.
struct AskDisk;

fn from_cache(root: &DiskRoot, seat: &PackSlot) -> Result<Option<Record>, AskDisk> {
    if let Some(file) = root.open_packs.get(&seat.path) {
        // The file may have been deleted or replaced since, so only a member that it has counts.
        if !rustix::fs::fstat(&file).is_ok_and(|stat| stat.st_nlink > 0) {
            root.open_packs.remove(&seat.path);
        } else if let found @ Some(_) = from_cached_file(root, &file, seat)? {
            return Ok(found);
        }
    }
    let file = match open_cached(root, &seat.path) {
        Ok(descriptor) => File::from(descriptor),
        Err(Errno::NOENT) => return Ok(None),
        Err(_) => return Err(AskDisk),
    };
    let found = from_cached_file(root, &file, seat);
    if !matches!(found, Ok(None)) {
        root.open_packs.insert(seat.path.clone(), Arc::new(file));
    }
    found
}

fn from_cached_file(
    root: &DiskRoot,
    file: &File,
    seat: &PackSlot,
) -> Result<Option<Record>, AskDisk> {
    let slot = read_cached(root, file, Slot::place(seat.number).start as u64, SLOT_BYTES as u64);
    match (slot.len() == SLOT_BYTES).then(|| Slot::decode(&slot)) {
        Some(Slot::Taken(entry)) if entry.number == seat.number => {
            let bytes = read_cached(root, file, entry.offset, entry.length());
            entry.check(bytes).map(Some).ok_or(AskDisk)
        }
        Some(Slot::Taken(_) | Slot::Empty) => Ok(None),
        Some(Slot::Damaged) | None => Err(AskDisk),
    }
}

fn from_disk(
    root: &DiskRoot,
    seat: &PackSlot,
    key: &BackendKey,
    read_table: fn(&File) -> io::Result<Table>,
) -> Result<Option<Record>, Error> {
    let failed = |error| Error::file(root.id, "read the pack of", key.as_str(), error);
    let Some(file) = open(root, &seat.path).map_err(failed)? else { return Ok(None) };
    for _look in 0..LOOKS {
        match read_table(&file).map_err(failed)?.slot(seat.number) {
            Slot::Taken(entry) if entry.number == seat.number => {
                if let Some(record) = entry.read(&file).map_err(failed)? {
                    return Ok(Some(record));
                }
            }
            Slot::Taken(_) | Slot::Empty => return Ok(None),
            Slot::Damaged => {}
        }
    }
    Err(Error::Corrupt {
        subject: format!("blob {key} of backend {}", root.id),
        reason: format!("it does not have the checksum that its pack {} records", seat.path),
    })
}

fn open(root: &DiskRoot, path: &str) -> io::Result<Option<File>> {
    match rustix::fs::openat(root.directories.top(), path, root.read_flags, Mode::empty()) {
        Ok(descriptor) => Ok(Some(descriptor.into())),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::NAMETOOLONG) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
