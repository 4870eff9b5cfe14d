//! The file that names a Raft group's current fjall keyspace, which changes with each snapshot install. It is
//! replaced atomically (temporary file, sync, rename, directory sync), so a group has its old rows or its new ones.

use std::path::{Path, PathBuf};

use vaultaire_proto::GroupId;

use crate::data_dir::files::{self, Readers};
use crate::data_dir::recovery_hints;
use crate::error::Error;

const MAGIC: &str = "vaultaire-install";

pub fn path(directory: &Path, group: GroupId) -> PathBuf {
    directory.join(format!("group-{group}.current"))
}

/// The number of a group's current keyspace, or `None` if it never had one.
pub fn read(directory: &Path, group: GroupId) -> Result<Option<u64>, Error> {
    let Some(bytes) = files::read(&path(directory, group))? else { return Ok(None) };
    match parse(&bytes) {
        Some(install) => Ok(Some(install)),
        None => Err(damaged(directory, group, "not a pointer to a keyspace".to_owned())),
    }
}

/// The error for a pointer that cannot be followed.
pub fn damaged(directory: &Path, group: GroupId, problem: String) -> Error {
    Error::Damaged { path: path(directory, group), problem, advice: recovery_hints::RESTORE }
}

/// Makes `install` the current one, durably.
pub fn write(directory: &Path, group: GroupId, install: u64) -> Result<(), Error> {
    let number = install.to_string();
    let checksum = crc32c::crc32c(number.as_bytes());
    let text = format!("{MAGIC} {number} {checksum:08x}\n");
    files::write(&path(directory, group), text.as_bytes(), Readers::Owner)
}

fn parse(bytes: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut words = text.strip_suffix('\n')?.split(' ');
    let (magic, number, checksum) = (words.next()?, words.next()?, words.next()?);
    let intact = format!("{:08x}", crc32c::crc32c(number.as_bytes())) == checksum;
    match words.next() {
        None if magic == MAGIC && intact => number.parse().ok(),
        Some(_) | None => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_pointer_is_read_back_and_a_damaged_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let group = GroupId(3);
        assert_eq!(read(folder.path(), group).unwrap(), None);
        for install in [1, 2, u64::MAX] {
            write(folder.path(), group, install).unwrap();
            assert_eq!(read(folder.path(), group).unwrap(), Some(install));
        }
        let file = path(folder.path(), group);
        let whole = std::fs::read(&file).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            std::fs::write(&file, &bytes).unwrap();
            assert!(read(folder.path(), group).is_err(), "bit flipped in byte {at}");
            std::fs::write(&file, &whole[..at]).unwrap();
            assert!(read(folder.path(), group).is_err(), "cut at {at}");
        }
    }
}
