//! Manages a disk's folders below `blobs/`: each is created once, made durable before use, and removed when
//! empty. A folder is accessed by its descriptor, never its path. If it is removed and created again, a
//! writer therefore cannot rename a file into one folder and sync the other.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::{AtFlags, Mode, OFlags};
use rustix::io::Errno;

use super::group_sync::GroupSync;
use super::layout::join;

/// How many folders a disk keeps open. When there are more, all are closed, and the next use of each
/// costs one fsync per level.
const FOLDERS_OPEN_MAX: usize = 256;

/// How many packs all disks keep open: those of 8 million small objects. Each takes the kernel about 1 KiB.
const PACKS_OPEN_MAX: usize = 65_536;

/// The process's limit on open files is divided by these to limit open folders and packs. The rest stays
/// available, because the Raft journal stops the process if it cannot open a file.
const FOLDERS_PART: usize = 32;
const PACKS_PART: usize = 8;

/// How many folders one disk keeps open in a process that may open `files` files.
pub fn folders_open_max(files: usize) -> usize {
    FOLDERS_OPEN_MAX.min(files / FOLDERS_PART)
}

/// How many packs all disks of such a process keep open.
pub fn packs_open_max(files: usize) -> usize {
    PACKS_OPEN_MAX.min(files / PACKS_PART)
}

pub(super) fn open_files_limit() -> usize {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}

/// How often creating a folder is retried because another task removed an empty parent.
const ATTEMPTS_MAX: usize = 8;

const FOLDER: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// An open folder. If it comes from [`Directories::ensure`], it is durable in its parents.
#[derive(Debug)]
pub struct Folder {
    pub descriptor: OwnedFd,
    group: GroupSync,
}

impl Folder {
    /// Makes the names in this folder durable. Concurrent callers share a flush.
    pub fn sync(&self) -> io::Result<()> {
        self.group.sync(|| Ok(rustix::fs::fsync(&self.descriptor)?))
    }
}

#[derive(Debug)]
pub struct Directories {
    top: Arc<Folder>,
    open: Mutex<HashMap<String, Arc<Folder>>>,
    /// Held while folders are created, so that none is used before its parent was flushed.
    making: Mutex<()>,
    open_max: usize,
}

impl Directories {
    pub fn new(top: OwnedFd) -> Self {
        let top = Arc::new(Folder { descriptor: top, group: GroupSync::default() });
        let open_max = folders_open_max(open_files_limit());
        Self { top, open: Mutex::default(), making: Mutex::default(), open_max }
    }

    /// The folder that contains all others.
    pub fn top(&self) -> &OwnedFd {
        &self.top.descriptor
    }

    /// Opens a folder. It and its parents are created if missing, and made durable.
    pub fn ensure(&self, path: &str) -> io::Result<Arc<Folder>> {
        if let Some(folder) = self.cached(path) {
            return Ok(folder);
        }
        let _making = self.making.lock();
        for _attempt in 0..ATTEMPTS_MAX {
            match self.make(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => self.forget(path),
                settled => return settled,
            }
        }
        Err(Errno::NOENT.into())
    }

