//! Counts the billed requests of a log that access no object data, such as LIST and HEAD, and the parts of multipart
//! uploads that were never completed. The choice of tier does not change their cost.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read};

use vaultaire_proto::prices::calendar::DAY_S;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::Error;
use crate::logs::duplicates::RequestId;
use crate::logs::times;
use crate::logs::traffic::Traffic;
use crate::logs::uploads::{CompletedUpload, CompletedUploads, name_hash};
use crate::spill::sorter::Sorter;
use crate::spill::{Record, read_array};

/// Parts are summed by the minute, which bounds their number by the length of the log.
const PARTS_WITHIN_S: u64 = 60;

/// How many requests are sorted in memory.
const IN_MEMORY_MAX: usize = 1 << 20;

/// An upload counts as unfinished once so many later ones to its key are open.
const OPEN_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    List,
    /// Priced as a read: a HEAD, a request for tags, or a GET that sent nothing.
    Look,
    /// Priced as a write: starting a multipart upload, or setting tags.
    Change,
    Part,
    /// A piece of a resumable upload, which is billed as one request in all.
    Chunk,
    /// Ends an upload. The request itself is the PUT of its object.
    Complete,
    Abort,
}

const KINDS: [RequestKind; 7] = [
    RequestKind::List,
    RequestKind::Look,
    RequestKind::Change,
    RequestKind::Part,
    RequestKind::Chunk,
    RequestKind::Complete,
    RequestKind::Abort,
];

#[derive(Clone, Copy, Debug)]
pub struct ParsedRequest<'a> {
    pub at_s: u64,
    pub kind: RequestKind,
    pub id: RequestId,
    /// None: it belongs to no multipart upload, or the log does not show to which.
    pub upload: Option<ParsedUpload<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub struct ParsedUpload<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    /// Empty if a lifecycle rule aborted the upload, or if only its size is of interest. The parts then belong to the
    /// next completion of their key, and never count as an incomplete upload.
    pub id: &'a [u8],
    pub part_bytes: u64,
}

/// Parts of uploads that no object was made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LooseParts {
    pub bucket: u32,
    /// The midnight after their upload began, from which a rule counts its days.
    pub begun_s: u64,
    pub from_s: u64,
    /// None: they are still there.
    pub aborted_s: Option<u64>,
}

#[derive(Debug, Default)]
pub struct OtherRequests {
    /// By day since 1970.
    pub counts: BTreeMap<(u64, RequestKind), u64>,
    pub loose_bytes: BTreeMap<LooseParts, u64>,
    /// How many uploads were neither completed nor aborted, by bucket and the midnight after they began.
    pub open_uploads: BTreeMap<(u32, u64), u64>,
    pub downloads: Traffic,
    pub uploads: Traffic,
}

impl OtherRequests {
    pub fn has_metadata_reads(&self) -> bool {
        self.counts.keys().any(|(_, kind)| matches!(kind, RequestKind::List | RequestKind::Look))
    }
}

