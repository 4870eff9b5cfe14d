//! Writes one body to a file in `incoming`, which is renamed once it is durable. Everything here
//! blocks, and runs on blocking threads; `put.rs` decides when.

use std::fs::File;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use rustix::fs::{Advice, AtFlags, Mode, OFlags, RenameFlags};
use rustix::io::Errno;
use tracing::warn;
use vaultaire_proto::BackendKey;

use super::directories::Folder;
use super::layout::BlobLocation;
use super::root::DiskRoot;
use super::{label, pack};
use crate::backend::StoredBlob;
use crate::error::Error;

/// After how many bytes the kernel is asked to start writing, so that the last fsync is quick.
const WRITEBACK_STEP_BYTES: u64 = 2 * 1024 * 1024;

/// How far back the kernel is asked to drop written pages, since writing them takes a while.
const WRITEBACK_LAG_BYTES: u64 = 16 * 1024 * 1024;

/// How often a rename is retried because a deletion removed the emptied folder.
const ATTEMPTS_MAX: usize = 8;

/// A file that is being written. It is removed if it is dropped before its commit.
#[derive(Debug)]
pub struct Upload {
    root: Arc<DiskRoot>,
    name: String,
    file: File,
    size_bytes: u64,
    written_back_bytes: u64,
    /// Whether the file was removed, or renamed.
    is_gone: bool,
}

impl Upload {
    pub fn create(root: &Arc<DiskRoot>) -> Result<Self, Error> {
        let name = root.incoming_name();
        let flags =
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let opened = rustix::fs::openat(&root.incoming, &name, flags, Mode::from_raw_mode(0o600));
        let file = opened
            .map_err(|error| Error::file(root.id, "create", "an incoming file", error.into()))?;
        Ok(Self {
            root: root.clone(),
            name,
            file: File::from(file),
            size_bytes: 0,
            written_back_bytes: 0,
            is_gone: false,
        })
    }

    /// Appends chunks. On failure the file is removed before this returns.
    pub fn write(mut self, key: &BackendKey, chunks: &[Bytes]) -> Result<Self, Error> {
        for chunk in chunks {
            if let Err(error) = self.file.write_all(chunk) {
                let failure = self.failed("write", key, error);
                self.remove();
                return Err(failure);
            }
            self.size_bytes += chunk.len() as u64;
        }
        self.start_writeback();
        Ok(self)
    }

    /// Appends the content of a whole file, in the cheapest way that the kernel has.
    pub fn write_file(mut self, key: &BackendKey, source: &File) -> Result<Self, Error> {
        match io::copy(&mut &*source, &mut self.file) {
            Ok(copied) => {
                self.size_bytes += copied;
                Ok(self)
            }
            Err(error) => {
                let failure = self.failed("copy", key, error);
                self.remove();
                Err(failure)
            }
        }
    }

    /// Attaches the blob's label, which names its object.
    pub fn labelled(self, label: &[u8]) -> Self {
        label::write(&self.file, label);
        self
    }

    /// Syncs the file and renames it to its key, unless the key is taken or the caller has cancelled. On any
    /// failure the file is removed before this returns.
    pub fn commit(mut self, key: &BackendKey, race: &CommitRace) -> Result<StoredBlob, Error> {
        let location = BlobLocation::of(key);
        let published = self
            .file
            .sync_data()
            .map_err(|error| self.failed("flush", key, error))
            .and_then(|()| self.publish(key, &location));
        let folder = match published {
            Ok(folder) => folder,
            Err(error) => {
                self.remove();
                return Err(error);
            }
        };
        self.is_gone = true;
        if let Err(error) = folder.sync() {
            withdraw(&folder, &location);
            return Err(self.failed("flush the folder of", key, error));
        }
        if !race.settle() {
            withdraw(&folder, &location);
            return Err(Error::Stopped { operation: "put" });
        }
        Ok(StoredBlob { size_bytes: self.size_bytes })
    }

    pub fn discard(mut self) {
        self.remove();
    }

    fn publish(&self, key: &BackendKey, location: &BlobLocation) -> Result<Arc<Folder>, Error> {
        if pack::read::has(&self.root, key) {
            return Err(Error::AlreadyExists { backend: self.root.id, key: key.clone() });
        }
        for _attempt in 0..ATTEMPTS_MAX {
            let folder = self
                .root
                .directories
                .ensure(&location.folder)
                .map_err(|error| self.failed("make the folder of", key, error))?;
            match rename_to_free_name(&self.root.incoming, &self.name, &folder, &location.file) {
                Ok(()) => return Ok(folder),
                Err(Errno::EXIST) => {
                    return Err(Error::AlreadyExists { backend: self.root.id, key: key.clone() });
                }
                Err(Errno::NOENT) => self.root.directories.forget(&location.folder),
                Err(error) => return Err(self.failed("rename", key, error.into())),
            }
        }
        Err(self.failed("rename", key, Errno::NOENT.into()))
    }

