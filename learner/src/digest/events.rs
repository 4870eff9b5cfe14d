//! The events of one object in a digest (the access log sorted by object), and their encoding, which takes about seven
//! bytes for a day with a read. An event is an access, or a note: the cluster's record of a move, restore or tag.

use std::cmp::Ordering;
use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::logs::access::{Access, LoggedOperation};
use crate::spill::fields::{
    invalid, read_bytes, read_number, read_optional, read_signed, read_text, write_bytes,
    write_number, write_optional, write_signed,
};
use crate::spill::{Record, read_array, temporary_file_error};

/// The low bits of an event's first byte are its kind. The other bits mark fields that are omitted as defaults.
const KINDS: [LoggedOperation; 3] =
    [LoggedOperation::Put, LoggedOperation::Get, LoggedOperation::Delete];
const NOTE: u8 = 3;
const SIZE_AS_BEFORE: u8 = 4;
const SENT_ALL: u8 = 8;
const ONE_REQUEST: u8 = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub source: u32,
    pub at_s: u64,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    Requests(Requests),
    Note(Box<Note>),
}

/// One access, or many reads of one day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    pub operation: LoggedOperation,
    pub count: u64,
    pub size_bytes: Option<u64>,
    /// The bytes sent by all of its requests. None: the whole object, once.
    pub sent_bytes: Option<u64>,
}

/// An event that a cluster records in addition to accesses. Tag journals of adopted buckets store notes in this form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Note {
    /// The object moved into this tier or class.
    Moved(String),
    /// A plan found the object in this tier without a record of the move, which happened at this time or later.
    Inferred(String),
    /// The object was restored, or its restored copy renewed, until this time.
    Restored(u64),
    /// The object's first copy arrived from another region.
    Arrived,
    /// An adopted object is about to be tagged. `Moved` or one of the next two variants records the outcome.
    Tagged(Tagging),
    /// The tag was not set, or was taken off before it had an effect.
    Untagged,
    /// The tag was not set, since the object has others.
    HasOwnTags,
    /// The version that was moved has been replaced or deleted.
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tagging {
    pub size_bytes: u64,
    pub written_s: u64,
    /// None: the provider returned no version ID.
    pub version: Option<String>,
    pub from: String,
    pub to: String,
    /// The most that the move can lose, in nano-dollars.
    pub risk: i64,
}

impl Requests {
    pub fn of(access: &Access) -> Self {
        let (size_bytes, sent_bytes) = (access.size_bytes(), access.sent_bytes());
        Self {
            operation: access.operation,
            count: access.requests().into(),
            size_bytes,
            sent_bytes,
        }
    }

    pub fn sent(&self) -> Option<u64> {
        self.sent_bytes.or(self.size_bytes)
    }
}

impl Event {
    pub fn note(&self) -> Option<&Note> {
        match &self.kind {
            EventKind::Note(note) => Some(note),
            EventKind::Requests(_) => None,
        }
    }

    /// Within a second, a move comes before a read.
    pub fn time(&self) -> (u64, bool) {
        (self.at_s, self.note().is_none())
    }

    /// Appends the event as one access, or as several if one cannot hold its request count.
    pub fn add_to(&self, object: u32, accesses: &mut Vec<Access>) {
        let EventKind::Requests(Requests { operation, mut count, size_bytes, mut sent_bytes }) =
            self.kind
        else {
            return;
        };
        while count > 0 {
            let requests = u16::try_from(count).unwrap_or(u16::MAX);
            let access =
                Access::new(self.at_s, object, operation, 0).with_bytes(size_bytes, sent_bytes);
            accesses.push(access.with_requests(requests));
            (count, sent_bytes) = (count - u64::from(requests), Some(0));
        }
    }

    fn read(&self) -> Option<Requests> {
        match self.kind {
            EventKind::Requests(read) if read.operation == LoggedOperation::Get => {
                read.sent().map(|_| read)
            }
            EventKind::Requests(_) | EventKind::Note(_) => None,
        }
    }
}

