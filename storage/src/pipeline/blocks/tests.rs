//! Ranges of plain blobs, intact and corrupt.

use std::sync::LazyLock;

use proptest::prelude::*;

use super::*;

const BLOCK: u64 = BLOCK_BYTES_MIN;

static CONTENT: LazyLock<Bytes> =
    LazyLock::new(|| (0..251).collect::<Vec<u8>>().repeat(20_000).into());

fn blob_of(content: &[u8], chunk: usize) -> Blob {
    let mut hasher = BlockHasher::for_object();
    content.chunks(chunk).for_each(|piece| hasher.update(piece));

    Blob {
        size_bytes: content.len() as u64,
        crc64nvme: crc_fast::checksum(CrcAlgorithm::Crc64Nvme, content),
        block_checksums: hasher.finish(),
        ..Blob::default()
    }
}

/// Returns the bytes that a client gets before the end or an error.
fn read(blob: &Blob, stored: &Bytes, range: &Range<u64>, chunk: usize) -> Vec<u8> {
    let mut verifier = BlockVerifier::new(blob, range).unwrap();
    let wanted = verifier.wanted();
    let mut returned = Vec::new();

    for piece in stored[wanted.start as usize..wanted.end as usize].chunks(chunk) {
        if verifier.push(stored.slice_ref(piece)).is_err() {
            break;
        }
        while let Some(verified) = verifier.take() {
            returned.extend_from_slice(&verified);
        }
    }
    returned
}

/// Often at the edge of a block, and on both sides of the first doubling.
fn position() -> impl Strategy<Value = u64> {
    let block = prop_oneof![1..4_u64, 63..68_u64];
    let edge = (block, 0..3_u64).prop_map(|(block, step)| block * BLOCK + step - 1);
    prop_oneof![0..BLOCK, 0..70 * BLOCK, edge]
}

proptest! {
    #[test]
    fn no_corrupt_byte_of_a_range_is_returned(
        mut ends in [position(), position(), position()],
        chunk in 3000..300_000_usize,
        flipped: prop::sample::Index,
    ) {
        ends.sort_unstable();
        let [start, end, size] = ends;
        prop_assume!(start < end);
        let content = CONTENT.slice(..size as usize);
        let expected = &content[start as usize..end as usize];
        let blob = blob_of(&content, chunk);
        prop_assert!(read(&blob, &content, &(start..end), chunk) == expected);

        let flipped = flipped.index(expected.len());
        let mut corrupt = content.to_vec();
        corrupt[start as usize + flipped] ^= 4;
        let returned = read(&blob, &corrupt.into(), &(start..end), chunk);
        prop_assert!(returned.len() <= flipped && expected.starts_with(&returned));
    }
}

#[test]
fn blocks_grow_with_the_blob() {
    let shape = |mut hasher: BlockHasher, mebibytes: usize| {
        (0..mebibytes).for_each(|_| hasher.update(&CONTENT[..1 << 20]));
        let encoded = hasher.finish();
        (1_u32 << encoded[0] >> 10, encoded.len() / CHECKSUM_BYTES)
    };

    assert_eq!(shape(BlockHasher::for_object(), 4), (64, 64));
    assert_eq!(shape(BlockHasher::for_object(), 64), (256, 256));
    assert_eq!(shape(BlockHasher::for_object(), 1025), (1024, 1025));
    assert_eq!(shape(BlockHasher::for_part(), 8), (128, 64));
    assert_eq!(shape(BlockHasher::for_part(), 321), (2048, 161));
}

#[test]
fn the_stored_layout_never_changes() {
    let content = &CONTENT[..70_000];
    let first = crc_fast::crc32_iscsi(&content[..65_536]).to_le_bytes();
    let both = crc_fast::crc32_iscsi(content).to_le_bytes();

    assert_eq!(blob_of(content, 999).block_checksums, [&[16][..], &first, &both].concat());
}
