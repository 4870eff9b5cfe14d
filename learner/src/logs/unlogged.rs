//! Stores the objects that an inventory lists but the access log never names, which are often nearly all. Lifecycle
//! rules are chosen from sums, so these objects are kept in a temporary file, without an object number or memory.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::num::NonZeroU8;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Error;
use crate::logs::classes::ClassNumber;
use crate::logs::inventory_stats::InventoryStats;
use crate::spill::file::{EncryptedFile, Reader, Writer};
use crate::spill::sorter::Sorter;
use crate::spill::{Record, read_array};

/// How many are sorted in memory: some 40 MB, and 300 with the longest keys.
const IN_MEMORY_MAX: usize = 1 << 18;

/// The file can be divided among threads at every multiple of this many objects.
const MARK_OBJECTS: u64 = 1 << 12;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnloggedObject {
    pub bucket: u32,
    pub key: Arc<str>,
    pub size_bytes: u64,
    pub written_s: Option<u64>,
    pub(super) class: ClassNumber,
    /// When it came into that class.
    pub(super) moved_s: Option<u64>,
}

/// By bucket and key, each once.
#[derive(Debug, Default)]
pub struct Unlogged {
    /// None: there are none.
    file: Option<Arc<EncryptedFile>>,
    /// Positions at which an object begins, and at last the end of the file.
    marks: Vec<u64>,
    pub objects: u64,
    /// The number of objects in each class.
    pub(super) classes: BTreeMap<ClassNumber, u64>,
}

#[derive(Clone, Debug)]
pub struct UnloggedShare<'a> {
    file: Option<&'a Arc<EncryptedFile>>,
    bytes: Range<u64>,
}

pub(super) fn sorter(in_memory_max: usize) -> Sorter<UnloggedObject> {
    Sorter::new(in_memory_max.min(IN_MEMORY_MAX))
}

impl Unlogged {
    /// Keeps the newest entry for each object. Those written after `last_s` are left out and counted.
    pub(super) fn new(
        listed: Sorter<UnloggedObject>,
        last_s: u64,
        stats: &mut InventoryStats,
    ) -> Result<Self, Error> {
        let (mut all, mut writer, mut newest) = (Self::default(), None, None::<UnloggedObject>);
        for one in listed.finish()? {
            let one = one?;
            match &newest {
                _ if one.written_s > Some(last_s) => stats.count_later(one.size_bytes),
                Some(known) if (known.bucket, &known.key) == (one.bucket, &one.key) => {
                    if known.written_s <= one.written_s {
                        newest = Some(one);
                    }
                }
                _ => all.add(newest.replace(one), &mut writer)?,
            }
        }
        all.add(newest, &mut writer)?;
        if let Some(mut writer) = writer {
            all.marks.push(writer.flush()?);
            all.file = Some(writer.file);
        }
        Ok(all)
    }

    fn add(
        &mut self,
        object: Option<UnloggedObject>,
        writer: &mut Option<Writer>,
    ) -> Result<(), Error> {
        let Some(object) = object else { return Ok(()) };
        let writer = match writer {
            Some(writer) => writer,
            None => writer.insert(Writer::new()?),
        };
        if self.objects.is_multiple_of(MARK_OBJECTS) {
            self.marks.push(writer.position());
        }
        self.objects += 1;
        *self.classes.entry(object.class).or_default() += 1;
        writer.write(&object)
    }

    /// Divides the objects into so many shares of similar size.
    pub fn shares(&self, count: usize) -> impl Iterator<Item = UnloggedShare<'_>> {
        let mark = move |share: usize| {
            self.marks.get(self.marks.len().saturating_sub(1) * share / count).copied().unwrap_or(0)
        };
        (0..count).map(move |share| UnloggedShare {
            file: self.file.as_ref(),
            bytes: mark(share)..mark(share + 1),
        })
    }
}

impl UnloggedShare<'_> {
    pub fn objects(&self) -> impl Iterator<Item = Result<UnloggedObject, Error>> + use<> {
        let mut reader = self.file.map(|file| Reader::new(file, self.bytes.clone()));
        std::iter::from_fn(move || reader.as_mut()?.next_record().transpose())
    }
}

impl Record for UnloggedObject {
    type Key = (u32, Arc<str>);

    fn key(&self) -> Self::Key {
        (self.bucket, Arc::clone(&self.key))
    }

    fn write(&self, out: &mut Vec<u8>) {
        let [written_s, moved_s] =
            [self.written_s, self.moved_s].map(|at_s| at_s.unwrap_or(u64::MAX));
        [self.size_bytes, written_s, moved_s, self.key.len() as u64]
            .into_iter()
            .for_each(|number| out.extend(number.to_le_bytes()));
        out.extend(self.bucket.to_le_bytes());
        out.push(self.class.map_or(0, NonZeroU8::get));
        out.extend(self.key.as_bytes());
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut number = || read_array(from).map(u64::from_le_bytes);
        let (size_bytes, written_s, moved_s, length) = (number()?, number()?, number()?, number()?);
        let [written_s, moved_s] =
            [written_s, moved_s].map(|at_s| (at_s != u64::MAX).then_some(at_s));
        let (bucket, [class]) = (u32::from_le_bytes(read_array(from)?), read_array(from)?);
        let mut key = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        from.read_exact(&mut key)?;
        let key = str::from_utf8(&key).map_err(io::Error::other)?.into();
        Ok(Self { bucket, key, size_bytes, written_s, class: NonZeroU8::new(class), moved_s })
    }
}
