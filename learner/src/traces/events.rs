//! Sorts the generated events of all prefixes by time, in memory, and writes them as a synthetic access log.

use std::io::Write;
use std::num::NonZeroU64;

use serde::Serialize;

use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::logs::csv::HEADER;
use crate::logs::input::PROGRESS_LINES;
use crate::traces::classes::Workload;
use crate::traces::draft::{Draft, VersionLife};
use crate::traces::prefixes::Prefix;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClassSummary {
    pub objects: u64,
    pub events: u64,
    pub puts: u64,
    pub gets: u64,
    pub deletes: u64,
    /// The sum over all objects, each in its largest version.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Prefixes { done: u64, of: u64 },
    Lines { done: u64, of: u64 },
}

/// One line of the log, kept small for the sort in memory.
#[derive(Clone, Copy)]
struct Event {
    /// Since the start of the log.
    at_s: u32,
    object: u32,
    /// None: the line does not contain it.
    size_bytes: Option<NonZeroU64>,
    /// None: the whole object was sent.
    sent_bytes: Option<NonZeroU64>,
    operation: LoggedOperation,
}

const _: () = assert!(size_of::<Event>() <= 32, "ten million of them have to fit into memory");

impl Event {
    /// Orders simultaneous events by object, with a PUT first and a DELETE last. The rest are reads
    /// of one version, which differ only in the bytes sent.
    fn order(&self) -> (u32, u32, u8, Option<NonZeroU64>) {
        let operation = match self.operation {
            LoggedOperation::Put | LoggedOperation::Listed => 0,
            LoggedOperation::Get => 1,
            LoggedOperation::Delete => 2,
        };
        (self.at_s, self.object, operation, self.sent_bytes)
    }
}

/// The index of the object's prefix, and the number from which its key is derived.
#[derive(Clone, Copy)]
struct Object {
    prefix: u32,
    name: u64,
}

#[derive(Default)]
pub struct Events {
    prefixes: Vec<(Prefix, Box<dyn Workload>)>,
    objects: Vec<Object>,
    events: Vec<Event>,
    /// By prefix.
    counted: Vec<ClassSummary>,
}

impl Events {
    /// Adds the events of a prefix that lie within the log.
    pub fn add(&mut self, prefix: Prefix, workload: Box<dyn Workload>, draft: &Draft) {
        let length_s = draft.calendar.length_s();
        let mut counted = ClassSummary::default();
        // The largest size of each object that appears in the log.
        let mut largest = vec![0_u64; draft.names.len()];
        let mut has_lines = vec![false; draft.names.len()];
        for read in &draft.reads {
            has_lines[draft.lives[read.life as usize].object as usize] = true;
        }
        let first = u32::try_from(self.objects.len()).expect("`OBJECTS_MAX` is far from 2^32");
        let mut add_line = |life: &VersionLife, at_s: i64, operation, size_bytes, sent_bytes| {
            let largest = &mut largest[life.object as usize];
            *largest = life.size_bytes.max(*largest);
            let (at_s, object) = (at_s as u32, first + life.object);
            self.events.push(Event { at_s, object, size_bytes, sent_bytes, operation });
        };
        for life in &draft.lives {
            let size_bytes = NonZeroU64::new(life.size_bytes);
            if (0..length_s).contains(&life.born_s) {
                add_line(life, life.born_s, LoggedOperation::Put, size_bytes, None);
                counted.puts += 1;
                has_lines[life.object as usize] = true;
            }
            if life.is_deleted && life.end_s < length_s && life.end_s >= 0 {
                // The size of an object without other lines would come from an inventory.
                let size_bytes = size_bytes.filter(|_| !has_lines[life.object as usize]);
                add_line(life, life.end_s, LoggedOperation::Delete, size_bytes, None);
                counted.deletes += 1;
            }
        }
        for read in &draft.reads {
            let life = &draft.lives[read.life as usize];
            let size_bytes = NonZeroU64::new(life.size_bytes);
            add_line(life, read.at_s, LoggedOperation::Get, size_bytes, read.sent_bytes);
        }
        counted.gets = draft.reads.len() as u64;
        counted.events = counted.puts + counted.gets + counted.deletes;
        counted.objects = largest.iter().filter(|bytes| **bytes > 0).count() as u64;
        counted.bytes = largest.iter().sum();
        let prefix_index = self.prefixes.len() as u32;
        self.objects
            .extend(draft.names.iter().map(|name| Object { prefix: prefix_index, name: *name }));
        self.prefixes.push((prefix, workload));
        self.counted.push(counted);
    }

    /// Writes the log and returns its totals by prefix.
    pub fn write(
        mut self,
        start_s: u64,
        out: impl Write,
        mut progress: impl FnMut(Progress),
    ) -> Result<Vec<ClassSummary>, Error> {
        self.events.sort_unstable_by_key(Event::order);
        let of = self.events.len() as u64;
        let mut table = csv::Writer::from_writer(out);
        table.write_record(HEADER.split(',')).map_err(unwritten)?;
        for (done, event) in (0_u64..).zip(&self.events) {
            if done.is_multiple_of(PROGRESS_LINES) {
                progress(Progress::Lines { done, of });
            }
            let object = self.objects[event.object as usize];
            let (prefix, workload) = &self.prefixes[object.prefix as usize];
            let Prefix { class, number, .. } = prefix;
            let key = format!("{}-{number}/{}", class.prefix(), workload.key(object.name));
            let (at_s, bucket) = (start_s + u64::from(event.at_s), class.name());
            let Event { operation, size_bytes, sent_bytes, .. } = event;
            let line = (at_s, bucket, &key, operation.name(), size_bytes, sent_bytes);
            table.serialize(line).map_err(unwritten)?;
        }
        table.flush().map_err(|source| Error::Unwritten { source })?;
        progress(Progress::Lines { done: of, of });
        Ok(self.counted)
    }
}

fn unwritten(error: csv::Error) -> Error {
    Error::Unwritten { source: error.into() }
}
