//! Opens and reads files without blocking, if the page cache has them.

use std::fs::File;
use std::io::IoSliceMut;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rustix::fs::{Mode, ResolveFlags};
use rustix::io::{Errno, ReadWriteFlags};

use crate::backends::disk::root::DiskRoot;

/// The largest chunk that is copied from the page cache on the caller's thread, in some 20 µs.
const CACHED_CHUNK_BYTES: u64 = 128 * 1024;

/// Fails with `AGAIN` if it would wait for the disk.
pub fn open_cached(root: &DiskRoot, path: &str) -> Result<OwnedFd, Errno> {
    if !root.tries_cache.load(Ordering::Relaxed) {
        return Err(Errno::AGAIN);
    }
    let top = root.directories.top();
    rustix::fs::openat2(top, path, root.read_flags, Mode::empty(), ResolveFlags::CACHED)
}

/// Reads at most `length` bytes from the page cache, or none if it does not have them.
pub fn read_cached(root: &DiskRoot, file: &File, offset: u64, length: u64) -> Bytes {
    let length = usize::try_from(length.min(CACHED_CHUNK_BYTES)).expect("a chunk fits into memory");
    let mut buffer = vec![0; length];
    let mut filled = 0;
    while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        let position = offset + filled as u64;
        let mut slices = [IoSliceMut::new(rest)];
        match rustix::io::preadv2(file.as_fd(), &mut slices, position, ReadWriteFlags::NOWAIT) {
            Ok(0) | Err(Errno::AGAIN) => break,
            Ok(read) => filled += read,
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                // This file system cannot tell what is cached.
                root.tries_cache.store(false, Ordering::Relaxed);
                break;
            }
            // The blocking read that follows meets the same error and reports it.
            Err(_failure) => break,
        }
    }
    buffer.truncate(filled);
    Bytes::from(buffer)
}
