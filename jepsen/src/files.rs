//! Copies folders, and finds the files with object data. It assumes only that these lie below a folder
//! `blobs`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// The folders of metadata backups and of their incremental backups, which hold no object data.
const BACKUP_FOLDERS: [&str; 2] = ["blobs/b", "blobs/l"];

pub fn copy(from: &Path, to: &Path) -> Result<(), Error> {
    fs::create_dir_all(to).map_err(Error::file("create", to))?;
    for entry in fs::read_dir(from).map_err(Error::file("list", from))? {
        let entry = entry.map_err(Error::file("list", from))?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        match entry.file_type().map_err(Error::file("look at", &source))?.is_dir() {
            true => copy(&source, &target)?,
            false => {
                fs::copy(&source, &target).map_err(Error::file("copy", &source))?;
            }
        }
    }
    Ok(())
}

/// The non-empty files below any folder `blobs`, which hold object data.
pub fn blobs(data: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut folders = vec![(data.to_owned(), false)];
    let mut found = Vec::new();
    while let Some((folder, is_blobs)) = folders.pop() {
        if BACKUP_FOLDERS.iter().any(|backups| folder.ends_with(backups)) {
            continue;
        }

        let entries = match fs::read_dir(&folder) {
            Ok(entries) => entries,
            // The garbage collector deleted the folder meanwhile.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            Err(error) => return Err(Error::file("list", &folder)(error)),
        };
        for entry in entries.filter_map(Result::ok) {
            let Ok(metadata) = entry.metadata() else { continue };
            if metadata.is_dir() {
                folders.push((entry.path(), is_blobs || entry.file_name() == "blobs"));
            } else if is_blobs && metadata.len() > 0 {
                found.push(entry.path());
            }
        }
    }
    Ok(found)
}
