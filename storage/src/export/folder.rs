//! A local folder as the destination of an export. Each object is a file, and its key is the path.

use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::StreamExt;
use rustix::fs::XattrFlags;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use vaultaire_proto::TimeMs;

use crate::backend::ByteStream;
use crate::backends::cloud::exported::{ExistingObject, PlainObject, VersionMark};
use crate::error::Error;

/// The longest name of a file.
const NAME_BYTES_MAX: usize = 255;

/// The extended attribute with the ETag of the exported version. The file's modification time is that of the version,
/// so a later change of the file also changes its [`VersionMark`].
const ETAG_ATTRIBUTE: &str = "user.vaultaire.etag";
const ETAG_BYTES_MAX: usize = 128;

#[derive(Debug)]
pub struct Folder {
    name: String,
    path: PathBuf,
}

impl Folder {
    pub fn new(name: &str, path: &Path) -> Self {
        Self { name: name.to_owned(), path: path.to_owned() }
    }

    pub async fn read_small(&self, key: &str) -> Result<Option<Bytes>, Error> {
        match tokio::fs::read(self.path.join(key)).await {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) => Err(self.failed(key, &error)),
        }
    }

    pub async fn find(&self, key: &str) -> Result<Option<ExistingObject>, Error> {
        let path = self.file(key)?;
        let file = match tokio::fs::metadata(&path).await {
            Ok(file) if file.is_file() => file,
            Ok(_) => return Ok(None),
            Err(error) if is_missing(&error) => return Ok(None),
            Err(error) => return Err(self.failed(key, &error)),
        };
        let modified = file.modified().map_err(|error| self.failed(key, &error))?;
        let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified = TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));

        let version = read_etag(&path).and_then(|etag| VersionMark::of(&etag, modified));
        Ok(Some(ExistingObject { size_bytes: file.len(), version }))
    }

    pub async fn put(&self, object: &PlainObject, mut body: ByteStream) -> Result<(), Error> {
        let path = self.file(&object.key)?;
        let failed = |error| self.failed(&object.key, &error);
        let parent = path.parent().unwrap_or(&self.path);
        tokio::fs::create_dir_all(parent).await.map_err(failed)?;
        // The temporary file is removed if it is dropped before the rename.
        let unnamed = new_file(parent).map_err(failed)?;
        let file = unnamed.reopen().map_err(failed)?;
        let mut file = tokio::fs::File::from_std(file);
        while let Some(chunk) = body.next().await {
            file.write_all(&chunk?).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)?;
        file.sync_all().await.map_err(failed)?;

        // Not every file system has extended attributes. Without one, the next export writes the file again.
        let etag = object.etag.as_bytes();
        let _ = rustix::fs::fsetxattr(&file, ETAG_ATTRIBUTE, etag, XattrFlags::empty());

        let modified = UNIX_EPOCH + Duration::from_millis(object.modified.0);
        file.into_std().await.set_modified(modified).map_err(failed)?;
        unnamed.persist(&path).map_err(|error| failed(error.error)).map(drop)
    }

    /// The path of an object. Fails for keys that are not valid paths, or that would name another file.
    fn file(&self, key: &str) -> Result<PathBuf, Error> {
        let is_name = |name: &str| {
            !matches!(name, "" | "." | "..") && name.len() <= NAME_BYTES_MAX && !name.contains('\0')
        };
        match key.split('/').all(is_name) {
            true => Ok(self.path.join(key)),
            false => Err(self.refuse(format!("no file can have the key {key:?}"))),
        }
    }

    fn failed(&self, key: &str, error: &io::Error) -> Error {
        match error.kind() {
            ErrorKind::NotADirectory | ErrorKind::AlreadyExists | ErrorKind::IsADirectory => self
                .refuse(format!(
                    "{key:?} cannot be a file beside a folder of the same name, which other keys need"
                )),
            _ => self.refuse(format!("{key:?} in {}: {error}", self.path.display())),
        }
    }

    fn refuse(&self, reason: String) -> Error {
        Error::Config { name: self.name.clone(), reason }
    }
}

/// Creates a temporary file with the same permissions as the user's other new files.
fn new_file(folder: &Path) -> io::Result<NamedTempFile> {
    tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(folder)
}

/// `None`: the version is unknown, for whatever reason, and so the file is written again.
fn read_etag(path: &Path) -> Option<String> {
    let mut etag = [0; ETAG_BYTES_MAX];
    let length = rustix::fs::getxattr(path, ETAG_ATTRIBUTE, &mut etag[..]).ok()?;

    String::from_utf8(etag.get(..length)?.to_vec()).ok()
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