/// Sorts requests by key and time, as the files of a log come in any order and some of them twice.
#[derive(Debug)]
pub struct RequestSorter(Sorter<Request>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Request {
    /// The hash of bucket and key, for requests of uploads.
    name: u64,
    at_s: u64,
    kind: RequestKind,
    id: RequestId,
    bucket: u32,
    /// The hash of the upload's id. Zero: there is none.
    upload: u64,
    bytes: u64,
}

/// The uploads to one key that have parts, the oldest first.
#[derive(Default)]
struct OpenUploads {
    parts: Vec<Vec<Request>>,
    /// A part may be logged after the end of its upload.
    ended: HashSet<u64>,
}

impl RequestSorter {
    pub fn new(in_memory_max: usize) -> Self {
        Self(Sorter::new(in_memory_max.min(IN_MEMORY_MAX)))
    }

    /// `bucket` is the number of an upload's bucket.
    pub fn push(&mut self, request: ParsedRequest<'_>, bucket: u32) -> Result<(), Error> {
        let ParsedRequest { at_s, kind, id, upload } = request;
        let (name, upload, bytes) = upload.map_or((0, 0, 0), |upload| {
            let name = name_hash(bucket, upload.key);
            (name, if upload.id.is_empty() { 0 } else { xxh3_64(upload.id) }, upload.part_bytes)
        });
        self.0.push(Request { name, at_s, kind, id, bucket, upload, bytes })
    }

    pub(super) fn sum_up(self, sums: &mut OtherRequests) -> Result<CompletedUploads, Error> {
        let mut completed = CompletedUploads::default();
        let (mut open, mut before) = (OpenUploads::default(), None::<Request>);
        for request in self.0.finish()? {
            let request = request?;
            let before = before.replace(request);
            if before == Some(request) && request.id != RequestId::default() {
                continue;
            }
            if before.is_some_and(|before| before.name != request.name) {
                std::mem::take(&mut open).leave(sums);
            }
            *sums.counts.entry((request.at_s / DAY_S, request.kind)).or_default() += 1;
            open.add(request, sums, &mut completed);
        }
        open.leave(sums);
        Ok(completed)
    }
}

impl OpenUploads {
    fn add(
        &mut self,
        request: Request,
        sums: &mut OtherRequests,
        completed: &mut CompletedUploads,
    ) {
        let is_meant = |parts: &Vec<Request>| [0, parts[0].upload].contains(&request.upload);
        match (request.kind, self.parts.iter().position(is_meant)) {
            (RequestKind::List | RequestKind::Look | RequestKind::Change, _) => {}
            (RequestKind::Part | RequestKind::Chunk, _)
                if request.bytes == 0 || self.ended.contains(&request.upload) => {}
            (RequestKind::Part | RequestKind::Chunk, Some(place)) => {
                self.parts[place].push(request)
            }
            (RequestKind::Part | RequestKind::Chunk, None) => {
                if self.parts.len() >= OPEN_MAX {
                    sums.add_open(&self.parts.remove(0));
                }
                self.parts.push(vec![request]);
            }
            (RequestKind::Complete | RequestKind::Abort, place) => {
                self.ended.extend((request.upload != 0).then_some(request.upload));
                let Some(parts) = place.map(|place| self.parts.remove(place)) else { return };

                if request.kind == RequestKind::Complete {
                    let bytes = parts.iter().map(|part| part.bytes).fold(0, u64::saturating_add);
                    completed.push(CompletedUpload {
                        name: request.name,
                        at_s: request.at_s,
                        bytes,
                    });
                } else if parts[0].upload != 0 {
                    sums.add_loose(&parts, Some(request.at_s));
                }
            }
        }
    }

    fn leave(self, sums: &mut OtherRequests) {
        self.parts.iter().for_each(|parts| sums.add_open(parts));
    }
}

impl OtherRequests {
    fn add_open(&mut self, parts: &[Request]) {
        if parts[0].upload == 0 {
            return;
        }

        let begun = (parts[0].bucket, parts[0].at_s.next_multiple_of(DAY_S));
        *self.open_uploads.entry(begun).or_default() += 1;
        self.add_loose(parts, None);
    }

    fn add_loose(&mut self, parts: &[Request], aborted_s: Option<u64>) {
        let rounded = |at_s: u64| at_s - at_s % PARTS_WITHIN_S;
        for part in parts {
            let loose = LooseParts {
                bucket: part.bucket,
                begun_s: parts[0].at_s.next_multiple_of(DAY_S),
                from_s: rounded(part.at_s),
                aborted_s: aborted_s.map(rounded),
            };
            let bytes = self.loose_bytes.entry(loose).or_default();
            *bytes = bytes.saturating_add(part.bytes);
        }
    }
}

impl Record for Request {
    type Key = (u64, u64, RequestKind, RequestId);

    fn key(&self) -> Self::Key {
        (self.name, self.at_s, self.kind, self.id)
    }

    fn write(&self, out: &mut Vec<u8>) {
        let numbers = [self.name, self.at_s, self.id.0, self.upload, self.bytes];
        numbers.into_iter().for_each(|number| out.extend(number.to_le_bytes()));
        out.extend(self.bucket.to_le_bytes());
        out.push(self.kind as u8);
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut number = || read_array(from).map(u64::from_le_bytes);
        let (name, at_s, id) = (number()?, number()?, RequestId(number()?));
        let (upload, bytes) = (number()?, number()?);
        let bucket = u32::from_le_bytes(read_array(from)?);
        let [kind] = read_array(from)?;
        let kind = *KINDS.get(usize::from(kind)).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { name, at_s, kind, id, bucket, upload, bytes })
    }
}

impl ParsedRequest<'static> {
    /// Builds a request from a JSON log, without any upload information. None: it is free, or has no time.
    pub fn named(name: &str, time: Option<&str>, id: Option<&str>) -> Option<Self> {
        let (kind, at_s) = (kind_by_name(name)?, times::of_iso_8601(time?)?);
        Some(Self { at_s, kind, id: id.map(RequestId::of).unwrap_or_default(), upload: None })
    }
}