/// Merges each run of more than `kept_max` reads within a period, except its last read. The cost stays the same, and
/// forecasts use only the first and the last read of a day.
pub fn folded(events: &[Event], period_s: u64, kept_max: usize) -> Vec<Event> {
    let continues = |one: &Event, next: &Event| {
        let is_alike = one
            .read()
            .zip(next.read())
            .is_some_and(|(one, next)| one.size_bytes == next.size_bytes);
        is_alike && (one.source, one.at_s / period_s) == (next.source, next.at_s / period_s)
    };
    let mut kept = Vec::new();
    for run in events.chunk_by(continues) {
        let [first, .., last] = run else {
            kept.extend_from_slice(run);
            continue;
        };
        let joined =
            run[..run.len() - 1].iter().filter_map(Event::read).reduce(|sum, read| Requests {
                count: sum.count + read.count,
                sent_bytes: sum.sent().zip(read.sent()).map(|(sum, more)| sum.saturating_add(more)),
                ..sum
            });
        match joined.filter(|_| run.len() > kept_max) {
            Some(joined) => {
                kept.extend([Event { kind: EventKind::Requests(joined), ..*first }, last.clone()])
            }
            None => kept.extend_from_slice(run),
        }
    }
    kept
}

/// The events of one object.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Distinguishes entries only while they are being sorted.
    pub(super) bucket: u32,
    pub key: Box<str>,
    events: Vec<u8>,
}

impl Entry {
    pub(super) fn new(bucket: u32, key: Box<str>, events: &[Event]) -> Self {
        let (mut out, mut before, mut size_before) = (Vec::new(), (0, 0), None);
        for Event { source, at_s, kind } in events {
            let begins = out.len();
            out.push(NOTE);
            write_signed(&mut out, i64::from(*source) - i64::from(before.0));
            write_signed(&mut out, at_s.wrapping_sub(before.1).cast_signed());
            before = (*source, *at_s);
            match kind {
                EventKind::Requests(requests) => {
                    out[begins] = requests.write(&mut size_before, &mut out)
                }
                EventKind::Note(note) => {
                    write_bytes(&mut out, &serde_json::to_vec(note).unwrap_or_default())
                }
            }
        }
        Self { bucket, key, events: out }
    }

    pub fn events(&self) -> Result<Vec<Event>, Error> {
        self.decode().map_err(temporary_file_error)
    }

    fn decode(&self) -> io::Result<Vec<Event>> {
        let (from, mut events) = (&mut self.events.as_slice(), Vec::new());
        let (mut source, mut at_s, mut size_before) = (0_u32, 0_u64, None);
        while !from.is_empty() {
            let [flags] = read_array(from)?;
            source =
                u32::try_from(i64::from(source) + read_signed(from)?).map_err(|_| invalid())?;
            at_s = at_s.wrapping_add_signed(read_signed(from)?);
            let kind = match KINDS.get(usize::from(flags & NOTE)) {
                Some(operation) => {
                    EventKind::Requests(Requests::read(*operation, flags, &mut size_before, from)?)
                }
                None => EventKind::Note(serde_json::from_slice(&read_bytes(from)?)?),
            };
            events.push(Event { source, at_s, kind });
        }
        Ok(events)
    }
}

impl Requests {
    /// Returns the first byte of its event.
    fn write(&self, size_before: &mut Option<u64>, out: &mut Vec<u8>) -> u8 {
        let mut flags = match self.operation {
            LoggedOperation::Put | LoggedOperation::Listed => 0,
            LoggedOperation::Get => 1,
            LoggedOperation::Delete => 2,
        };
        let mut field = |flag, is_usual, value| {
            if is_usual { flags |= flag } else { write_optional(out, value) }
        };
        field(SIZE_AS_BEFORE, self.size_bytes == *size_before, self.size_bytes);
        field(SENT_ALL, self.sent_bytes == self.size_bytes, self.sent_bytes);
        field(ONE_REQUEST, self.count == 1, Some(self.count));
        *size_before = self.size_bytes;
        flags
    }

    fn read(
        operation: LoggedOperation,
        flags: u8,
        size_before: &mut Option<u64>,
        from: &mut &[u8],
    ) -> io::Result<Self> {
        let mut field =
            |flag, usual| if flags & flag == 0 { read_optional(from) } else { Ok(usual) };
        let size_bytes = field(SIZE_AS_BEFORE, *size_before)?;
        let sent_bytes = field(SENT_ALL, size_bytes)?;
        let count = field(ONE_REQUEST, Some(1))?.unwrap_or(0);
        *size_before = size_bytes;
        Ok(Self { operation, count, size_bytes, sent_bytes })
    }
}

impl Record for Entry {
    type Key = (u32, Box<str>);

    fn key(&self) -> Self::Key {
        (self.bucket, self.key.clone())
    }

    fn order(&self, other: &Self) -> Ordering {
        (self.bucket, &self.key).cmp(&(other.bucket, &other.key))
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_number(out, self.bucket.into());
        write_bytes(out, self.key.as_bytes());
        write_bytes(out, &self.events);
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        Ok(Self {
            bucket: read_number(from)?,
            key: read_text(from)?.into(),
            events: read_bytes(from)?,
        })
    }
}
