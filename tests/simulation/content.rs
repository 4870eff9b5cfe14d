//! The bytes of a value, on backends and in rows: a whole object, or parts in order. They follow
//! from the value, so a read can tell whether it got what was written.

use bytes::Bytes;
use md5::{Digest, Md5};
use vaultaire_proto::ETag;
use vaultaire_proto::object::{Blob, Body, Part, Version};
use vaultaire_proto::state::upload::PART_BYTES_MIN;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

use super::history::Value;

/// Marks values that are written as multipart uploads.
const IN_PARTS: Value = 1 << 62;

/// The values that forked workers write again and again. The S3 front end computes their entity tags.
pub const REPEATED: [Value; 2] = [1 << 61, 1 << 61 | 1];

/// One in this many multipart values has two parts, the first as small as S3 allows.
const LARGE_ONE_OF: Value = 8;

/// The largest size of a part.
pub const BYTES_MAX: u64 = PART_BYTES_MIN + 16;

/// A part as a client sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentPart {
    pub value: Value,
    pub number: u16,
    /// Marks other bytes with the same part number, or a part that is not listed in the end.
    pub draft: bool,
    large: bool,
}

impl SentPart {
    /// The MD5 that identifies the part. It encodes all of the part's properties.
    pub fn md5(self) -> [u8; 16] {
        let said = u128::from(self.value) << 32 | u128::from(self.number) << 8;
        (said | u128::from(self.draft)).to_be_bytes()
    }

    pub fn bytes(self) -> Bytes {
        let zeros = if self.large { PART_BYTES_MIN } else { 0 };
        let mut bytes = vec![0; zeros as usize];
        bytes.extend_from_slice(&self.md5());
        bytes.into()
    }

    pub fn draft(self) -> Self {
        Self { draft: true, ..self }
    }

    /// An additional part that the upload does not list.
    pub fn beyond(self) -> Self {
        Self { number: self.number + 1, large: false, ..self.draft() }
    }
}

/// Marks the value to be written as a multipart upload.
pub fn in_parts(value: Value) -> Value {
    value | IN_PARTS
}

pub fn is_in_parts(value: Value) -> bool {
    value & IN_PARTS != 0
}

/// The parts of a value, in order.
pub fn parts(value: Value) -> Vec<SentPart> {
    let number = 1 + (value % 3) as u16;
    let last = SentPart { value, number, draft: false, large: false };
    match value.is_multiple_of(LARGE_ONE_OF) {
        false => vec![last],
        true => vec![SentPart { large: true, ..last }, SentPart { number: number + 2, ..last }],
    }
}

/// The bytes of a value that is not written in parts.
pub fn whole(value: Value) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

pub fn etag(value: Value) -> ETag {
    if REPEATED.contains(&value) {
        return ETag::whole(Md5::digest(whole(value)).into());
    }
    if !is_in_parts(value) {
        return ETag::whole(u128::from(value).to_be_bytes());
    }
    let (parts, mut hasher) = (parts(value), Md5::new());
    parts.iter().for_each(|part| hasher.update(part.md5()));
    ETag { md5: hasher.finalize().into(), parts: parts.len() as u16 }
}

/// The checksum that rows store.
pub fn crc64nvme(bytes: &Bytes) -> Option<u64> {
    let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
    digests.update(bytes);
    digests.finish().crc64nvme
}

/// The value of a version, and the expected bytes of its blobs. None if no client wrote this.
pub fn expected(version: &Version) -> Option<(Value, Vec<(&Blob, Bytes)>)> {
    let (value, held) = match &version.body {
        Body::Whole(blob) => {
            let repeated = REPEATED.into_iter().find(|value| etag(*value) == version.etag);
            let value = repeated.unwrap_or(u128::from_be_bytes(version.etag.md5) as Value);
            (value, vec![(blob, whole(value))])
        }
        Body::Parts(held) => {
            let value = (u128::from_be_bytes(held.first()?.md5) >> 32) as Value;
            let sent = parts(value);
            let same = |(held, sent): (&Part, &SentPart)| {
                held.number == sent.number && held.md5 == sent.md5()
            };
            if held.len() != sent.len() || !held.iter().zip(&sent).all(same) {
                return None;
            }
            let bytes = sent.iter().map(|part| part.bytes());
            (value, held.iter().map(|part| &part.blob).zip(bytes).collect())
        }
        Body::Manifest { .. } | Body::Original { .. } => return None,
    };
    let size_bytes = held.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
    (etag(value) == version.etag && version.size_bytes == size_bytes).then_some((value, held))
}
