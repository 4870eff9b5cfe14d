//! Records in a temporary file, to be read in their order any number of times.

use std::marker::PhantomData;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Error;
use crate::spill::Record;
use crate::spill::file::{EncryptedFile, Reader, Writer};

#[derive(Debug)]
pub struct Spool<R> {
    file: Arc<EncryptedFile>,
    bytes: Range<u64>,
    records: PhantomData<fn() -> R>,
}

impl<R: Record> Spool<R> {
    pub fn of(records: impl IntoIterator<Item = Result<R, Error>>) -> Result<Self, Error> {
        let mut writer = Writer::new()?;
        records.into_iter().try_for_each(|record| writer.write(&record?))?;
        let end = writer.flush()?;
        Ok(Self::within(&writer.file, 0..end))
    }

    /// The records in a part of a file.
    pub fn within(file: &Arc<EncryptedFile>, bytes: Range<u64>) -> Self {
        Self { file: Arc::clone(file), bytes, records: PhantomData }
    }

    pub fn records(&self) -> Records<R> {
        Records { reader: Reader::new(&self.file, self.bytes.clone()), records: PhantomData }
    }
}

#[derive(Debug)]
pub struct Records<R> {
    reader: Reader,
    records: PhantomData<fn() -> R>,
}

impl<R: Record> Iterator for Records<R> {
    type Item = Result<R, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.reader.next_record().transpose()
    }
}

/// Records of which the next one can be looked at, to merge them with others.
pub struct Lookahead<R, I> {
    records: I,
    next: Option<R>,
}

impl<R, I: Iterator<Item = Result<R, Error>>> Lookahead<R, I> {
    pub fn new(mut records: I) -> Result<Self, Error> {
        Ok(Self { next: records.next().transpose()?, records })
    }

    pub fn peek(&self) -> Option<&R> {
        self.next.as_ref()
    }

    pub fn next_if(&mut self, is_wanted: impl FnOnce(&R) -> bool) -> Result<Option<R>, Error> {
        match self.next.as_ref().is_some_and(is_wanted) {
            true => Ok(std::mem::replace(&mut self.next, self.records.next().transpose()?)),
            false => Ok(None),
        }
    }
}
