//! Stores all accesses of a log, sorted by object and then by time: in memory if there are few, or else in an unnamed
//! temporary file. Threads read separate ranges (shares), and need memory only for the accesses of one object.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use crate::error::Error;
use crate::logs::access::{Access, ByteCount, IS_INSIDE, IS_PART, IS_SERVER_SIDE, LoggedOperation};
use crate::spill::file::{EncryptedFile, Reader, Writer};
use crate::spill::{Record, read_array};

/// More accesses than this (128 MiB) are written to a file.
pub const IN_MEMORY_MAX: usize = 4 << 20;

/// How many possible boundaries between shares are remembered.
const MARKS_MAX: usize = 1 << 16;

/// The length of an access in the file.
const ACCESS_BYTES: u64 = 32;

#[derive(Debug, Default)]
pub struct Accesses {
    memory: Vec<Access>,
    /// None: all accesses are in memory.
    file: Option<Arc<EncryptedFile>>,
    len: u64,
    marks: ObjectMarks,
}

/// The positions at which objects begin: of every object, or of every second, fourth and so on if
/// there are many.
#[derive(Debug, Default)]
struct ObjectMarks {
    positions: Vec<u64>,
    objects: u64,
    halvings: u32,
}

impl ObjectMarks {
    fn add_object(&mut self, position: u64) {
        if self.objects.is_multiple_of(1 << self.halvings) {
            self.positions.push(position);
        }
        self.objects += 1;
        if self.positions.len() > MARKS_MAX {
            self.positions = self.positions.iter().step_by(2).copied().collect();
            self.halvings += 1;
        }
    }
}

impl Accesses {
    pub fn len(&self) -> u64 {
        self.len
    }

    /// How many objects have accesses.
    pub fn objects(&self) -> u64 {
        self.marks.objects
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn whole(&self) -> AccessShare<'_> {
        AccessShare { accesses: self, positions: 0..self.len }
    }

    /// Divides the accesses into shares of similar size without splitting an object. The result
    /// does not depend on where the accesses are kept.
    pub fn shares(&self, shares: usize) -> Vec<AccessShare<'_>> {
        let mut from = 0;
        let cut = (1..=shares as u64).rev().map(|left| {
            let wanted = from + (self.len - from) / left;
            let marks = &self.marks.positions;
            let next = marks.get(marks.partition_point(|position| *position < wanted));
            let to = next.copied().filter(|_| left > 1).unwrap_or(self.len);
            AccessShare { accesses: self, positions: std::mem::replace(&mut from, to)..to }
        });
        cut.collect()
    }

    /// All accesses at once, for tests with small logs.
    #[cfg(test)]
    pub fn to_vec(&self) -> Vec<Access> {
        let mut all = Vec::new();
        let mut objects = self.whole().objects();
        while let Some(accesses) = objects.next_object().expect("a temporary file is readable") {
            all.extend_from_slice(accesses);
        }
        all
    }

    #[cfg(test)]
    pub fn is_in_memory(&self) -> bool {
        self.file.is_none()
    }
}

#[derive(Clone, Debug)]
pub struct AccessShare<'a> {
    accesses: &'a Accesses,
    positions: Range<u64>,
}

impl<'a> AccessShare<'a> {
    pub fn objects(&self) -> Objects<'a> {
        let Range { start, end } = self.positions;
        let remaining = match &self.accesses.file {
            Some(file) => {
                let bytes = start * ACCESS_BYTES..end * ACCESS_BYTES;
                Remaining::File { reader: Reader::new(file, bytes), next: None }
            }
            None => Remaining::Memory(&self.accesses.memory[start as usize..end as usize]),
        };
        Objects { remaining, object: Vec::new() }
    }
}

#[derive(Debug)]
pub struct Objects<'a> {
    remaining: Remaining<'a>,
    /// The accesses of the present object, if they come from a file.
    object: Vec<Access>,
}

#[derive(Debug)]
enum Remaining<'a> {
    Memory(&'a [Access]),
    File {
        reader: Reader,
        /// The first access of the next object, which had to be read to find the end of this one.
        next: Option<Access>,
    },
}

