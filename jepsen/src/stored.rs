//! Finds, reads and damages blobs on disks, with no code of the server. A blob is a file, or a member of a
//! pack: a file whose name begins with `%`, and whose first block has a slot for each member, or one in a
//! tier, whose name ends with `.pack` and which begins with a table.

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
    seat: Seat,
    pub written: SystemTime,
}

/// Where in its file a blob is described.
#[derive(Clone, Copy, Debug)]
enum Seat {
    Whole,
    Slot(u64),
    TableEntry(u64),
}

/// All that are not empty, without those that are deleted meanwhile.
pub fn all(data: &Path) -> Result<Vec<StoredBlob>, Error> {
    let mut found = Vec::new();
    for path in files::blobs(data)? {
        let Ok(file) = File::open(&path) else { continue };
        found.extend(seats(&path, &file).into_iter().filter_map(|seat| {
            let (_, written) = locate(&file, seat).ok()?;
            Some(StoredBlob { path: path.clone(), seat, written })
        }));
    }
    Ok(found)
}

impl StoredBlob {
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let file = File::open(&self.path)?;
        let (range, _) = locate(&file, self.seat)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
    }

    pub fn lose(&self) -> io::Result<()> {
        match self.seat {
            Seat::Whole => fs::remove_file(&self.path),
            Seat::Slot(slot) => self.open()?.write_all_at(&[0; SLOT_BYTES], slot),
            Seat::TableEntry(_) => {
                let file = self.open()?;
                let (range, _) = locate(&file, self.seat)?;
                file.write_all_at(&vec![0; (range.end - range.start) as usize], range.start)
            }
        }
    }

    /// Flips the bit that `choose` picks of so many. The server may have compacted the pack since it was listed.
    pub fn flip(&self, choose: impl FnOnce(u64) -> u64) -> io::Result<()> {
        let file = self.open()?;
        let (range, _) = locate(&file, self.seat)?;
        let (bit, mut byte) = (choose(8 * (range.end - range.start)), [0]);
        file.read_exact_at(&mut byte, range.start + bit / 8)?;
        file.write_all_at(&[byte[0] ^ 1 << (bit % 8)], range.start + bit / 8)
    }

    fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(&self.path)
    }
}

fn seats(path: &Path, file: &File) -> Vec<Seat> {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    if name.starts_with(b"%") {
        (0..SLOTS).map(|slot| Seat::Slot(slot * SLOT_BYTES as u64)).collect()
    } else if name.ends_with(b".pack") {
        (0..number(file, 8).unwrap_or(0)).map(|member| Seat::TableEntry(12 + 16 * member)).collect()
    } else {
        vec![Seat::Whole]
    }
}

fn number(file: &File, at: u64) -> io::Result<u64> {
    let mut bytes = [0; 4];
    file.read_exact_at(&mut bytes, at).map(|()| u32::from_le_bytes(bytes).into())
}

/// Where the bytes are, and when they were written.
fn locate(file: &File, seat: Seat) -> io::Result<(Range<u64>, SystemTime)> {
    let (offset, size) = match seat {
        Seat::Whole => (0, file.metadata()?.len()),
        Seat::Slot(slot) => return read_slot(file, slot),
        Seat::TableEntry(at) => (number(file, at)?, number(file, at + 4)?),
    };
    if size == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok((offset..offset + size, file.metadata()?.modified()?))
}

fn read_slot(file: &File, slot: u64) -> io::Result<(Range<u64>, SystemTime)> {
    let mut fields = [0; SLOT_BYTES];
    file.read_exact_at(&mut fields, slot)?;
    let field = |place: Range<usize>| (&fields[place.start..]).get_uint_le(place.len());
    match (field(9..13), field(13..16), field(18..24)) {
        (_, 0, _) => Err(io::ErrorKind::NotFound.into()),
        (offset, size, ms) => Ok((offset..offset + size, UNIX_EPOCH + Duration::from_millis(ms))),
    }
}