impl ParsedRequest<'_> {
    /// Assigns a part, a completion or an abort to the uploads of a key. Other requests stay unchanged.
    pub fn of_key<'a>(self, bucket: &'a str, key: &'a str, part_bytes: u64) -> ParsedRequest<'a> {
        let Self { at_s, kind, id, .. } = self;
        let upload = ParsedUpload { bucket, key, id: &[], part_bytes };

        let is_of_upload = kind >= RequestKind::Part && !bucket.is_empty();
        ParsedRequest { at_s, kind, id, upload: is_of_upload.then_some(upload) }
    }
}

/// The billing category of a request that is not an access, by its name in CloudTrail, MinIO or Azure. None: it is
/// free.
pub fn kind_by_name(name: &str) -> Option<RequestKind> {
    let begins = |words: &[&str]| words.iter().any(|word| name.starts_with(word));
    match name {
        "UploadPart" | "PutObjectPart" | "PutBlock" => Some(RequestKind::Part),
        "CompleteMultipartUpload" | "PutBlockList" => Some(RequestKind::Complete),
        "AbortMultipartUpload" => Some(RequestKind::Abort),
        _ if begins(&["List"]) => Some(RequestKind::List),
        _ if begins(&["Head", "Get"]) => Some(RequestKind::Look),
        _ if begins(&["Put", "Set"]) || name.ends_with("MultipartUpload") => {
            Some(RequestKind::Change)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// Three uploads to one key: one is completed, a rule gives up the oldest, and one stays.
    #[test]
    fn parts_are_loose_until_their_upload_ends() {
        use RequestKind::{Abort, Complete, List, Part};
        let requests = [
            (60, Part, "old", 5),
            (120, Part, "done", 70),
            (180, Complete, "done", 0),
            (181, Part, "done", 70),
            (240, Part, "left", 9),
            (9 * DAY_S, Abort, "", 0),
            (9 * DAY_S, List, "", 0),
        ];
        // Two in memory make the others pass through a file.
        let mut sorter = RequestSorter::new(2);
        for (at_s, kind, upload, part_bytes) in requests.into_iter().rev().chain(requests) {
            let upload = ParsedUpload { bucket: "b", key: "k", id: upload.as_bytes(), part_bytes };
            let id = RequestId::of(&format!("request {at_s}"));
            let upload = (kind != List).then_some(upload);
            sorter.push(ParsedRequest { at_s, kind, id, upload }, 0).unwrap();
        }
        let mut sums = OtherRequests::default();
        sorter.sum_up(&mut sums).unwrap();
        let loose = |from_s, aborted_s| LooseParts { bucket: 0, begun_s: DAY_S, from_s, aborted_s };
        let expected = [(loose(60, Some(9 * DAY_S)), 5), (loose(240, None), 9)];
        assert_eq!(sums.loose_bytes, expected.into());
        assert_eq!(sums.open_uploads, [((0, DAY_S), 1)].into());
        assert_eq!((sums.counts[&(0, Part)], sums.counts[&(9, List)]), (4, 1), "copies count once");
    }

    /// Every request searches the open uploads of its key, so their number needs a bound.
    #[test]
    fn an_upload_is_unfinished_once_too_many_later_ones_are_open() {
        let loose_after = |uploads: usize| {
            let mut sorter = RequestSorter::new(IN_MEMORY_MAX);
            for (begins_s, kind) in [(60, RequestKind::Part), (DAY_S, RequestKind::Complete)] {
                for number in 0..uploads as u64 {
                    let (id, part_bytes) = (&number.to_le_bytes(), 7 + number);
                    let upload = Some(ParsedUpload { bucket: "b", key: "k", id, part_bytes });
                    let (at_s, id) = (begins_s + number, RequestId::default());
                    sorter.push(ParsedRequest { at_s, kind, id, upload }, 0).unwrap();
                }
            }
            let mut sums = OtherRequests::default();
            sorter.sum_up(&mut sums).unwrap();
            (sums.open_uploads.values().sum::<u64>(), sums.loose_bytes.values().sum::<u64>())
        };
        assert_eq!(loose_after(OPEN_MAX), (0, 0));
        assert_eq!(loose_after(OPEN_MAX + 1), (1, 7), "only the oldest is given up");
    }
}
