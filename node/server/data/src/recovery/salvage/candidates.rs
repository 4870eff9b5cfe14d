//! Chooses the blobs from which an object is salvaged (re-created after its metadata was lost), among those whose
//! stored labels carry its name. Older content is never used in place of newer content that is unusable.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vaultaire_proto::TimeMs;
use vaultaire_proto::object::guards::Retention;
use vaultaire_proto::object::{Location, Version, VersionEntry};
use vaultaire_proto::row::{Bucket, UploadPart};
use vaultaire_storage::envelope::{BucketDigest, Envelope, WriteKind};
use xxhash_rust::xxh3::xxh3_64;

use crate::verify::{Finding, imported, lost_versions};

/// The most blobs of one object or part. Older ones are forgotten.
const CANDIDATES_MAX: usize = 20_000;

pub const MAY_BE_ABORTED: &str = "its last multipart upload may have been aborted";

#[derive(Clone, Debug)]
pub struct Candidate {
    pub location: Location,
    pub size_bytes: u64,
    /// The size that the client sent, if the label records it.
    content_bytes: u64,
    pub written_ms: u64,
    version: String,
    envelope: Option<Envelope>,
    unexamined_reason: String,
}

impl Candidate {
    pub fn new(location: Location, finding: Finding) -> Self {
        Self {
            location,
            size_bytes: finding.size_bytes,
            content_bytes: finding.content_bytes.unwrap_or(finding.size_bytes),
            written_ms: finding.written_ms,
            version: finding.version_id,
            envelope: finding.envelope,
            unexamined_reason: finding.unexamined_reason,
        }
    }

    /// A part that an open upload has in the catalog.
    pub fn of_known_part(
        location: Location,
        row: &UploadPart,
        upload: &str,
        unexamined_reason: Option<String>,
    ) -> Self {
        let blob = &row.part.blob;

        Self {
            location,
            size_bytes: blob.size_bytes,
            content_bytes: blob.content_bytes(),
            written_ms: row.modified.0,
            version: format!("part {} of {upload}", row.part.number),
            envelope: Some(Envelope::of(blob, row.modified)),
            unexamined_reason: unexamined_reason.unwrap_or_default(),
        }
    }

    pub fn has_checksum(&self) -> bool {
        let is_checked =
            |own: Envelope| own.crc64nvme.is_some() || own.is_encrypted || own.is_compressed;
        self.location.in_pack().is_some() || self.envelope.is_some_and(is_checked)
    }

    pub fn is_newer_than(&self, current: &Version) -> bool {
        self.written_ms > current.modified.0 && !self.has_time_of_move()
    }

    /// Whether the blob may differ from the current version. The same content has a different checksum each time it is
    /// encrypted.
    pub fn may_differ_from(&self, current: &Version, now: TimeMs) -> bool {
        !self.envelope.is_some_and(|envelope| lost_versions::is_equal(current, &envelope, now))
    }

    pub fn bucket(&self) -> Option<BucketDigest> {
        self.envelope?.bucket
    }

    /// Whether the blob was written under another configuration of the bucket, or to an earlier bucket of that name.
    pub fn has_other_configuration(&self, bucket: &Bucket) -> bool {
        self.bucket()
            .is_some_and(|then| then.configuration != BucketDigest::of(bucket).configuration)
    }

    pub fn write_kind(&self) -> WriteKind {
        self.envelope.map_or(WriteKind::Unconditional, |envelope| envelope.write)
    }

    pub fn is_migrated(&self) -> bool {
        self.envelope.is_some_and(|envelope| envelope.is_migrated)
    }

    pub fn may_be_newer_than_import(&self, current: &VersionEntry) -> bool {
        imported::may_be_newer(self.envelope, TimeMs(self.written_ms), current)
    }

    /// Whether two blobs cannot be ordered. Keys break a tie between uploads, but the keys of moved blobs show only the
    /// order of the moves.
    fn is_tied_with(&self, other: &Self) -> bool {
        let is_moved = |one: &Self| one.envelope.is_some_and(|own| !own.is_upload_start);
        self.written_ms == other.written_ms && is_moved(self) && is_moved(other)
    }

