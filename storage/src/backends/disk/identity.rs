//! Stores and verifies a disk's identity: a file that names the cluster and backend that own the disk. It
//! keeps a missing mount or a wrong disk from being used as this backend; see `crate::identity`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use rustix::fs::{Advice, fadvise};

use crate::backend::BackendKind;
use crate::error::Error;
use crate::identity::{ExpectedIdentity, Identity, IdentityPlace, NAME, Standing, parse};

const FILE_BEING_WRITTEN: &str = "identity.json.new";

/// Names that may be in a fresh folder.
const IGNORED: [&str; 2] = ["lost+found", FILE_BEING_WRITTEN];

const UNWRITABLE: [io::ErrorKind; 2] =
    [io::ErrorKind::StorageFull, io::ErrorKind::ReadOnlyFilesystem];

/// Verifies that the folder belongs to this backend. An empty folder is claimed, if `expect` allows that.
pub fn establish(identity: &Identity, path: &Path, expect: ExpectedIdentity) -> Result<(), Error> {
    match verify(identity, path) {
        Err(Error::IdentityMissing { .. }) => {}
        settled => return settled,
    }
    let missing = |reason| identity.missing(&place(path), reason);
    match expect {
        ExpectedIdentity::Ours => Err(missing("the cluster has used this backend before")),
        ExpectedIdentity::FreshOrOurs if !is_fresh(identity, path)? => {
            Err(missing("the directory is not empty"))
        }
        ExpectedIdentity::FreshOrOurs => {
            write(identity, path).map_err(|error| failed(identity, "write", path, error))
        }
    }
}

/// Verifies that the folder is this backend.
pub fn verify(identity: &Identity, path: &Path) -> Result<(), Error> {
    match fs::read(path.join(NAME)) {
        Ok(text) => match identity.verify(&text, &place(path))? {
            Standing::Current => Ok(()),
            Standing::Outdated => match write(identity, path) {
                // A disk that cannot be written must stay readable after a recovery. Each later check retries.
                Err(error) if UNWRITABLE.contains(&error.kind()) => Ok(()),
                written => written.map_err(|error| failed(identity, "write", path, error)),
            },
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(identity.missing(&place(path), "the file existed earlier"))
        }
        Err(error) => Err(failed(identity, "read", path, error)),
    }
}

/// Makes the next [`verify`] read the device. From the page cache, it would succeed on a dead disk.
pub fn evict_from_cache(path: &Path) {
    // `verify` reports a file that cannot be opened.
    if let Ok(file) = File::open(path.join(NAME)) {
        _ = fadvise(&file, 0, None, Advice::DontNeed);
    }
}

/// The identity of a folder, if it has one.
pub fn found_at(path: &Path) -> io::Result<Option<Identity>> {
    match fs::read(path.join(NAME)) {
        Ok(text) => parse(&text, &place(path)).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_fresh(identity: &Identity, path: &Path) -> Result<bool, Error> {
    is_empty(path).map_err(|error| failed(identity, "list", path, error))
}

/// Whether a folder holds nothing that would keep it from becoming a new disk.
pub fn is_empty(path: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        if !IGNORED.iter().any(|ignored| name == *ignored) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Writes a temporary file and renames it. A crash leaves the former state or a complete identity.
pub fn write(identity: &Identity, path: &Path) -> io::Result<()> {
    let aside = path.join(FILE_BEING_WRITTEN);
    let mut file = File::create(&aside)?;
    file.write_all(identity.to_text().as_bytes())?;
    file.sync_all()?;
    fs::rename(&aside, path.join(NAME))?;
    File::open(path)?.sync_all()
}

fn place(path: &Path) -> IdentityPlace {
    IdentityPlace { name: path.display().to_string(), kind: BackendKind::Disk }
}

fn failed(identity: &Identity, operation: &'static str, path: &Path, error: io::Error) -> Error {
    Error::file(identity.backend(), operation, path.join(NAME).display(), error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use vaultaire_proto::BackendId;

    fn ours() -> Identity {
        Identity::new("c1", BackendId(7), 1)
    }

    #[test]
    fn a_fresh_folder_becomes_ours_and_stays_ours() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("lost+found")).unwrap();
        fs::write(folder.path().join(FILE_BEING_WRITTEN), "torn by a crash").unwrap();
        establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap();
        establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap();
        establish(&ours(), folder.path(), ExpectedIdentity::Ours).unwrap();
        verify(&ours(), folder.path()).unwrap();
    }

    #[test]
    fn a_lost_disk_is_not_an_empty_one() {
        let folder = tempfile::tempdir().unwrap();
        let lost = establish(&ours(), folder.path(), ExpectedIdentity::Ours).unwrap_err();
        assert!(matches!(lost, Error::IdentityMissing { .. }), "{lost:?}");
        assert!(lost.to_string().contains("unmounted or have failed"));
        fs::write(folder.path().join("holiday.jpg"), "x").unwrap();
        let foreign = establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap_err();
        assert!(matches!(foreign, Error::IdentityMissing { .. }), "{foreign:?}");
    }

    #[test]
    fn another_backend_or_cluster_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap();
        for other in [Identity::new("c1", BackendId(8), 1), Identity::new("c2", BackendId(7), 1)] {
            let error =
                establish(&other, folder.path(), ExpectedIdentity::FreshOrOurs).unwrap_err();
            assert!(matches!(error, Error::IdentityMismatch { .. }), "{error:?}");
        }
    }

    #[test]
    fn a_later_generation_takes_the_folder_over() {
        let folder = tempfile::tempdir().unwrap();
        establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap();
        let second = Identity::new("c1", BackendId(7), 2);
        establish(&second, folder.path(), ExpectedIdentity::Ours).unwrap();
        assert_eq!(found_at(folder.path()).unwrap(), Some(second));
        let former = verify(&ours(), folder.path()).unwrap_err();
        assert!(matches!(former, Error::Superseded { .. }), "{former:?}");
    }

    #[test]
    fn later_formats_and_torn_files_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(NAME);
        fs::write(&file, r#"{"format_version": 4, "something": "else"}"#).unwrap();
        let newer = establish(&ours(), folder.path(), ExpectedIdentity::Ours).unwrap_err();
        assert!(matches!(newer, Error::FormatTooNew { found: 4, .. }), "{newer:?}");
        fs::write(&file, r#"{"format_version": 1, "clus"#).unwrap();
        let torn = establish(&ours(), folder.path(), ExpectedIdentity::FreshOrOurs).unwrap_err();
        assert!(matches!(torn, Error::Corrupt { .. }), "{torn:?}");
    }
}
