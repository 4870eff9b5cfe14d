//! Stores the events of all objects for the simulation of the policy `guarded`. Objects are read one after the other,
//! but a risk budget is shared by a bucket, so its events must be replayed in time order. They are therefore written
//! by time window and read back window by window, in an unnamed temporary file that disappears when it is closed.

use std::fs::File;
use std::io::{self, Read as _, Seek, SeekFrom, Write};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::objects::forecasts::Subject;
use crate::objects::hazards::{Forecast, Hazards, SPANS};
use crate::objects::history::{Life, Read, Window};
use crate::spill::{Record, read_array, temporary_file_error};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub at_s: u64,
    pub object: u32,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The object was created, or existed when charging began.
    Begin(Box<LifeStart>),
    Read {
        bytes: u64,
        requests: u32,
        is_server_side: bool,
    },
    /// A decision point: a midnight at which a policy may move the object.
    Point {
        idle_since_s: u64,
        forecast: Option<Box<Forecast>>,
    },
    End,
}

/// What is known of an object version when it begins. Only its bill uses `until_s` and `has_ended`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifeStart {
    pub from_s: u64,
    pub size_bytes: u64,
    pub until_s: u64,
    pub has_ended: bool,
    pub idle_since_s: u64,
    pub is_new: bool,
    /// The tier that it is in today. None: the hot one.
    pub present: Option<usize>,
    pub is_index: bool,
}

impl LifeStart {
    /// The object version without its reads.
    pub fn life(&self, object: u32) -> Life {
        Life {
            object,
            size_bytes: self.size_bytes,
            from_s: self.from_s,
            // The planner does not use the creation time.
            created_s: self.from_s,
            seen_s: self.from_s,
            arrived_s: 0,
            is_new: self.is_new,
            present: self.present,
            idle_since_s: self.idle_since_s,
            until_s: self.until_s,
            has_ended: self.has_ended,
            reads: Vec::new(),
        }
    }
}

/// Events are written and sorted in windows of this many days.
const WINDOW_DAYS: u64 = 30;

/// The index of the window that contains a time.
pub fn window_of(window: Window, at_s: u64) -> usize {
    let days = (at_s / DAY_S).saturating_sub(window.from_s / DAY_S);
    usize::try_from(days / WINDOW_DAYS).unwrap_or(usize::MAX)
}

/// Each window buffers this much in memory before it is written to the file.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct EventLog {
    window: Window,
    file: File,
    written: u64,
    pub events: u64,
    /// Whether an existing object begins outside the hot tier.
    pub has_cold_start: bool,
    windows: Vec<WindowEvents>,
}

#[derive(Clone, Debug, Default)]
struct WindowEvents {
    buffer: Vec<u8>,
    /// The offset and length of each part that was written to the file.
    pieces: Vec<(u64, usize)>,
}

impl EventLog {
    pub fn new(window: Window) -> Result<Self, Error> {
        let file = tempfile::tempfile().map_err(temporary_file_error)?;
        let windows = vec![WindowEvents::default(); window_of(window, window.until_s) + 1];
        Ok(Self { window, file, written: 0, windows, events: 0, has_cold_start: false })
    }

    pub fn windows(&self) -> usize {
        self.windows.len()
    }

    /// Records all events of an object version. `given` are the forecasts for its decision points.
    pub fn record(&mut self, subject: &Subject, given: &[Option<Forecast>]) -> Result<(), Error> {
        let Subject { life, points, is_index, .. } = subject;
        // A cluster writes new objects to the hot tier, whatever is forecast for them.
        let mut forecasts = given.iter().copied().skip(usize::from(life.is_new));
        let mut next_forecast = || forecasts.next().flatten().map(Box::new);
        let start = LifeStart {
            from_s: life.from_s,
            size_bytes: life.size_bytes,
            until_s: life.until_s,
            has_ended: life.has_ended,
            idle_since_s: life.idle_since_s,
            is_new: life.is_new,
            present: life.present,
            is_index: *is_index,
        };
        self.has_cold_start |= !life.is_new && life.present.is_some();

        let mut write = |at_s, kind| self.write(&Event { at_s, object: life.object, kind });
        write(life.from_s, EventKind::Begin(Box::new(start)))?;
        let mut points = points.iter().peekable();
        for (index, read) in life.reads.iter().map(Some).chain([None]).enumerate() {
            while let Some(point) = points.next_if(|point| point.reads == index) {
                let (idle_since_s, forecast) = (point.idle_since_s, next_forecast());
                write(point.at_s, EventKind::Point { idle_since_s, forecast })?;
            }
            if let Some(Read { at_s, bytes, requests, is_server_side, .. }) = read.copied() {
                write(at_s, EventKind::Read { bytes, requests, is_server_side })?;
            }
        }
        write(life.until_s, EventKind::End)
    }

    fn write(&mut self, event: &Event) -> Result<(), Error> {
        let events = &mut self.windows[window_of(self.window, event.at_s)];
        event.write(&mut events.buffer);
        self.events += 1;
        if events.buffer.len() >= BUFFER_BYTES {
            self.file.write_all(&events.buffer).map_err(temporary_file_error)?;
            events.pieces.push((self.written, events.buffer.len()));
            self.written += events.buffer.len() as u64;
            events.buffer.clear();
        }
        Ok(())
    }

