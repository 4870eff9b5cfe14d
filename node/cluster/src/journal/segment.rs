//! The layout of a journal segment file: a header with the log state of every Raft group, then batches of
//! records. Each batch opens with a mark, a record that proves that everything before it was synced.
//!
//! ```text
//! header: magic 8 | version u32 | crc32c of both u32
//!         body length u32 | crc32c of the body u32 | body | zeros to a block
//! batch:  mark | records | zeros to a block
//! end:    a seal mark once the next segment exists; its block is kept free
//! ```
//! The version has its own checksum at a fixed place, so that an older release can tell a newer
//! format from damage.

use bytes::{Buf, Bytes};

use super::record::{BLOCK_BYTES, Checksum, Flavor, MARK_BYTES, Mark, Record, align_up, u32_at};
use super::state::LogState;
use super::{Identity, Position};

const MAGIC: [u8; 8] = *b"vltjourn";

/// The format that this release writes, and the newest that it can read.
pub const VERSION: u32 = 1;

/// Bytes before the body of the header.
const PREFIX_BYTES: usize = 24;

/// A smaller segment cannot hold a header, a record and a seal.
pub const SEGMENT_BYTES_MIN: u64 = 4 * BLOCK_BYTES;

/// File names. The spare file becomes a segment when it is renamed.
const SUFFIX: &str = ".segment";
pub const SPARE_NAME: &str = "spare";

pub fn file_name(number: u64) -> String {
    format!("{number:016x}{SUFFIX}")
}

/// The segment number in a file name, if it is one of ours.
pub fn parse_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok())?
}

/// The offset at which batches must end, so that the seal still fits.
pub fn capacity(segment_bytes: u64) -> u64 {
    segment_bytes - BLOCK_BYTES
}

/// The largest record. It always fits into a new segment, whose header takes at most a quarter.
pub fn record_bytes_max(segment_bytes: u64) -> u64 {
    (segment_bytes / 2 - BLOCK_BYTES).min(u64::from(u32::MAX))
}

/// The head of a segment: its owner, where the previous segment ended, and the state of every group
/// at that moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub identity: Identity,
    pub number: u64,
    pub segment_bytes: u64,
    /// The exact end of the last batch of the previous segment, all of which was synced.
    pub previous_end: u64,
    /// The sequence number of the first batch in this segment.
    pub sequence: u64,
    pub states: Vec<(u16, LogState)>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum HeaderFault {
    Damaged(&'static str),
    Newer(u32),
}

impl Header {
    /// Encodes the header, padded to a block.
    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.extend_from_slice(&self.identity.to_bytes());
        for number in [self.number, self.segment_bytes, self.previous_end, self.sequence] {
            body.extend_from_slice(&number.to_le_bytes());
        }
        body.extend_from_slice(&(self.states.len() as u64).to_le_bytes());
        for (group, state) in &self.states {
            encode_state(&mut body, *group, state);
        }
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + body.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes[..12]).to_le_bytes());
        let len = u32::try_from(body.len()).expect("a vote is small and groups fit in 16 bits");
        bytes.extend_from_slice(&len.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        bytes.extend_from_slice(&body);
        bytes.resize(align_up(bytes.len() as u64) as usize, 0);
        bytes
    }

    /// Returns the header and the offset of the first batch.
    pub fn decode(bytes: &[u8]) -> Result<(Header, u64), HeaderFault> {
        let damaged = HeaderFault::Damaged;
        let word =
            |at| u32_at(bytes, at).ok_or(HeaderFault::Damaged("the file is shorter than a header"));
        let (version, version_crc, len, body_crc) =
            (word(8)?, word(12)?, word(16)? as usize, word(20)?);
        if bytes[..8] != MAGIC || crc32c::crc32c(&bytes[..12]) != version_crc {
            return Err(damaged("the header's first bytes are not a journal's"));
        }
        if version > VERSION {
            return Err(HeaderFault::Newer(version));
        }
        let body = bytes.get(PREFIX_BYTES..PREFIX_BYTES.saturating_add(len));
        let body = body.filter(|body| crc32c::crc32c(body) == body_crc);
        let body = body.ok_or(damaged("the header fails its checksum"))?;
        let header = read_header(body).ok_or(damaged("the header does not parse"))?;
        Ok((header, align_up((PREFIX_BYTES + len) as u64)))
    }
}

fn encode_state(body: &mut Vec<u8>, group: u16, state: &LogState) {
    body.extend_from_slice(&group.to_le_bytes());
    body.extend_from_slice(&state.first.to_le_bytes());
    for position in [state.committed, state.purged, state.last] {
        body.push(u8::from(position.is_some()));
        let position = position.unwrap_or_default();
        body.extend_from_slice(&position.term.to_le_bytes());
        body.extend_from_slice(&position.index.to_le_bytes());
    }
    body.push(u8::from(state.vote.is_some()));
    let vote = state.vote.as_deref().unwrap_or_default();
    body.extend_from_slice(&(vote.len() as u64).to_le_bytes());
    body.extend_from_slice(vote);
}

fn read_header(mut body: &[u8]) -> Option<Header> {
    let cluster: [u8; 16] = body.split_off(..16)?.try_into().ok()?;
    let mut number = || body.try_get_u64_le().ok();
    let identity = Identity { cluster, node: number()? };
    let (number, segment_bytes, previous_end, sequence, count) =
        (number()?, number()?, number()?, number()?, number()?);
    let states = (0..count).map(|_| read_state(&mut body)).collect::<Option<Vec<_>>>()?;
    Some(Header { identity, number, segment_bytes, previous_end, sequence, states })
}

