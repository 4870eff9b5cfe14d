//! Handles records that do not fit into memory. They are written to an unnamed file in the folder
//! for temporary files, which disappears when it is closed.
//!
//! ```text
//! file       writes records one after another and reads them from any record on
//! fields     numbers and texts in records        spool   records that are read several times
//! sorter     sorts records with a bounded number of them in memory
//! ```

pub mod file;
pub mod fields;
pub mod spool;
pub mod sorter;

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::fmt::Debug;
use std::io::{self, Read};

use crate::error::Error;

/// Something that can be written to a file, read back and sorted.
pub trait Record: Sized {
    /// The sort key.
    type Key: Ord + Debug;

    fn key(&self) -> Self::Key;
    /// Compares by key. An implementation can compare records directly if its keys are expensive to build.
    fn order(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
    fn write(&self, out: &mut Vec<u8>);
    fn read(from: &mut impl Read) -> io::Result<Self>;
}

/// The error for a temporary file that cannot be written or read.
pub fn temporary_file_error(source: io::Error) -> Error {
    Error::Temporary { folder: std::env::temp_dir().display().to_string(), source }
}

pub fn read_array<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut taken = [0; N];
    from.read_exact(&mut taken)?;
    Ok(taken)
}
