//! Crash recovery of the journal: replays every segment file, cuts off a torn tail, and refuses to open a
//! damaged journal. A mark is the record that opens a batch, and a seal is the mark that ends a full segment.
//! Nothing is written until the journal is accepted, and then only the tail, the last seal, or a first segment.
//!
//! After a process was killed, unsynced bytes can still be read from the kernel's memory. So
//! whatever is accepted is first made durable: file names, the last seal, the last batch.
//!
//! A mark is written only after everything before it was synced. So if a valid mark, header or seal
//! follows a bad byte, that byte was acknowledged and lost. If none follows, it was not
//! acknowledged, or it is in the last batch, where the two cases look the same.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{Disk, File};
use super::index::{EntryStatus, Index, Location, Slot};
use super::ledger::Ledger;
use super::queue::OpenSegment;
use super::record::{
    BLOCK_BYTES, Checksum, Flavor, MARK_BYTES, Mark, Record, RecordKind, align_up, is_zero,
};
use super::rotation::seal_block;
use super::segment::{
    self, Header, HeaderFault, LastBatch, SPARE_NAME, VERSION, WalkResult, file_name,
};
use super::supply::{prepare, publish};
use super::writer::ActiveSegment;
use super::{Error, Options, Report, TornTail};

pub struct Recovered {
    pub ledger: Ledger,
    pub index: Index,
    pub segments: BTreeMap<u64, OpenSegment>,
    pub active: ActiveSegment,
    pub marked: bool,
    pub report: Report,
}

pub fn recover(disk: &dyn Disk, directory: &Path, options: &Options) -> Result<Recovered, Error> {
    let mut report = Report::default();
    // File names that are not durable yet could vanish in a power failure, and leave a gap between segments.
    disk.sync_directory(directory).map_err(Error::io("sync", directory))?;
    let names = disk.list(directory).map_err(Error::io("list", directory))?;
    // A spare file that never became a segment. It is left in place if the journal is refused.
    let has_spare = names.iter().any(|name| name == SPARE_NAME);
    let mut numbers = names.iter().filter_map(|name| segment::parse_name(name)).collect::<Vec<_>>();
    numbers.sort_unstable();
    if numbers.is_empty() {
        create_first(disk, directory, options)?;
        report.created = true;
        numbers.push(1);
    }
    let mut replay = Replay {
        directory,
        options,
        report,
        ledger: Ledger::default(),
        slots: BTreeMap::new(),
        segments: BTreeMap::new(),
        previous: None,
    };
    for (number, expected) in numbers.iter().zip(numbers[0]..) {
        if *number != expected {
            return Err(replay.damaged(expected, 0, "its file is missing"));
        }
        replay.segment(disk, *number)?;
    }
    let recovered = replay.finish()?;
    if has_spare && !recovered.report.created {
        let removed =
            disk.remove(&directory.join(SPARE_NAME)).and_then(|()| disk.sync_directory(directory));
        removed.map_err(Error::io("remove the spare segment in", directory))?;
    }
    Ok(recovered)
}

fn create_first(disk: &dyn Disk, directory: &Path, options: &Options) -> Result<(), Error> {
    let header = Header {
        identity: options.identity,
        number: 1,
        segment_bytes: options.segment_bytes,
        previous_end: 0,
        sequence: 1,
        states: Vec::new(),
    };
    let spare = prepare(disk, directory, options.segment_bytes);
    let created = spare.and_then(|spare| publish(disk, directory, &*spare, &header));
    created.map_err(Error::io("create the first segment in", directory))
}

struct ReplayedSegment {
    number: u64,
    file: Arc<dyn File>,
    checksum: Checksum,
    bytes: Vec<u8>,
    walked: WalkResult,
    /// The seal of the previous segment.
    seal: Option<Seal>,
}

/// The seal of a segment. It is written again if the next segment is empty, since it may be missing
/// or not durable.
struct Seal {
    file: Arc<dyn File>,
    at: u64,
    block: Vec<u8>,
    lost: bool,
}

struct Replay<'a> {
    directory: &'a Path,
    options: &'a Options,
    report: Report,
    ledger: Ledger,
    slots: BTreeMap<u16, BTreeMap<u64, Slot>>,
    segments: BTreeMap<u64, OpenSegment>,
    previous: Option<ReplayedSegment>,
}