    fn has_time_of_move(&self) -> bool {
        self.envelope.is_none() && !self.version.is_empty()
    }

    fn is_copy_of(&self, other: &Self) -> bool {
        let checksum = |one: &Self| Some((one.size_bytes, one.envelope?.crc64nvme?));
        let has_same_checksum = checksum(self).is_some() && checksum(self) == checksum(other);
        self.location.key == other.location.key
            || (has_same_checksum && self.lock() == other.lock())
    }

    /// The Object Lock settings, which distinguish versions with the same bytes. The labels of parts name their upload
    /// instead.
    fn lock(&self) -> Option<(Option<Retention>, bool)> {
        let envelope = self.envelope.filter(|_| !self.version.starts_with("part "))?;
        let guards = envelope.settings.to_attributes().guards;
        Some((guards.retention, guards.legal_hold))
    }

    /// Releases without envelopes (the extended labels) dated a moved blob by its move, and did not mark parts.
    fn may_be_confused_with(&self, other: &Self) -> bool {
        let is_other_version = !other.version.is_empty() && other.version != self.version;
        let is_neighbour = other.location.backend == self.location.backend;
        self.has_time_of_move()
            && (is_other_version || is_neighbour || other.size_bytes != self.size_bytes)
    }
}

/// The blobs of one object, or of one part of an upload. The newest is first.
#[derive(Clone, Debug, Default)]
pub struct Blobs(Vec<Candidate>);

impl Blobs {
    fn add(&mut self, candidate: Candidate) {
        // Within one millisecond, the later of a node's keys is the greater one.
        let age = |one: &Candidate| Reverse((one.written_ms, one.location.key));
        let position = self.0.partition_point(|other| age(other) <= age(&candidate));
        self.0.insert(position, candidate);
        self.0.truncate(CANDIDATES_MAX);
    }

    fn newest(&self) -> &Candidate {
        self.0.first().expect("blobs are grouped only once there is one")
    }

    /// Splits the blobs into groups with the same content.
    fn split(&self) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for blob in &self.0 {
            match groups.iter_mut().find(|group| blob.is_copy_of(group.newest())) {
                Some(group) => group.0.push(blob.clone()),
                None => groups.push(Self(vec![blob.clone()])),
            }
        }
        groups
    }

    /// Why the first blob may not be the newest one.
    fn doubt(&self) -> Option<&'static str> {
        let (newest, others) = self.0.split_first()?;
        if others.iter().any(|other| newest.may_be_confused_with(other)) {
            return Some(
                "several blobs have this name, and their labels do not tell which is current",
            );
        }

        // Without envelopes only file times decide the order, and copying a disk or a bucket can change those.
        let began = |one: &Candidate| Some(one.envelope?.created);
        let began_later =
            |other: &Candidate| !other.is_copy_of(newest) && began(other) > began(newest);
        let is_reordered = began(newest).is_some() && others.iter().any(began_later);
        is_reordered.then_some("its uploads overlapped, or the times of its files were changed")
    }

    /// The readable copies of the newest content, or why there is none.
    pub fn copies_of_newest(&self) -> Result<Vec<&Candidate>, String> {
        let newest = self.newest();
        let is_usable =
            |one: &&Candidate| one.is_copy_of(newest) && one.unexamined_reason.is_empty();

        let copies: Vec<_> = self.0.iter().filter(is_usable).collect();
        if copies.is_empty() {
            return Err(newest.unexamined_reason.clone());
        }
        Ok(copies)
    }
}

/// The parts of one multipart upload, by their numbers.
type Parts = BTreeMap<u16, Blobs>;

#[derive(Debug, Default)]
pub struct Candidates {
    whole: Blobs,
    /// By the upload or the version that the labels name.
    uploads: BTreeMap<String, Parts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Whole,
    /// Parts that a move or a repair has labelled with their version, which proves that their upload was completed.
    CompletedUpload,
    /// Parts of an upload that may have been aborted, or cut off by the disaster.
    Upload,
}

/// One possible content of an object: a single blob, or the parts of an upload.
pub struct Content {
    /// The ID by which an operator can choose this content.
    pub id: String,
    pub form: Form,
    /// The whole object, or its parts in order.
    pub pieces: Vec<Blobs>,
    /// Why the parts cannot be the whole object.
    pub gap: Option<String>,
}

