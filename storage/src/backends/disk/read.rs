//! Reads blobs. Bytes in the page cache are read on the caller's thread. The kernel refuses such a
//! read if it would wait for the disk, and only then is a blocking thread used. Large blobs are
//! read chunk by chunk, so a slow reader holds one chunk and no thread.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, Mode};
use rustix::io::Errno;
use vaultaire_proto::BackendKey;

use super::layout::BlobLocation;
use super::pack;
use super::pack::table::Record;
use super::root::{DiskRoot, IoKind};
use crate::backend::{BlobReader, ByteStream, one_chunk_stream, resolve_range};
use crate::backends::disk::page_cache::{open_cached, read_cached};
use crate::error::Error;

/// Up to this size, a blob in the page cache is read as one chunk.
const SINGLE_CHUNK_BYTES: u64 = 64 * 1024;

/// The size of the chunks that a blocking thread reads from the disk.
const DISK_CHUNK_BYTES: u64 = 512 * 1024;

pub enum FoundBlob {
    Member(Record),
    File { file: File, size_bytes: u64 },
}

/// Looks in the blob's pack, and then for its own file, which is found even if the pack is damaged.
pub async fn find(root: &Arc<DiskRoot>, key: &BackendKey) -> Result<FoundBlob, Error> {
    if let Ok(Some(record)) = pack::read::member(root, key).await {
        return Ok(FoundBlob::Member(record));
    }

    match Box::pin(open(root, key)).await {
        Ok((file, size_bytes)) => Ok(FoundBlob::File { file, size_bytes }),
        Err(error) => {
            // This also reports an error that the first look into the pack has met.
            let member = Box::pin(pack::read::lost_member(root, key)).await?;
            member.map(FoundBlob::Member).ok_or(error)
        }
    }
}

async fn open(root: &Arc<DiskRoot>, key: &BackendKey) -> Result<(File, u64), Error> {
    let path = BlobLocation::of(key).path();
    match open_cached(root, &path) {
        Err(Errno::AGAIN) => {}
        opened => return with_size(root, key, opened),
    }
    let key = key.clone();
    root.blocking(IoKind::Read, "get", move |root| {
        let opened =
            rustix::fs::openat(root.directories.top(), &path, root.read_flags, Mode::empty());
        with_size(root, &key, opened)
    })
    .await
}

pub async fn get(
    root: &Arc<DiskRoot>,
    key: &BackendKey,
    range: Option<Range<u64>>,
) -> Result<BlobReader, Error> {
    let (file, size_bytes) = match find(root, key).await? {
        FoundBlob::File { file, size_bytes } => (file, size_bytes),
        FoundBlob::Member(Record { bytes, .. }) => {
            let size_bytes = bytes.len() as u64;
            let range = resolve_range(range, size_bytes)?;
            let stream = one_chunk_stream(bytes.slice(range.start as usize..range.end as usize));
            return Ok(BlobReader { size_bytes, range, stream });
        }
    };
    let range = resolve_range(range, size_bytes)?;
    let length = range.end - range.start;
    if length <= SINGLE_CHUNK_BYTES && root.tries_cache.load(Ordering::Relaxed) {
        let chunk = read_cached(root, &file, range.start, length);
        if chunk.len() as u64 == length {
            return Ok(BlobReader { size_bytes, range, stream: one_chunk_stream(chunk) });
        }
    }
    if length > DISK_CHUNK_BYTES {
        let _advice = rustix::fs::fadvise(&file, 0, None, Advice::Sequential);
    }
    let (root, key, file) = (root.clone(), key.clone(), Arc::new(file));
    let reader = Reader { root, key, file, offset: range.start, end: range.end };
    Ok(BlobReader { size_bytes, range, stream: reader.into_stream() })
}

fn with_size(
    root: &DiskRoot,
    key: &BackendKey,
    opened: Result<OwnedFd, Errno>,
) -> Result<(File, u64), Error> {
    let failed = |error: io::Error| Error::file(root.id, "open", key.as_str(), error);
    match opened {
        Ok(descriptor) => {
            let file = File::from(descriptor);
            let size_bytes = file.metadata().map_err(failed)?.len();
            Ok((file, size_bytes))
        }
        Err(Errno::NOENT | Errno::NOTDIR | Errno::NAMETOOLONG) => {
            Err(Error::NotFound { backend: root.id, key: key.clone() })
        }
        Err(error) => Err(failed(error.into())),
    }
}

struct Reader {
    root: Arc<DiskRoot>,
    key: BackendKey,
    file: Arc<File>,
    offset: u64,
    end: u64,
}

impl Reader {
    fn into_stream(self) -> ByteStream {
        Box::pin(futures::stream::try_unfold(self, |mut reader| async move {
            if reader.offset >= reader.end {
                return Ok(None);
            }
            let chunk = reader.next().await?;
            reader.offset += chunk.len() as u64;
            Ok(Some((chunk, reader)))
        }))
    }

    async fn next(&mut self) -> Result<Bytes, Error> {
        let left = self.end - self.offset;
        if self.root.tries_cache.load(Ordering::Relaxed) {
            let chunk = read_cached(&self.root, &self.file, self.offset, left);
            if !chunk.is_empty() {
                return Ok(chunk);
            }
        }
        let (file, key, offset) = (self.file.clone(), self.key.clone(), self.offset);
        let length = left.min(DISK_CHUNK_BYTES);
        self.root
            .blocking(IoKind::Read, "get", move |root| read_disk(root, &key, &file, offset, length))
            .await
    }
}

fn read_disk(
    root: &DiskRoot,
    key: &BackendKey,
    file: &File,
    offset: u64,
    length: u64,
) -> Result<Bytes, Error> {
    let length = usize::try_from(length).expect("a chunk fits into memory");
    // Not zeroed first, which would be one more pass over every byte.
    let mut buffer = Vec::with_capacity(length);
    while buffer.len() < length {
        let position = offset + buffer.len() as u64;
        match rustix::io::pread(file, spare_capacity(&mut buffer), position) {
            Ok(0) => {
                return Err(Error::Corrupt {
                    subject: format!("blob {key} of backend {}", root.id),
                    reason: "its file ends early".to_owned(),
                });
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(Error::file(root.id, "read", key.as_str(), error.into())),
        }
    }
    // A vector may have more room than was asked for, and the file may be longer.
    buffer.truncate(length);
    Ok(Bytes::from(buffer))
}
