//! A reader that fails if one record of JSON or one row of a table is too long, since the whole of it
//! is held in memory.

use std::cell::Cell;
use std::io::{self, Read};
use std::rc::Rc;

/// CloudTrail limits events to 256 KiB ("Quotas in AWS CloudTrail"), so records are shorter.
pub const RECORD_BYTES_MAX: u64 = 16 << 20;

pub struct BoundedReader<R> {
    pub reader: R,
    /// How many more bytes may be read before the present record ends.
    pub allowance: Rc<Cell<u64>>,
}

impl<R: Read> Read for BoundedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        let left = self.allowance.get().checked_sub(read as u64).ok_or_else(|| {
            let mebibytes = RECORD_BYTES_MAX >> 20;
            let what = format!("one record is longer than {mebibytes} MiB: check that the file is a log, and that every quote is closed");
            io::Error::new(io::ErrorKind::FileTooLarge, what)
        })?;
        self.allowance.set(left);
        Ok(read)
    }
}
