//! The async side of writing a blob to a disk. A small body is collected, and written by one call on a
//! blocking thread. A large one is written in batches, each while the next is received, so a slow sender
//! holds no thread, and at most two batches are in memory. The file operations are in `upload.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures::StreamExt;
use futures::future::{Either, select};
use vaultaire_proto::BackendKey;

use super::Disk;
use super::pack::{self, MEMBER_BYTES_MAX};
use super::read::{self, FoundBlob};
use super::root::{DiskRoot, IoKind};
use super::upload::{CommitRace, Upload};
use crate::backend::{BlobAttributes, ByteStream, ExpectedLength, StoredBlob, one_chunk_stream};
use crate::error::Error;
use crate::label;
use crate::pipeline::checksum::crc64nvme_of;

/// Bodies up to this size are written by one call, larger ones in batches of it.
const BATCH_BYTES: u64 = 1024 * 1024;

/// Limits the chunks in a batch, since each costs memory beyond its bytes.
const BATCH_CHUNKS_MAX: usize = 1024;

#[derive(Debug, Default)]
struct Batch {
    chunks: Vec<Bytes>,
    size_bytes: u64,
    is_last: bool,
}

/// Writes a body under a key that was never used.
pub async fn put(
    disk: &Disk,
    key: &BackendKey,
    attributes: &BlobAttributes,
    size_hint: Option<u64>,
    mut body: ByteStream,
) -> Result<StoredBlob, Error> {
    let root = &disk.root;
    let length = ExpectedLength { key, expected_bytes: size_hint };
    let batch = next_batch(&mut body).await?;
    if batch.is_last {
        length.check(batch.size_bytes)?;
        let Batch { chunks, size_bytes, .. } = batch;
        let label = label::encode(&attributes.with_checksum(|| crc64nvme_of(&chunks)));
        let fits_pack = size_bytes <= MEMBER_BYTES_MAX && disk.writes_packs.load(Ordering::Relaxed);
        if fits_pack && pack::writer::add(root, key, &chunks, &label).await? {
            return Ok(StoredBlob { size_bytes });
        }
        let write = move |root: &_, key: &_| Upload::create(root)?.write(key, &chunks);
        return finish(root, key, label, write).await;
    }
    length.check_so_far(batch.size_bytes)?;
    let mut crc = Box::new(Digest::new(CrcAlgorithm::Crc64Nvme));
    let upload = write_batches(root, length, body, batch, &mut crc).await?;
    let label = label::encode(&attributes.with_checksum(|| crc.finalize()));
    finish(root, key, label, move |_root, _key| Ok(upload)).await
}

pub async fn copy(
    disk: &Disk,
    from: &BackendKey,
    to: &BackendKey,
    attributes: &BlobAttributes,
) -> Result<StoredBlob, Error> {
    match read::find(&disk.root, from).await? {
        FoundBlob::Member(record) => {
            put(disk, to, attributes, None, one_chunk_stream(record.bytes)).await
        }
        FoundBlob::File { file, .. } => {
            let write = move |root: &_, to: &_| Upload::create(root)?.write_file(to, &file);
            finish(&disk.root, to, label::encode(attributes), write).await
        }
    }
}

/// Writes the remaining bytes, syncs the file and renames it to its key. If the caller cancels meanwhile,
/// no blob is left.
async fn finish(
    root: &Arc<DiskRoot>,
    key: &BackendKey,
    label: Vec<u8>,
    write: impl FnOnce(&Arc<DiskRoot>, &BackendKey) -> Result<Upload, Error> + Send + 'static,
) -> Result<StoredBlob, Error> {
    let mut guard =
        AbandonGuard { root: root.clone(), key: key.clone(), race: Arc::default(), is_armed: true };
    let (race, key, own) = (guard.race.clone(), key.clone(), root.clone());
    let outcome = root
        .blocking(IoKind::Write, "put", move |_root| {
            write(&own, &key)?.labelled(&label).commit(&key, &race)
        })
        .await;
    // A put that timed out may still store the blob, like one whose caller cancelled.
    guard.is_armed = outcome.is_err();
    outcome
}

/// Removes a blob that was stored after its caller went away.
struct AbandonGuard {
    root: Arc<DiskRoot>,
    key: BackendKey,
    race: Arc<CommitRace>,
    is_armed: bool,
}

