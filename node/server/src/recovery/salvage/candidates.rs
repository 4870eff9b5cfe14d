//! Chooses among the blobs that carry the name of one object. An older content never stands in for a
//! newer one that cannot be used.

use std::cmp::Reverse;

use vaultaire_proto::object::{Body, Location, Version};
use vaultaire_storage::envelope::Envelope;

use crate::verify::Finding;

/// More than the copies of one blob. Older candidates are forgotten.
const CANDIDATES_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct Candidate {
    pub location: Location,
    pub size_bytes: u64,
    pub written_ms: u64,
    version: String,
    envelope: Option<Envelope>,
    unexamined_reason: String,
}

impl Candidate {
    pub fn new(location: Location, finding: Finding) -> Self {
        let Finding { size_bytes, written_ms, version_id, envelope, unexamined_reason, .. } =
            finding;
        Self { location, size_bytes, written_ms, version: version_id, envelope, unexamined_reason }
    }

    pub fn has_checksum(&self) -> bool {
        let is_checked =
            |own: Envelope| own.crc64nvme.is_some() || own.is_encrypted || own.is_compressed;
        self.location.in_pack().is_some() || self.envelope.is_some_and(is_checked)
    }

    pub fn is_newer_than(&self, current: &Version) -> bool {
        self.written_ms > current.modified.0 && !self.has_time_of_move()
    }

    /// The same content has another checksum each time that it is encrypted.
    pub fn may_differ_from(&self, current: &Version) -> bool {
        let checksum = self.envelope.and_then(|envelope| envelope.crc64nvme);
        !matches!(&current.body, Body::Whole(blob) if checksum == Some(blob.crc64nvme))
    }

    fn has_time_of_move(&self) -> bool {
        self.envelope.is_none() && !self.version.is_empty()
    }

    fn is_copy_of(&self, other: &Self) -> bool {
        let checksum = |one: &Self| Some((one.size_bytes, one.envelope?.crc64nvme?));
        let has_same_checksum = checksum(self).is_some() && checksum(self) == checksum(other);
        self.location.key == other.location.key || has_same_checksum
    }

    /// A release without envelopes gave a moved blob the time of its move, and did not mark parts.
    fn may_be_confused_with(&self, other: &Self) -> bool {
        let is_other_version = !other.version.is_empty() && other.version != self.version;
        let is_neighbour = other.location.backend == self.location.backend;
        self.has_time_of_move()
            && (is_other_version || is_neighbour || other.size_bytes != self.size_bytes)
    }
}

#[derive(Debug, Default)]
pub struct Candidates {
    /// Blobs that are whole objects, the newest first.
    whole: Vec<Candidate>,
    /// The bytes of all copies of parts, and when the last one was written.
    parts: Option<(u64, u64)>,
}

impl Candidates {
    pub fn add(&mut self, candidate: Candidate) {
        if candidate.version.starts_with("part ") {
            let (size_bytes, written_ms) = self.parts.get_or_insert_default();
            *size_bytes += candidate.size_bytes;
            *written_ms = candidate.written_ms.max(*written_ms);
            return;
        }

        // Within one millisecond, the later of a node's keys is the greater one.
        self.whole.push(candidate);
        self.whole.sort_by_key(|one| Reverse((one.written_ms, one.location.key)));
        self.whole.truncate(CANDIDATES_MAX);
    }

    pub fn newest(&self) -> Option<&Candidate> {
        self.whole.first()
    }

    /// The size and time of parts that no whole object has replaced.
    pub fn newer_parts(&self) -> Option<(u64, u64)> {
        let replaced_ms = self.newest().map_or(0, |newest| newest.written_ms);
        self.parts.filter(|(_, written_ms)| *written_ms >= replaced_ms)
    }

    /// The readable copies of the newest content, or why there is none.
    pub fn copies_of_newest(&self) -> Result<Vec<&Candidate>, String> {
        let (newest, others) = self.whole.split_first().ok_or("it has no whole blob")?;
        if others.iter().any(|other| newest.may_be_confused_with(other)) {
            return Err(
                "several blobs have this name, and their labels do not tell which is current"
                    .into(),
            );
        }

        let is_usable =
            |one: &&Candidate| one.is_copy_of(newest) && one.unexamined_reason.is_empty();
        let copies: Vec<_> = self.whole.iter().filter(is_usable).collect();
        if copies.is_empty() {
            return Err(newest.unexamined_reason.clone());
        }
        Ok(copies)
    }
}
