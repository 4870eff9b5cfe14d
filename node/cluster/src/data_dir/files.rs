//! Small files of the data directory: replaced as a whole, durable, and private if they hold
//! secrets. Journal, tables and blobs have their own file handling.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::data_dir::recovery_hints;
use crate::error::Error;

/// The most that is read of a small file; no node writes a larger one.
pub const SMALL_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    Owner,
    Everyone,
}

impl Readers {
    fn mode(self) -> u32 {
        match self {
            Self::Owner => 0o600,
            Self::Everyone => 0o644,
        }
    }
}

pub fn absolute(path: &Path) -> Result<PathBuf, Error> {
    std::path::absolute(path).map_err(|source| Error::file("resolve", path, source))
}

/// Creates a directory with its parents; only its owner can open it. The entry of each new
/// directory is synced: if a crash loses it, the synced files below are lost as well.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let made: Vec<&Path> = path.ancestors().take_while(|above| !exists(above)).collect();
    fs::create_dir_all(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
    made.iter().rev().try_for_each(|folder| sync_parent(folder))
}

/// The last ancestor of a relative path is empty, and means the current directory.
fn exists(path: &Path) -> bool {
    path.as_os_str().is_empty() || path.exists()
}

/// Makes the name of a file or directory durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => File::open(".")?.sync_all(),
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

/// Creates a file that only its owner can read, and never replaces one.
pub fn create_private(path: &Path) -> Result<File, Error> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(Readers::Owner.mode());
    options.open(path).map_err(|source| Error::file("create", path, source))
}

/// Replaces a file atomically: after a crash it holds the old bytes or the new ones.
pub fn write(path: &Path, bytes: &[u8], readers: Readers) -> Result<(), Error> {
    replace(path, bytes, readers).map_err(|source| Error::file("write", path, source))
}

fn replace(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(readers.mode());
    let mut file = options.open(&temporary)?;
    // The file may be left over from a crash, with other permissions.
    file.set_permissions(fs::Permissions::from_mode(readers.mode()))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

/// Removes a directory with its contents, if it exists.
pub fn remove_dir(path: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(Error::file("remove", path, source))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Moves a file or directory durably.
pub fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    let moved =
        fs::rename(from, to).and_then(|()| sync_parent(to)).and_then(|()| sync_parent(from));
    moved.map_err(|source| Error::file("move", from, source))
}

/// Whether an error is about the file itself, and not about permissions or a lack of resources.
pub fn shows_damage(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        None | Some(libc::ENOENT | libc::EEXIST | libc::EINVAL | libc::EIO | libc::EBADMSG)
    )
}

/// Reads a small file; `None` where there is none.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let fail = |source| Error::file("read", path, source);
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fail(error)),
    };
    let mut bytes = Vec::new();
    file.take(SMALL_FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(fail)?;
    Ok(Some(bytes))
}

/// Reads a small JSON file; `None` where there is none.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    let Some(bytes) = read(path)? else { return Ok(None) };
    match serde_json::from_slice(&bytes) {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(damaged(path.to_owned(), format!("not a valid node file ({error})"))),
    }
}

pub fn damaged(path: PathBuf, problem: String) -> Error {
    Error::Damaged { path, problem, advice: recovery_hints::RESTORE_OR_REJOIN }
}

pub fn write_json<T: Serialize>(path: &Path, value: &T, readers: Readers) -> Result<(), Error> {
    let mut bytes = serde_json::to_vec_pretty(value)
        .map_err(|error| Error::file("write", path, io::Error::other(error)))?;
    bytes.push(b'\n');
    write(path, &bytes, readers)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_secret_file_is_for_its_owner_alone_also_when_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        fs::write(folder.path().join("secret.new"), b"left over").unwrap();
        for content in [b"one".as_slice(), b"two"] {
            write(&path, content, Readers::Owner).unwrap();
            assert_eq!(read(&path).unwrap().unwrap(), content);
            let mode = fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        assert!(!folder.path().join("secret.new").exists());
    }

    #[test]
    fn directories_are_made_with_their_parents_and_the_last_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a").join("b");
        create_private_dir(&path).unwrap();
        create_private_dir(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        let file = folder.path().join("file");
        fs::write(&file, b"").unwrap();
        assert!(create_private_dir(&file.join("below")).is_err());
        assert!(sync_parent(Path::new("relative")).is_ok() && exists(Path::new("")));
    }

    #[test]
    fn an_absent_file_is_not_an_error_and_a_damaged_one_is() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x.json");
        assert!(read_json::<u32>(&path).unwrap().is_none());
        fs::write(&path, b"{").unwrap();
        let error = read_json::<u32>(&path).unwrap_err().to_string();
        assert!(error.contains("vaultaire cluster restore"), "{error}");
    }
}