impl Replay<'_> {
    fn damaged(&self, segment: u64, offset: u64, reason: impl Into<String>) -> Error {
        Error::Damaged {
            directory: self.directory.to_owned(),
            segment,
            offset,
            reason: reason.into(),
        }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(file_name(number))
    }

    fn segment(&mut self, disk: &dyn Disk, number: u64) -> Result<(), Error> {
        let (file, bytes) = self.read(disk, number)?;
        let (header, start) = self.header(number, &bytes)?;
        let seal = match self.previous.take() {
            None => {
                self.ledger = Ledger::from_states(header.states.clone());
                None
            }
            Some(previous) => Some(self.check_previous(&previous, &header)?),
        };
        let checksum = Checksum::new(self.options.identity, number);
        let (ledger, slots, report) = (&mut self.ledger, &mut self.slots, &mut self.report);
        let walked = segment::walk(&bytes, checksum, (start, header.sequence), |offset, record| {
            ledger.record(number, &record).map_err(|reason| (offset, reason))?;
            let slots = slots.entry(record.group).or_default();
            let location = Location { segment: number, offset };
            update_slots(slots, location, &record).map_err(|reason| (offset, reason))?;
            report.records += 1;
            Ok(())
        });
        let walked = walked
            .map_err(|(offset, reason): (u64, String)| self.damaged(number, offset, reason))?;
        let segment = OpenSegment { number, file: file.clone(), checksum };
        self.segments.insert(number, segment);
        self.previous = Some(ReplayedSegment { number, file, checksum, bytes, walked, seal });
        Ok(())
    }

    fn read(&self, disk: &dyn Disk, number: u64) -> Result<(Arc<dyn File>, Vec<u8>), Error> {
        let path = self.path(number);
        let file = disk.open(&path).map_err(Error::io("open", &path))?;
        let size = file.size_bytes().map_err(Error::io("look at", &path))?;
        let mut bytes = vec![0; size as usize];
        file.read_at(&mut bytes, 0).map_err(Error::io("read", &path))?;
        Ok((file, bytes))
    }

    fn header(&self, number: u64, bytes: &[u8]) -> Result<(Header, u64), Error> {
        let (header, start) = Header::decode(bytes).map_err(|fault| match fault {
            HeaderFault::Damaged(reason) => self.damaged(number, 0, reason),
            HeaderFault::Newer(found) => {
                Error::Newer { path: self.path(number), found, supported: VERSION }
            }
        })?;
        if header.identity != self.options.identity {
            return Err(Error::Foreign {
                path: self.path(number),
                found_cluster: hex::encode(header.identity.cluster),
                found_node: header.identity.node,
            });
        }
        if header.number != number {
            let reason = format!("its header says that it is segment {}", header.number);
            return Err(self.damaged(number, 0, reason));
        }
        if header.segment_bytes != bytes.len() as u64 {
            let reason =
                format!("its file has {} bytes, not {}", bytes.len(), header.segment_bytes);
            return Err(self.damaged(number, bytes.len() as u64, reason));
        }
        Ok((header, start))
    }

    /// Checks that a segment follows the previous one, all of which was synced before this header.
    fn check_previous(
        &mut self,
        previous: &ReplayedSegment,
        header: &Header,
    ) -> Result<Seal, Error> {
        let (number, walked) = (previous.number, &previous.walked);
        let lost_before = previous.seal.as_ref().is_some_and(|seal| seal.lost);
        if lost_before || !walked.whole || walked.end != header.previous_end {
            let reason = format!(
                "it is corrupt from this offset, although they were synced up to {}",
                header.previous_end
            );
            return Err(self.damaged(number, walked.end, reason));
        }
        let expected = header.sequence - u64::from(!walked.sealed);
        if expected != walked.sequence || !self.ledger.matches_header(&header.states) {
            let reason = "its header contradicts the segments before it";
            return Err(self.damaged(header.number, 0, reason));
        }
        // The seal has the sequence number before that of this header.
        let (at, block) = seal_block(previous.checksum, walked.end, header.sequence - 1);
        Ok(Seal { file: previous.file.clone(), at, block, lost: !walked.sealed })
    }

    fn finish(mut self) -> Result<Recovered, Error> {
        let last = self.previous.take().expect("there is at least the first segment");
        let WalkResult { end, sealed, sequence, .. } = last.walked;
        if sealed {
            let reason = "its file is missing, though the segment before it was sealed";
            return Err(self.damaged(last.number + 1, 0, reason));
        }
        if let Some(mark) = segment::mark_from(&last.bytes, last.checksum, end) {
            let reason = format!(
                "it is corrupt from this offset, although a sync marker at {mark} says that they were synced"
            );
            return Err(self.damaged(last.number, end, reason));
        }
        if let Some((group, index)) = self.ledger.missing_entry() {
            return Err(Error::Hole { directory: self.directory.to_owned(), group, index });
        }
        if let Some(seal) = &last.seal {
            self.repair_seal(&last, seal)?;
        }
        self.report.cut = last.cut();
        self.report.clean = self.report.cut.is_none()
            && last.walked.batch.is_some_and(|batch| batch.mark.flavor == Flavor::Close);
        last.repair_tail().map_err(Error::io("cut the tail of", self.path(last.number)))?;
        self.report.segments = self.segments.len() as u64;
        let marked = last.walked.batch.is_none_or(|batch| end == batch.start + MARK_BYTES as u64);
        let active = ActiveSegment {
            number: last.number,
            segment_bytes: last.bytes.len() as u64,
            file: last.file,
            checksum: last.checksum,
            end,
            sequence,
        };
        let index = self.index();
        Ok(Recovered {
            ledger: self.ledger,
            index,
            segments: self.segments,
            active,
            marked,
            report: self.report,
        })
    }

    /// A batch in the new segment proves that the old one's seal was synced. Without one, the crash
    /// may have come before the seal was synced or written.
    fn repair_seal(&self, last: &ReplayedSegment, seal: &Seal) -> Result<(), Error> {
        let number = last.number - 1;
        let rest = &last.bytes[last.walked.end as usize..];
        let in_use = last.walked.batch.is_some() || !is_zero(rest);
        if in_use && !seal.lost {
            return Ok(());
        }
        if in_use {
            let reason = "its seal is corrupt, although the next segment is in use";
            return Err(self.damaged(number, seal.at, reason));
        }
        let written = seal.file.write_at(&seal.block, seal.at).and_then(|()| seal.file.sync());
        written.map_err(Error::io("seal", self.path(number)))
    }

    fn index(&mut self) -> Index {
        let mut index = Index::new(self.options.cache_bytes);
        for (group, state) in self.ledger.states() {
            let slots = self.slots.remove(&group).unwrap_or_default();
            self.report.last.insert(group, state.last.map(|last| last.index));
            index.restore(group, state, slots.into_values().collect::<VecDeque<_>>());
        }
        index
    }
}

