//! Bodies that identify themselves: they begin with their number, and all other bytes follow from
//! it. So a reader can tell which body it got, and whether it is complete.

use bytes::Bytes;
use md5::Md5;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sha2::{Digest, Sha256};

use crate::operation::{self, Body};

/// The size of the number.
const HEAD_BYTES: usize = 8;

/// The longest body without a mark. Most workloads test order, not size.
const BYTES_MAX: u64 = 3_000;

/// The number of the empty body. All empty bodies are alike, so a key may get it only once.
pub const EMPTY: u64 = 0;

/// The mark in the numbers of bodies of any size up to [`LARGE_BYTES_MAX`].
pub const LARGE: u64 = 1 << 62;
const LARGE_BYTES_MAX: usize = 256 * KIB;

/// The mark in the numbers of bodies that are uploaded in two parts.
pub const TWO_PARTS: u64 = 1 << 63;

const KIB: usize = 1024;

/// The least size of a part in S3, except for the last.
const PART_BYTES: usize = 5 * 1024 * KIB;
const LAST_PART_BYTES: usize = 1024 * KIB;

/// The increment of splitmix64, which gives neighbouring numbers unrelated results.
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

pub fn bytes(seed: u64, number: u64) -> Bytes {
    if number == EMPTY {
        return Bytes::new();
    }
    let mut bytes = vec![0; HEAD_BYTES + size_bytes(number)];
    let (head, rest) = bytes.split_at_mut(HEAD_BYTES);
    head.copy_from_slice(&number.to_be_bytes());
    // Far faster than `StdRng` in builds that do not optimise it.
    let mut state = seed ^ number.wrapping_mul(GOLDEN);
    // Every other body can be compressed.
    let mask = if number.is_multiple_of(2) { 0x0F0F_0F0F_0F0F_0F0F } else { u64::MAX };
    for chunk in rest.chunks_mut(8) {
        state = state.wrapping_add(GOLDEN);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        chunk.copy_from_slice(&((mixed ^ (mixed >> 31)) & mask).to_be_bytes()[..chunk.len()]);
    }
    Bytes::from(bytes)
}

/// The size of a body without its number.
fn size_bytes(number: u64) -> usize {
    if number & TWO_PARTS != 0 {
        return PART_BYTES + LAST_PART_BYTES - HEAD_BYTES;
    }
    if number & LARGE == 0 {
        return usize::try_from(number.wrapping_mul(7_919) % BYTES_MAX).unwrap_or(0);
    }
    let mut rng = StdRng::seed_from_u64(number);
    match rng.random_range(0..100) {
        0..60 => rng.random_range(0..4 * KIB),
        60..94 => rng.random_range(4 * KIB..64 * KIB),
        _ => rng.random_range(64 * KIB..=LARGE_BYTES_MAX),
    }
}

/// The parts in which a body is uploaded.
pub fn parts(seed: u64, number: u64) -> Vec<Bytes> {
    let mut last = bytes(seed, number);
    match last.len() > PART_BYTES {
        true => vec![last.split_to(PART_BYTES), last],
        false => vec![last],
    }
}

/// The number and entity tag of a body in a plain PUT.
pub fn plain(seed: u64, number: u64) -> Body {
    Body { number, etag: hex::encode(Md5::digest(bytes(seed, number))) }
}

/// The number and entity tag of an uploaded body, and the entity tags of its parts.
pub fn uploaded(seed: u64, number: u64) -> (Body, Vec<String>) {
    let (mut digests, mut etags) = (Md5::new(), Vec::new());
    for part in parts(seed, number) {
        let digest = Md5::digest(&part);
        digests.update(digest);
        etags.push(hex::encode(digest));
    }
    let etag = format!("{}-{}", hex::encode(digests.finalize()), etags.len());
    (Body { number, etag }, etags)
}

/// Identifies a body by its bytes.
pub fn recognise(seed: u64, read: &[u8]) -> operation::Bytes {
    let head = read.first_chunk::<HEAD_BYTES>().map(|head| u64::from_be_bytes(*head));
    let number = if read.is_empty() { Some(EMPTY) } else { head };
    match number.filter(|number| bytes(seed, *number) == read) {
        Some(number) => operation::Bytes::Body(number),
        None => operation::Bytes::Foreign {
            size_bytes: u64::try_from(read.len()).unwrap_or(u64::MAX),
            sha256: hex::encode(Sha256::digest(read)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_recognised_only_whole() {
        for number in [77, 77 | LARGE, 77 | TWO_PARTS] {
            let whole = bytes(1, number);
            assert_eq!(recognise(1, &whole), operation::Bytes::Body(number));
            for wrong in [&whole[..whole.len() - 1], &whole[1..], &whole[..3]] {
                assert!(matches!(recognise(1, wrong), operation::Bytes::Foreign { .. }));
            }
            assert!(matches!(recognise(2, &whole), operation::Bytes::Foreign { .. }));
        }
        assert_eq!(recognise(1, &[]), operation::Bytes::Body(EMPTY));
    }

    #[test]
    fn entity_tags_are_those_of_s3() {
        assert_eq!(plain(1, EMPTY).etag, "d41d8cd98f00b204e9800998ecf8427e");
        let (body, parts) = uploaded(1, 77);
        assert_eq!(parts, [plain(1, 77).etag]);
        assert!(body.etag.ends_with("-1") && body.etag[..32] != parts[0]);
        let (body, parts) = uploaded(1, 77 | TWO_PARTS);
        assert!(body.etag.ends_with("-2") && parts.len() == 2);
    }

    #[test]
    fn large_bodies_have_all_sizes() {
        let sizes: Vec<usize> = (1..2_000).map(|number| size_bytes(number | LARGE)).collect();
        assert!(sizes.iter().any(|size| *size < 100));
        assert!(sizes.iter().any(|size| *size > 200 * KIB));
        assert!(sizes.iter().all(|size| *size <= LARGE_BYTES_MAX));
    }
}