impl Content {
    fn new(name: &str, form: Form, pieces: Vec<Blobs>, gap: Option<String>) -> Self {
        Self { id: format!("{:012x}", xxh3_64(name.as_bytes()) >> 16), form, pieces, gap }
    }

    /// The blob that was written last.
    pub fn newest(&self) -> &Candidate {
        let blobs = self.pieces.iter().map(Blobs::newest);
        blobs.max_by_key(|blob| blob.written_ms).expect("a content has a piece")
    }

    /// When the write began according to the blobs' envelopes, which copying files does not change. 0: there are no
    /// envelopes.
    pub fn began_ms(&self) -> u64 {
        let envelopes = self.pieces.iter().filter_map(|piece| piece.newest().envelope);
        envelopes.map(|envelope| envelope.created.0).min().unwrap_or(0)
    }

    /// 0: it was not uploaded in parts.
    pub fn parts(&self) -> u64 {
        if self.form == Form::Whole { 0 } else { self.pieces.len() as u64 }
    }

    pub fn stored_bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.newest().size_bytes).sum()
    }

    pub fn content_bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.newest().content_bytes).sum()
    }

    pub fn has_checksums(&self) -> bool {
        self.pieces.iter().all(|piece| piece.newest().has_checksum())
    }
}

impl Candidates {
    pub fn add(&mut self, candidate: Candidate) {
        let Some(label) = candidate.version.strip_prefix("part ") else {
            return self.whole.add(candidate);
        };

        // No part has the number 0, so a label of an unknown form shows as a gap.
        let (number, upload) = label.split_once(" of ").unwrap_or_default();
        let parts = self.uploads.entry(upload.to_owned()).or_default();
        parts.entry(number.parse().unwrap_or(0)).or_default().add(candidate);
    }

    pub fn has_several_uploads(&self) -> bool {
        self.uploads.len() > 1
    }

    /// How the labels of parts name their uploads.
    pub fn upload_names(&self) -> Vec<String> {
        self.uploads.keys().cloned().collect()
    }

    /// The possible contents of the object, the newest first.
    pub fn contents(&self) -> Vec<Content> {
        let whole = self.whole.split().into_iter().map(|copies| {
            let name = format!("{:?}", copies.newest().location.key);
            Content::new(&name, Form::Whole, vec![copies], None)
        });
        let uploads = self.uploads.iter().map(|(name, parts)| {
            let is_completed = name.starts_with("version ");
            let form = if is_completed { Form::CompletedUpload } else { Form::Upload };
            Content::new(name, form, parts.values().cloned().collect(), gap(parts))
        });

        let mut contents: Vec<_> = uploads.chain(whole).collect();
        contents.sort_by_key(|content| Reverse(content.newest().written_ms));
        contents
    }

    /// Why the newest content may not be the one that clients saw last.
    pub fn doubt(&self, newest: &Content) -> Option<&'static str> {
        let is_tied =
            |other: &Content| other.id != newest.id && other.newest().is_tied_with(newest.newest());
        let contents = self.contents();
        if contents.iter().any(is_tied) {
            return Some("several of its contents have the same date");
        }

        let is_written_here = |other: &Content| !other.newest().is_migrated();
        if newest.newest().is_migrated() && contents.iter().any(is_written_here) {
            return Some(
                "its latest date is from the source of a migration, whose clock may be ahead",
            );
        }

        let has_rival = self.has_several_uploads() || !self.whole.0.is_empty();
        match newest.form {
            Form::Whole => self.whole.doubt(),
            // A move labels parts with their version, batch by batch. The others still name the upload.
            Form::CompletedUpload => {
                let last = u16::try_from(newest.parts()).unwrap_or(u16::MAX);
                let is_longer = |other: &Parts| other.keys().any(|number| *number > last);
                self.uploads
                    .values()
                    .any(is_longer)
                    .then_some("only some of its parts may have moved")
            }
            Form::Upload => has_rival.then_some(MAY_BE_ABORTED),
        }
    }
}