/// Updates the slots for a record that the ledger has just accepted.
fn update_slots(
    slots: &mut BTreeMap<u64, Slot>,
    location: Location,
    record: &Record<'_>,
) -> Result<(), String> {
    match (record.kind, record.position) {
        (RecordKind::Entry | RecordKind::Copied, Some(position)) => {
            let slot = Slot {
                term: position.term,
                status: EntryStatus::Stored(location),
                payload_bytes: record.payload.len() as u32,
                payload: None,
            };
            let replaced = slots.insert(position.index, slot);
            match replaced.filter(|replaced| replaced.term != position.term) {
                Some(other) => Err(format!(
                    "entry {} is there with term {} and {}",
                    position.index, other.term, position.term
                )),
                None => Ok(()),
            }
        }
        (RecordKind::Truncate, last_kept) => {
            slots.split_off(&last_kept.map_or(0, |kept| kept.index + 1));
            Ok(())
        }
        (RecordKind::Purge, Some(upto)) => {
            *slots = slots.split_off(&(upto.index + 1));
            Ok(())
        }
        _ => Ok(()),
    }
}

impl ReplayedSegment {
    /// What follows the last good record, which was never acknowledged.
    fn cut(&self) -> Option<TornTail> {
        let end = self.walked.end;
        let batch_end = |batch: LastBatch| batch.start + MARK_BYTES as u64 + batch.mark.batch_bytes;
        let promised = self.walked.batch.map_or(0, batch_end);
        let zeros = |block: &&[u8]| is_zero(block);
        let clean_blocks = self.bytes.chunks(BLOCK_BYTES as usize).rev().take_while(zeros).count();
        let dirty = &self.bytes[..self.bytes.len() - clean_blocks * BLOCK_BYTES as usize];
        let dirty = dirty.iter().rposition(|byte| *byte != 0).map_or(0, |at| at as u64 + 1);
        let bytes = promised.max(dirty).saturating_sub(end);
        (bytes > 0).then_some(TornTail { segment: self.number, offset: end, bytes })
    }

    /// Writes the good part of the last batch again, since after a failed sync the kernel may show
    /// pages that the disk never got. Then zeros everything after it, and syncs both.
    fn repair_tail(&self) -> std::io::Result<()> {
        let end = self.walked.end;
        if let Some(LastBatch { mark, start }) = self.walked.batch {
            let records = start + MARK_BYTES as u64;
            let mark = Mark { batch_bytes: end - records, ..mark };
            let mut bytes = self.checksum.encode_mark(start, mark);
            bytes.extend_from_slice(&self.bytes[records as usize..end as usize]);
            bytes.resize(align_up(bytes.len() as u64) as usize, 0);
            self.file.write_at(&bytes, start)?;
        }
        let rest = align_up(end) as usize;
        for (number, block) in self.bytes[rest..].chunks(BLOCK_BYTES as usize).enumerate() {
            if !is_zero(block) {
                let at = rest + number * BLOCK_BYTES as usize;
                self.file.write_at(&vec![0; block.len()], at as u64)?;
            }
        }
        self.file.sync()
    }
}