impl Objects<'_> {
    /// All accesses of the next object. None: there are no more.
    pub fn next_object(&mut self) -> Result<Option<&[Access]>, Error> {
        match &mut self.remaining {
            Remaining::Memory(rest) => {
                let Some(accesses) = rest.chunk_by(is_same_object).next() else { return Ok(None) };
                *rest = &rest[accesses.len()..];
                Ok(Some(accesses))
            }
            Remaining::File { reader, next } => {
                self.object.clear();
                self.object.extend(next.take());
                while let Some(access) = reader.next_record()? {
                    if self.object.first().is_some_and(|first| !is_same_object(first, &access)) {
                        *next = Some(access);
                        break;
                    }
                    self.object.push(access);
                }
                Ok((!self.object.is_empty()).then_some(self.object.as_slice()))
            }
        }
    }
}

fn is_same_object(one: &Access, next: &Access) -> bool {
    one.object == next.object
}

/// Collects accesses, object by object.
#[derive(Debug)]
pub struct AccessesBuilder {
    in_memory_max: usize,
    memory: Vec<Access>,
    /// None: all accesses are in memory.
    file: Option<Writer>,
    len: u64,
    marks: ObjectMarks,
}

impl AccessesBuilder {
    pub fn new(in_memory_max: usize) -> Self {
        let (memory, marks) = (Vec::new(), ObjectMarks::default());
        Self { in_memory_max, memory, file: None, len: 0, marks }
    }

    /// Adds all accesses of the next object.
    pub fn add_object(&mut self, accesses: &[Access]) -> Result<(), Error> {
        if accesses.is_empty() {
            return Ok(());
        }
        self.marks.add_object(self.len);
        self.len += accesses.len() as u64;
        if self.file.is_none() && self.len > self.in_memory_max as u64 {
            let file = self.file.insert(Writer::new()?);
            std::mem::take(&mut self.memory).iter().try_for_each(|access| file.write(access))?;
        }
        match &mut self.file {
            Some(file) => accesses.iter().try_for_each(|access| file.write(access)),
            None => {
                self.memory.extend_from_slice(accesses);
                Ok(())
            }
        }
    }

    pub fn finish(self) -> Result<Accesses, Error> {
        let Self { memory, mut file, len, marks, .. } = self;
        file.as_mut().map(Writer::flush).transpose()?;
        Ok(Accesses { memory, file: file.map(|writer| writer.file), len, marks })
    }
}

/// The flags of an access share the byte of its operation.
const FLAGS: u8 = IS_PART | IS_SERVER_SIDE | IS_INSIDE;

impl Record for Access {
    type Key = (u32, u32, u32);

    fn key(&self) -> Self::Key {
        (self.object, self.at_s, self.line)
    }

    fn write(&self, out: &mut Vec<u8>) {
        let Self { at_s, object, line, requests, operation, flags, size, sent } = self;
        let operation = match operation {
            LoggedOperation::Put => 0,
            LoggedOperation::Get => 1,
            LoggedOperation::Delete => 2,
            LoggedOperation::Listed => 3,
        };
        [at_s, object, line].into_iter().for_each(|number| out.extend(number.to_le_bytes()));
        out.extend(requests.to_le_bytes());
        // One unused byte pads the record.
        out.extend([operation | flags, 0]);
        [size, sent].into_iter().for_each(|bytes| out.extend(bytes.0.to_le_bytes()));
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut number = || read_array(from).map(u32::from_le_bytes);
        let (at_s, object, line) = (number()?, number()?, number()?);
        let requests = u16::from_le_bytes(read_array(from)?);
        let [operation, _] = read_array(from)?;
        let mut bytes = || read_array(from).map(|bytes| ByteCount(u64::from_le_bytes(bytes)));
        let (size, sent) = (bytes()?, bytes()?);
        let flags = operation & FLAGS;
        let operation = match operation & !FLAGS {
            0 => LoggedOperation::Put,
            1 => LoggedOperation::Get,
            2 => LoggedOperation::Delete,
            3 => LoggedOperation::Listed,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        Ok(Self { at_s, object, line, requests, operation, flags, size, sent })
    }
}
