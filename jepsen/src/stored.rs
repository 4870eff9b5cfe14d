//! Finds, reads and damages blobs on disks, with no code of the server. A blob is a file, or a member of a
//! pack: a file whose name begins with `%`, and whose first block has a slot for each member.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Buf;

use crate::error::Error;
use crate::files;

const SLOTS: u64 = 128;
const SLOT_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub struct StoredBlob {
    pub path: PathBuf,
    /// Where its slot is, if the file is a pack.
    slot: Option<u64>,
    pub written: SystemTime,
}

/// All that are not empty, without those that are deleted meanwhile.
pub fn all(data: &Path) -> Result<Vec<StoredBlob>, Error> {
    let mut found = Vec::new();
    for path in files::blobs(data)? {
        let Ok(file) = File::open(&path) else { continue };
        let slots =
            match path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"%")) {
                true => (0..SLOTS).map(|slot| Some(slot * SLOT_BYTES as u64)).collect(),
                false => vec![None],
            };
        found.extend(slots.into_iter().filter_map(|slot| {
            let (_, written) = locate(&file, slot).ok()?;
            Some(StoredBlob { path: path.clone(), slot, written })
        }));
    }
    Ok(found)
}

impl StoredBlob {
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let file = File::open(&self.path)?;
        let (range, _) = locate(&file, self.slot)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
    }

    pub fn lose(&self) -> io::Result<()> {
        match self.slot {
            Some(slot) => self.open()?.write_all_at(&[0; SLOT_BYTES], slot),
            None => fs::remove_file(&self.path),
        }
    }

    /// Flips the bit that `choose` picks of so many. The server may have compacted the pack since it was listed.
    pub fn flip(&self, choose: impl FnOnce(u64) -> u64) -> io::Result<()> {
        let file = self.open()?;
        let (range, _) = locate(&file, self.slot)?;
        let (bit, mut byte) = (choose(8 * (range.end - range.start)), [0]);
        file.read_exact_at(&mut byte, range.start + bit / 8)?;
        file.write_all_at(&[byte[0] ^ 1 << (bit % 8)], range.start + bit / 8)
    }

    fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(&self.path)
    }
}

/// Where the bytes are, and when they were written.
fn locate(file: &File, slot: Option<u64>) -> io::Result<(Range<u64>, SystemTime)> {
    let Some(slot) = slot else {
        let metadata = file.metadata()?;
        return Ok((0..metadata.len(), metadata.modified()?));
    };
    let mut fields = [0; SLOT_BYTES];
    file.read_exact_at(&mut fields, slot)?;
    let field = |place: Range<usize>| (&fields[place.start..]).get_uint_le(place.len());
    match (field(9..13), field(13..16), field(18..24)) {
        (_, 0, _) => Err(io::ErrorKind::NotFound.into()),
        (offset, size, ms) => Ok((offset..offset + size, UNIX_EPOCH + Duration::from_millis(ms))),
    }
}