    /// Opens a folder only if it exists. It is not kept open, because it may not be durable in its
    /// parents, which writers need.
    pub fn existing(&self, path: &str) -> io::Result<Option<Arc<Folder>>> {
        if let Some(folder) = self.cached(path) {
            return Ok(Some(folder));
        }
        match rustix::fs::openat(self.top(), path, FOLDER, Mode::empty()) {
            Ok(descriptor) => {
                Ok(Some(Arc::new(Folder { descriptor, group: GroupSync::default() })))
            }
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Closes a folder and its parents, after one of them was found to be removed.
    pub fn forget(&self, mut path: &str) {
        let mut open = self.open.lock();
        while !path.is_empty() {
            open.remove(path);
            path = parent(path).0;
        }
    }

    /// Removes a folder and its parents as far as they are empty. If a crash undoes that, an empty
    /// folder remains, which is harmless.
    pub fn prune(&self, mut path: &str) {
        while !path.is_empty() {
            if rustix::fs::unlinkat(self.top(), path, AtFlags::REMOVEDIR).is_err() {
                return;
            }
            self.open.lock().remove(path);
            path = parent(path).0;
        }
    }

    fn cached(&self, path: &str) -> Option<Arc<Folder>> {
        if path.is_empty() {
            return Some(self.top.clone());
        }
        self.open.lock().get(path).cloned()
    }

    /// Creates a folder and its parents. A folder that exists but is not cached may never have been
    /// flushed, so its parent is flushed in either case.
    fn make(&self, path: &str) -> io::Result<Arc<Folder>> {
        if let Some(folder) = self.cached(path) {
            return Ok(folder);
        }
        let (above, name) = parent(path);
        let above = self.make(above)?;
        let descriptor = open_or_make(&above.descriptor, name)?;
        above.sync()?;
        let folder = Arc::new(Folder { descriptor, group: GroupSync::default() });
        let mut open = self.open.lock();
        if open.len() >= self.open_max {
            open.clear();
        }
        open.insert(path.to_owned(), folder.clone());
        Ok(folder)
    }
}

/// Splits a path into its parent, empty at the top, and its last name.
fn parent(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Opens a folder inside another, and creates it if it is missing.
pub fn open_or_make(above: &OwnedFd, name: &str) -> io::Result<OwnedFd> {
    match rustix::fs::mkdirat(above, name, Mode::from_raw_mode(0o700)) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(rustix::fs::openat(above, name, FOLDER, Mode::empty())?)
}

/// Calls `visit` for every entry of a folder, with its name and whether it is a folder.
pub fn each_entry(top: &OwnedFd, path: &str, mut visit: impl FnMut(&str, bool)) -> io::Result<()> {
    let path = join(path, ".");
    let folder = match rustix::fs::openat(top, &path, FOLDER, Mode::empty()) {
        Ok(folder) => folder,
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    for entry in rustix::fs::Dir::new(folder)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().to_str() else {
            continue;
        };
        let kind = match entry.file_type() {
            rustix::fs::FileType::Unknown => {
                let stat =
                    rustix::fs::statat(top, format!("{path}/{name}"), AtFlags::SYMLINK_NOFOLLOW)?;
                rustix::fs::FileType::from_raw_mode(stat.st_mode)
            }
            known => known,
        };
        visit(name, kind.is_dir());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> (tempfile::TempDir, Directories) {
        let folder = tempfile::tempdir().unwrap();
        let top = rustix::fs::open(folder.path(), FOLDER, Mode::empty()).unwrap();
        (folder, Directories::new(top))
    }

    #[test]
    fn a_removed_folder_is_made_anew() {
        let (folder, directories) = tree();
        let first = directories.ensure("a/b/c").unwrap();
        std::fs::remove_dir_all(folder.path().join("a")).unwrap();
        // The cache still has the folder. The caller's rename fails, and it calls `forget`.
        assert!(Arc::ptr_eq(&first, &directories.ensure("a/b/c").unwrap()));
        directories.forget("a/b/c");
        let second = directories.ensure("a/b/c").unwrap();
        assert!(!Arc::ptr_eq(&first, &second));
        assert!(folder.path().join("a/b/c").is_dir());
    }

    #[test]
    fn pruning_stops_at_what_is_in_use() {
        let (folder, directories) = tree();
        directories.ensure("a/b/c").unwrap();
        directories.ensure("a/d").unwrap();
        directories.prune("a/b/c");
        assert!(!folder.path().join("a/b").exists());
        assert!(folder.path().join("a/d").is_dir());
        assert!(directories.existing("a/b/c").unwrap().is_none());
        assert!(directories.existing("a/d").unwrap().is_some());
    }

    #[test]
    fn looking_at_folders_makes_none_and_keeps_none_open() {
        let (folder, directories) = tree();
        std::fs::create_dir_all(folder.path().join("a/b")).unwrap();
        directories.ensure("kept").unwrap();
        assert!(directories.existing("a/b").unwrap().is_some());
        assert!(directories.existing("a/c/d").unwrap().is_none());
        assert!(!folder.path().join("a/c").exists());
        let open = directories.open.lock();
        assert_eq!(open.keys().collect::<Vec<_>>(), ["kept"]);
    }

    #[test]
    fn the_cache_of_open_folders_is_bounded() {
        let (_folder, directories) = tree();
        for number in 0..FOLDERS_OPEN_MAX + 10 {
            directories.ensure(&format!("n{number}")).unwrap();
        }
        assert!(directories.open.lock().len() <= FOLDERS_OPEN_MAX);
    }
}