    /// Asks the kernel to start writing dirty pages, without waiting for them, and to drop written
    /// ones. Otherwise a large body would push blobs that are read out of the page cache. Dropped
    /// pages are also the cheapest to reuse for the rest of the body.
    fn start_writeback(&mut self) {
        if self.size_bytes - self.written_back_bytes < WRITEBACK_STEP_BYTES {
            return;
        }
        let from = self.written_back_bytes.saturating_sub(WRITEBACK_LAG_BYTES);
        let length = NonZeroU64::new(self.size_bytes - from);
        let _advice = rustix::fs::fadvise(&self.file, from, length, Advice::DontNeed);
        self.written_back_bytes = self.size_bytes;
    }

    fn remove(&mut self) {
        self.is_gone = true;
        if let Err(error) = rustix::fs::unlinkat(&self.root.incoming, &self.name, AtFlags::empty())
        {
            warn!(backend = %self.root.id, name = self.name, %error, "a partial upload file remains until the next start");
        }
    }

    fn failed(&self, operation: &'static str, key: &BackendKey, error: io::Error) -> Error {
        Error::file(self.root.id, operation, key.as_str(), error)
    }
}

impl Drop for Upload {
    /// The file is still there only if the future of a put was dropped. Removing a large file takes
    /// long, so the thread that drops it does not do it.
    fn drop(&mut self) {
        if self.is_gone {
            return;
        }
        let name = std::mem::take(&mut self.name);
        self.root.aside("an abandoned upload file remains until the next start", move |root| {
            if let Err(error) = rustix::fs::unlinkat(&root.incoming, &name, AtFlags::empty()) {
                warn!(backend = %root.id, name, %error, "an abandoned upload file remains until the next start");
            }
        });
    }
}

/// Decides the race between storing a blob and its caller cancelling. Both set the flag, and the second
/// one removes the blob.
#[derive(Debug, Default)]
pub struct CommitRace(AtomicBool);

impl CommitRace {
    /// The blob is durable. Returns false if the caller is gone, and the blob must be removed.
    fn settle(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    /// The caller is gone. Returns true if the blob is stored already and must be removed.
    pub fn abandon(&self) -> bool {
        self.0.swap(true, Ordering::AcqRel)
    }
}

/// Unlinks a blob that was just renamed into place. Only the writer whose rename succeeded does this.
fn withdraw(folder: &Folder, location: &BlobLocation) {
    if let Err(error) = rustix::fs::unlinkat(&folder.descriptor, &location.file, AtFlags::empty()) {
        warn!(file = location.file, %error, "an unacknowledged blob is left to garbage collection");
    }
}

/// Renames without replacing. Where that is not supported, a hard link refuses a taken name too.
fn rename_to_free_name(
    from: &std::os::fd::OwnedFd,
    name: &str,
    folder: &Folder,
    file: &str,
) -> Result<(), Errno> {
    let to = &folder.descriptor;
    match rustix::fs::renameat_with(from, name, to, file, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            rustix::fs::linkat(from, name, to, file, AtFlags::empty())?;
            rustix::fs::unlinkat(from, name, AtFlags::empty())
        }
        settled => settled,
    }
}

#[cfg(test)]
mod tests {
    use super::super::settings::Settings;
    use super::*;
    use crate::identity::ExpectedIdentity;

    fn disk() -> (tempfile::TempDir, Arc<DiskRoot>, BackendKey) {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings::of_test(folder.path(), ExpectedIdentity::FreshOrOurs);
        let root = Arc::new(DiskRoot::open(folder.path(), &settings.into()).unwrap());
        (folder, root, BackendKey::parse("w/c/1").unwrap())
    }

    fn written(root: &Arc<DiskRoot>, key: &BackendKey) -> Upload {
        Upload::create(root).unwrap().write(key, &[Bytes::from_static(b"x")]).unwrap()
    }

    #[test]
    fn a_full_disk_leaves_nothing_behind() {
        let (folder, root, key) = disk();
        let mut upload = Upload::create(&root).unwrap();
        // Every write to this device fails with ENOSPC, from the kernel itself.
        upload.file = File::options().write(true).open("/dev/full").unwrap();
        let error = upload.write(&key, &[Bytes::from_static(b"x")]).unwrap_err();
        assert!(matches!(error, Error::Full { .. }), "{error:?}");
        assert_eq!(std::fs::read_dir(folder.path().join("incoming")).unwrap().count(), 0);
    }

    #[test]
    fn an_abandoned_commit_takes_its_name_back() {
        let (folder, root, key) = disk();
        let race = CommitRace::default();
        assert!(!race.abandon(), "nothing was there yet");
        let error = written(&root, &key).commit(&key, &race).unwrap_err();
        assert!(matches!(error, Error::Stopped { .. }), "{error:?}");
        assert!(!folder.path().join("blobs/w/c/@1").exists());

        let race = CommitRace::default();
        written(&root, &key).commit(&key, &race).unwrap();
        assert!(race.abandon(), "the caller learns that the blob is there and removes it");
    }

    #[test]
    fn a_folder_removed_under_the_writer_is_made_anew() {
        let (folder, root, key) = disk();
        root.directories.ensure("w/c").unwrap();
        std::fs::remove_dir_all(folder.path().join("blobs/w")).unwrap();
        let stored = written(&root, &key).commit(&key, &CommitRace::default()).unwrap();
        assert_eq!(stored.size_bytes, 1);
        assert_eq!(std::fs::read(folder.path().join("blobs/w/c/@1")).unwrap(), b"x");
    }
}