impl Drop for AbandonGuard {
    fn drop(&mut self) {
        if !self.is_armed || !self.race.abandon() {
            return;
        }
        let key = self.key.clone();
        self.root.aside("an abandoned blob is left to garbage collection", move |root| {
            if let Err(error) = root.remove(&key) {
                tracing::warn!(%key, %error, "an abandoned blob is left to garbage collection");
            }
        });
    }
}

/// Writes each batch while the next one is read.
async fn write_batches(
    root: &Arc<DiskRoot>,
    length: ExpectedLength<'_>,
    mut body: ByteStream,
    first: Batch,
    crc: &mut Digest,
) -> Result<Upload, Error> {
    let mut received_bytes = first.size_bytes;
    let mut upload = None;
    let mut batch = first;
    loop {
        let is_last = batch.is_last;
        batch.chunks.iter().for_each(|chunk| crc.update(chunk));
        let writing = Box::pin(write_batch(root, length.key, upload.take(), batch.chunks));
        if is_last {
            let written = writing.await?;
            return match length.check(received_bytes) {
                Ok(()) => Ok(written),
                Err(error) => Err(abandon(root, written, error).await),
            };
        }
        let reading = Box::pin(next_batch(&mut body));
        let (read, written) = match select(reading, writing).await {
            Either::Left((read, writing)) => (read, writing.await?),
            // A write that failed is reported at once, however slow the sender is.
            Either::Right((written, reading)) => {
                let written = written?;
                (reading.await, written)
            }
        };
        let checked = read.and_then(|next| {
            received_bytes = received_bytes.saturating_add(next.size_bytes);
            length.check_so_far(received_bytes).map(|()| next)
        });
        match checked {
            Ok(next) => (upload, batch) = (Some(written), next),
            Err(error) => return Err(abandon(root, written, error).await),
        }
    }
}

async fn write_batch(
    root: &Arc<DiskRoot>,
    key: &BackendKey,
    upload: Option<Upload>,
    chunks: Vec<Bytes>,
) -> Result<Upload, Error> {
    let (own, key) = (root.clone(), key.clone());
    root.blocking(IoKind::Write, "put", move |_root| {
        let upload = upload.map_or_else(|| Upload::create(&own), Ok)?;
        upload.write(&key, &chunks)
    })
    .await
}

/// Removes the unfinished file before the error is reported.
async fn abandon(root: &Arc<DiskRoot>, upload: Upload, error: Error) -> Error {
    let removed = root.blocking(IoKind::Write, "put", move |_root| {
        upload.discard();
        Ok(())
    });
    match removed.await {
        Ok(()) => error,
        Err(stopped) => stopped,
    }
}

async fn next_batch(body: &mut ByteStream) -> Result<Batch, Error> {
    let mut batch = Batch::default();
    while batch.size_bytes < BATCH_BYTES && batch.chunks.len() < BATCH_CHUNKS_MAX {
        match body.next().await.transpose()? {
            Some(chunk) if chunk.is_empty() => {}
            Some(chunk) => {
                batch.size_bytes += chunk.len() as u64;
                batch.chunks.push(chunk);
            }
            None => {
                batch.is_last = true;
                break;
            }
        }
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::super::settings::Settings;
    use super::*;
    use crate::identity::ExpectedIdentity;

    /// Its caller has stored the blob elsewhere meanwhile, and nobody would know this one.
    #[tokio::test]
    async fn a_put_that_was_abandoned_leaves_nothing_when_the_disk_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings::of_test(folder.path(), ExpectedIdentity::FreshOrOurs);
        let mut root = DiskRoot::open(folder.path(), &settings.into()).unwrap();
        root.write_probe.hangs_after = Duration::from_millis(300);
        let (root, key) = (Arc::new(root), BackendKey::parse("w/1").unwrap());
        // A folder in its place makes the probe fail, as a disk does that refuses writes.
        std::fs::create_dir(folder.path().join("incoming/probe")).unwrap();
        let (thaw, frozen) = mpsc::channel::<()>();
        let put = finish(&root, &key, Vec::new(), move |root, key| {
            let _thawed = frozen.recv();
            Upload::create(root)?.write(key, &[Bytes::from_static(b"x")])
        });
        assert!(put.await.is_err());
        drop(thaw);
        // It ends when it has given up its share of the disk.
        while Arc::strong_count(&root) > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(folder.path().join("blobs/w").is_dir(), "it was written");
        assert!(!folder.path().join("blobs/w/@1").exists());
    }
}