fn read_state(body: &mut &[u8]) -> Option<(u16, LogState)> {
    let group = body.try_get_u16_le().ok()?;
    let first = body.try_get_u64_le().ok()?;
    let (committed, purged, last) =
        (read_position(body)?, read_position(body)?, read_position(body)?);
    let present = body.try_get_u8().ok()? == 1;
    let len = usize::try_from(body.try_get_u64_le().ok()?).ok()?;
    let vote = Bytes::copy_from_slice(body.split_off(..len)?);
    Some((group, LogState { vote: present.then_some(vote), committed, purged, last, first }))
}

fn read_position(body: &mut &[u8]) -> Option<Option<Position>> {
    let present = body.try_get_u8().ok()? == 1;
    let (term, index) = (body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?);
    Some(present.then_some(Position { term, index }))
}

/// The last batch that `walk` entered. Recovery writes its good part again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    pub mark: Mark,
    /// The offset of its mark.
    pub start: u64,
}

/// How much of a segment can be read.
#[derive(Debug, PartialEq, Eq)]
pub struct WalkResult {
    /// The exact end of the last good record or mark. The next byte is bad, or the file ends.
    pub end: u64,
    /// The batch in which or after which `walk` ended. `None` if the first mark is bad or absent.
    pub batch: Option<LastBatch>,
    /// Whether that batch is complete.
    pub whole: bool,
    /// The sequence number that the next batch must have.
    pub sequence: u64,
    pub sealed: bool,
}

/// Passes each good record after `start` with its offset to `visit`, up to the first bad byte, a
/// seal or the end. Recovery decides what that end means. An error of `visit` stops the walk.
pub fn walk<E>(
    bytes: &[u8],
    checksum: Checksum,
    (start, sequence): (u64, u64),
    mut visit: impl FnMut(u64, Record<'_>) -> Result<(), (u64, E)>,
) -> Result<WalkResult, (u64, E)> {
    let mut walked = WalkResult { end: start, batch: None, whole: true, sequence, sealed: false };
    let mut at = start;
    while let Some(mark) = mark_at(bytes, checksum, at) {
        // For the first batch, `synced_to` is the end of the header.
        if mark.sequence != walked.sequence || mark.synced_to != walked.end {
            break;
        }
        let batch_end = at + MARK_BYTES as u64 + mark.batch_bytes;
        walked.sequence += 1;
        walked.sealed = mark.flavor == Flavor::Seal;
        if walked.sealed {
            break;
        }
        walked.batch = Some(LastBatch { mark, start: at });
        walked.end = at + MARK_BYTES as u64;
        while walked.end < batch_end {
            let rest = bytes.get(walked.end as usize..batch_end as usize);
            let Some(record) = rest.and_then(|rest| checksum.decode(rest, walked.end)) else {
                walked.whole = false;
                return Ok(walked);
            };
            visit(walked.end, record)?;
            walked.end += record.size() as u64;
        }
        at = align_up(walked.end);
    }
    Ok(walked)
}

/// Finds the first good mark at or after `offset`, whatever the bytes before it are. It proves that
/// everything before it was synced.
pub fn mark_from(bytes: &[u8], checksum: Checksum, offset: u64) -> Option<u64> {
    let mut blocks = (align_up(offset)..bytes.len() as u64).step_by(BLOCK_BYTES as usize);
    blocks.find(|at| mark_at(bytes, checksum, *at).is_some())
}

fn mark_at(bytes: &[u8], checksum: Checksum, at: u64) -> Option<Mark> {
    let at_byte = usize::try_from(at).ok()?;
    checksum.decode_mark(bytes.get(at_byte..at_byte + MARK_BYTES)?, at)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn header() -> Header {
        let state = LogState {
            vote: Some(Bytes::from_static(b"vote")),
            committed: None,
            purged: Some(Position { term: 1, index: 2 }),
            last: Some(Position { term: 3, index: 9 }),
            first: 3,
        };
        Header {
            identity: Identity { cluster: [1; 16], node: 2 },
            number: 7,
            segment_bytes: 1 << 20,
            previous_end: 5000,
            sequence: 44,
            states: vec![(0, LogState::default()), (65535, state)],
        }
    }

    #[test]
    fn a_header_comes_back() {
        let bytes = header().encode();
        assert_eq!(bytes.len() as u64 % BLOCK_BYTES, 0);
        assert_eq!(Header::decode(&bytes), Ok((header(), BLOCK_BYTES)));
    }

    #[test]
    fn a_newer_version_is_told_from_damage() {
        let mut bytes = header().encode();
        bytes[8] = 2;
        assert!(matches!(Header::decode(&bytes), Err(HeaderFault::Damaged(_))));
        let crc = crc32c::crc32c(&bytes[..12]);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Header::decode(&bytes), Err(HeaderFault::Newer(2)));
    }

    #[test]
    fn names_come_back_and_strangers_do_not() {
        assert_eq!(parse_name(&file_name(0x1f)), Some(0x1f));
        assert_eq!(parse_name("1f.segment"), None);
        assert_eq!(parse_name(SPARE_NAME), None);
    }
}