fn gap(parts: &Parts) -> Option<String> {
    let (missing, _) = (1..).zip(parts.keys()).find(|(wanted, has)| wanted != *has)?;
    Some(format!("part {missing} of its multipart upload was not found"))
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::{BackendId, BlobKey, EpochId, GroupId, NodeId};

    use super::*;

    /// Each blob has its own content, and is newer than the ones before it.
    fn candidates(labels: &[&str]) -> Candidates {
        let mut candidates = Candidates::default();
        for (seq, label) in (1..).zip(labels) {
            let key = BlobKey {
                generation: 1,
                shard: GroupId(1),
                node: NodeId(1),
                epoch: EpochId(1),
                seq,
                form: BlobForm::default(),
            };
            let location = Location { backend: BackendId(1), key };
            let finding = Finding {
                version_id: (*label).to_owned(),
                written_ms: seq,
                size_bytes: seq,
                envelope: Some(Envelope::new(TimeMs(seq))),
                ..Finding::default()
            };
            candidates.add(Candidate::new(location, finding));
        }
        candidates
    }

    #[test]
    fn the_newest_upload_has_the_last_attempt_of_each_part() {
        let found = candidates(&[
            "part 1 of upload old",
            "part 2 of upload new",
            "part 1 of upload new",
            "part 2 of upload new",
        ]);
        let contents = found.contents();

        assert_eq!(contents.len(), 2);
        assert_eq!((contents[0].parts(), contents[0].stored_bytes()), (2, 3 + 4));
        assert_ne!(contents[0].id, contents[1].id);
    }

    #[test]
    fn parts_that_cannot_be_the_whole_object_have_a_gap() {
        for labels in [
            &["part 2 of upload a"][..],
            &["part 1 of upload a", "part 3 of upload a"],
            &["part of another form"],
        ] {
            assert!(candidates(labels).contents()[0].gap.is_some(), "{labels:?}");
        }
    }

    #[test]
    fn the_order_is_doubtful_if_the_first_upload_was_stored_last() {
        let mut blobs = candidates(&["", ""]).whole;
        assert_eq!(blobs.doubt(), None);

        let touched = Candidate { written_ms: 9, ..blobs.0.pop().unwrap() };
        blobs.add(touched);
        assert!(blobs.doubt().is_some());
    }

    #[test]
    fn moved_contents_with_the_same_date_have_no_order() {
        for labels in [["", ""], ["part 1 of version a", "part 1 of version b"]] {
            let mut found = candidates(&labels);
            assert_eq!(found.doubt(&found.contents()[0]), None, "{labels:?}");

            let parts = found.uploads.values_mut().flat_map(BTreeMap::values_mut);
            for blob in parts.chain([&mut found.whole]).flat_map(|blobs| &mut blobs.0) {
                blob.written_ms = 7;
                blob.envelope = Some(Envelope::new(TimeMs(7)));
            }
            assert!(found.doubt(&found.contents()[0]).is_some(), "{labels:?}");
        }
    }

    #[test]
    fn a_migrated_content_displaces_only_other_migrated_ones() {
        for (older, newer, is_doubtful) in
            [(true, false, false), (true, true, false), (false, true, true)]
        {
            let mut found = candidates(&["", ""]);
            for (blob, is_migrated) in found.whole.0.iter_mut().zip([newer, older]) {
                blob.envelope = blob.envelope.map(|own| Envelope { is_migrated, ..own });
            }

            let doubt = found.doubt(&found.contents()[0]);
            assert_eq!(doubt.is_some(), is_doubtful, "{older} {newer}");
        }
    }

    #[test]
    fn an_upload_that_may_have_been_aborted_displaces_no_other_content() {
        for (labels, is_doubtful) in [
            (&["part 1 of upload a"][..], false),
            (&["part 1 of upload a", ""], false),
            (&["", "part 1 of version v"], false),
            (&["", "part 1 of upload a"], true),
            (&["part 2 of upload a", "part 1 of version v"], true),
            (&["part 1 of upload a", "part 1 of upload b"], true),
        ] {
            let found = candidates(labels);
            assert_eq!(found.doubt(&found.contents()[0]).is_some(), is_doubtful, "{labels:?}");
        }
    }
}
