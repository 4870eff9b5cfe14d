//! Creates the output directory of `vaultaire simulate --setup` atomically. It never replaces existing files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use vaultaire_cluster::error::Error;

pub struct SetupDirectory(PathBuf);

impl SetupDirectory {
    /// Fails if the directory could not be created, so that the error comes before the long simulation.
    pub fn new(path: &Path) -> Result<Self, Error> {
        if path.symlink_metadata().is_ok() {
            return Err(Error::Usage(format!(
                "--setup {} already exists: name a new directory",
                path.display()
            )));
        }

        let directory = Self(path.to_owned());
        drop(directory.draft()?);
        Ok(directory)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn write(&self, files: &BTreeMap<String, String>) -> Result<(), Error> {
        let failed = |source| Error::file("write", &self.0, source);
        let draft = self.draft()?;

        for (name, text) in files {
            fs::write(draft.path().join(name), text).map_err(failed)?;
        }
        fs::rename(draft.path(), &self.0).map_err(failed)
    }

    /// A temporary directory on the same file system.
    fn draft(&self) -> Result<TempDir, Error> {
        let parent = self.0.parent().filter(|parent| !parent.as_os_str().is_empty());
        let draft = tempfile::tempdir_in(parent.unwrap_or(Path::new(".")));
        draft.map_err(|source| Error::file("create", &self.0, source))
    }
}