    /// Passes the events of a window to `each`. Those of one object come in order.
    pub fn read_window(
        &mut self,
        window: usize,
        mut each: impl FnMut(Event) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let WindowEvents { buffer, pieces } = &self.windows[window];
        let mut bytes = Vec::new();
        for (at, length) in pieces.iter().copied() {
            bytes.resize(length, 0);
            self.file.seek(SeekFrom::Start(at)).map_err(temporary_file_error)?;
            self.file.read_exact(&mut bytes).map_err(temporary_file_error)?;
            decode_events(&bytes, &mut each)?;
        }
        decode_events(buffer, &mut each)
    }
}

fn decode_events(
    mut bytes: &[u8],
    each: &mut impl FnMut(Event) -> Result<(), Error>,
) -> Result<(), Error> {
    while !bytes.is_empty() {
        each(Event::read(&mut bytes).map_err(temporary_file_error)?)?;
    }
    Ok(())
}

// The first byte of an event: its kind in the lowest two bits, then flags.
const BEGIN: u8 = 0;
const READ: u8 = 1;
const POINT: u8 = 2;
const END: u8 = 3;
const HAS_FORECAST: u8 = 4;
const IS_NEW: u8 = 8;
const IS_INDEX: u8 = 16;
const HAS_ENDED: u8 = 32;
const IS_SERVER_SIDE: u8 = 64;

impl Record for Event {
    /// The plan of a midnight comes before all else in that second. Simultaneous events are ordered by
    /// object, so the result does not depend on the threads.
    type Key = (u64, bool, u32);

    fn key(&self) -> Self::Key {
        (self.at_s, !matches!(self.kind, EventKind::Point { .. }), self.object)
    }

    fn write(&self, out: &mut Vec<u8>) {
        let flag = |is: bool, flag: u8| if is { flag } else { 0 };
        let (tag, numbers, forecast) = match &self.kind {
            EventKind::Begin(life) => {
                let is = flag(life.is_new, IS_NEW) | flag(life.is_index, IS_INDEX);
                let tag = BEGIN | is | flag(life.has_ended, HAS_ENDED);
                // Zero means that it is in the hot tier.
                let present = life.present.map_or(0, |tier| tier as u64 + 1);
                let times = [life.from_s, life.until_s, life.idle_since_s];
                let numbers = times.into_iter().chain([life.size_bytes, present]).collect();
                (tag, numbers, &None)
            }
            EventKind::Read { bytes, requests, is_server_side } => (
                READ | flag(*is_server_side, IS_SERVER_SIDE),
                vec![*bytes, u64::from(*requests)],
                &None,
            ),
            EventKind::Point { idle_since_s, forecast } => (POINT, vec![*idle_since_s], forecast),
            EventKind::End => (END, Vec::new(), &None),
        };
        out.push(tag | flag(forecast.is_some(), HAS_FORECAST));
        out.extend(self.at_s.to_le_bytes());
        out.extend(self.object.to_le_bytes());
        numbers.iter().for_each(|number| out.extend(number.to_le_bytes()));
        if let Some(forecast) = forecast {
            let Forecast { read, end, read_after, end_after, requests_q8, sent_q8 } = &**forecast;
            let chances = [read, end, read_after, end_after].into_iter().flat_map(|head| head.0);
            chances.for_each(|chance| out.extend(chance.to_le_bytes()));
            [requests_q8, sent_q8].into_iter().for_each(|number| out.extend(number.to_le_bytes()));
        }
    }

    fn read(bytes: &mut impl io::Read) -> io::Result<Self> {
        let [tag] = read_array(bytes)?;
        let at_s = u64::from_le_bytes(read_array(bytes)?);
        let object = u32::from_le_bytes(read_array(bytes)?);
        let mut number = || read_array(bytes).map(u64::from_le_bytes);
        let mut kind = match tag & END {
            BEGIN => {
                let (from_s, until_s, idle_since_s) = (number()?, number()?, number()?);
                let (size_bytes, present) = (number()?, number()?);
                let life = LifeStart {
                    from_s,
                    size_bytes,
                    until_s,
                    idle_since_s,
                    present: present.checked_sub(1).and_then(|tier| usize::try_from(tier).ok()),
                    is_new: tag & IS_NEW != 0,
                    is_index: tag & IS_INDEX != 0,
                    has_ended: tag & HAS_ENDED != 0,
                };
                EventKind::Begin(Box::new(life))
            }
            READ => {
                let (bytes, requests) = (number()?, number()?);
                EventKind::Read {
                    bytes,
                    requests: u32::try_from(requests).unwrap_or(u32::MAX),
                    is_server_side: tag & IS_SERVER_SIDE != 0,
                }
            }
            POINT => EventKind::Point { idle_since_s: number()?, forecast: None },
            _ => EventKind::End,
        };
        if let EventKind::Point { forecast, .. } = &mut kind
            && tag & HAS_FORECAST != 0
        {
            *forecast = Some(Box::new(read_forecast(bytes)?));
        }
        Ok(Self { at_s, object, kind })
    }
}

fn read_forecast(bytes: &mut impl io::Read) -> io::Result<Forecast> {
    let mut head = || -> io::Result<Hazards> {
        let mut chances = [0; SPANS];
        for chance in &mut chances {
            *chance = u16::from_le_bytes(read_array(bytes)?);
        }
        Ok(Hazards(chances))
    };
    let [read, end, read_after, end_after] = [head()?, head()?, head()?, head()?];
    let mut number = || read_array(bytes).map(u32::from_le_bytes);
    let (requests_q8, sent_q8) = (number()?, number()?);
    Ok(Forecast { read, end, read_after, end_after, requests_q8, sent_q8 })
}
