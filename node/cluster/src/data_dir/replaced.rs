//! Sets aside the metadata files that a repair or a restore replaces. Only an operator deletes them.

use std::path::{Path, PathBuf};

use vaultaire_proto::Clock;

use crate::data_dir::files;
use crate::error::Error;
use crate::runtime::clock::SystemClock;

pub fn folder(data_dir: &Path) -> PathBuf {
    data_dir.join("replaced")
}

/// Moves those of the named entries that exist, in this order.
pub fn set_aside(data_dir: &Path, names: &[&str]) -> Result<(), Error> {
    let kept = folder(data_dir).join(SystemClock.now().0.to_string());

    for name in names.iter().filter(|name| data_dir.join(name).exists()) {
        files::create_private_dir(&kept).map_err(|source| Error::file("create", &kept, source))?;
        files::rename(&data_dir.join(name), &kept.join(name))?;
    }
    Ok(())
}
