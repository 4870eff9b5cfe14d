//! Bodies through compression and encryption, and back.

use futures::executor::block_on;
use futures::{StreamExt, stream};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use vaultaire_proto::object::{BlobEncryption, Compression};
use vaultaire_proto::{BackendId, BlobKey};

use super::*;
use crate::backend::{ByteStream, collect};
use crate::error::Error;
use crate::pipeline::compress::compressed;
use crate::pipeline::expand::expanded;

struct StoredBlob {
    blob: Blob,
    bytes: Bytes,
    key: Option<MasterKey>,
    tables: FrameTables,
}

fn lines(size: usize) -> Bytes {
    let line = |number: usize| {
        format!("{{\"request\":{},\"status\":200,\"path\":\"/a/b\"}}\n", number * 7919)
    };
    Bytes::from((0..=size / 40).map(line).collect::<String>()).slice(..size)
}

fn chunked(bytes: &Bytes, chunk: usize) -> ByteStream {
    let chunks: Vec<_> = bytes.chunks(chunk).map(|piece| Ok(bytes.slice_ref(piece))).collect();
    stream::iter(chunks).boxed()
}

fn crc(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

impl StoredBlob {
    fn of(content: &Bytes, chunk: usize) -> Self {
        let (stream, slot) = block_on(compressed(chunked(content, chunk)));
        let bytes = block_on(collect(stream)).unwrap();
        let (size_bytes, crc64nvme) = (bytes.len() as u64, crc(&bytes));
        let compression = slot.map(|slot| {
            let out = slot.get().unwrap();
            assert_eq!((out.size_bytes, out.crc64nvme), (size_bytes, crc64nvme));
            Compression {
                size_bytes: content.len() as u64,
                crc64nvme: crc(content),
                frame_sizes: out.frames.for_row(),
            }
        });
        let copies =
            vec![Location { backend: BackendId(1), key: BlobKey::from_bytes(&[0; 30]).unwrap() }];
        let blob = Blob { size_bytes, crc64nvme, copies, compression, ..Blob::default() };
        Self { blob, bytes, key: None, tables: FrameTables::default() }
    }

    fn encrypted(self) -> Self {
        let (key, salt) = (MasterKey::new(1, [7; 32]), [9; 32]);
        let bytes =
            block_on(collect(encrypt::encrypted(chunked(&self.bytes, 50_000), &key, &salt).0))
                .unwrap();
        let Blob { size_bytes, crc64nvme, .. } = self.blob;
        let blob_encryption =
            Some(BlobEncryption { size_bytes, crc64nvme, ring_key: 1, salt, content_md5: None });
        let blob = Blob {
            size_bytes: bytes.len() as u64,
            crc64nvme: crc(&bytes),
            blob_encryption,
            ..self.blob
        };
        Self { blob, bytes, key: Some(key), ..self }
    }

    /// As if it had too many frames for its row.
    fn unrecorded(mut self) -> Self {
        self.blob.compression.iter_mut().for_each(|compression| compression.frame_sizes.clear());
        self
    }

    /// Also returns the sizes of the stored chunks that it took.
    fn read(&self, range: Range<usize>, chunk: usize) -> Result<(Vec<u8>, Vec<usize>), Damage> {
        let range = range.start as u64..range.end as u64;
        let mut decoder = Decoder::new(&self.blob, self.key.as_ref(), range, &self.tables);
        let (mut content, mut chunks) = (Vec::new(), Vec::new());
        while let wanted = decoder.wanted()
            && !wanted.is_empty()
        {
            let mut stored = self.bytes.slice(wanted.start as usize..wanted.end as usize);
            stored.truncate(chunk);
            chunks.push(stored.len());
            decoder.push(stored)?;
            while let Some(piece) = decoder.take()? {
                content.extend_from_slice(&piece);
            }
        }
        Ok((content, chunks))
    }
}

fn expand(stored: &Bytes) -> Result<Bytes, Error> {
    block_on(async { collect(expanded(chunked(stored, 11), String::new()).await?).await })
}

/// Anywhere in three frames, and often at their edges.
fn position() -> impl Strategy<Value = usize> {
    let edge = (1..4_usize, 0..3_usize).prop_map(|(frame, step)| frame * FRAME_BYTES + step - 1);
    prop_oneof![Just(0), 0..3 * FRAME_BYTES, edge]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn every_range_comes_back_and_no_damaged_one(
        mut ends in [position(), position(), position()],
        chunk in prop_oneof![100..5000_usize, 5000..600_000_usize],
        (is_encrypted, is_recorded, flipped) in any::<(bool, bool, prop::sample::Index)>(),
    ) {
        ends.sort_unstable();
        let [start, end, size] = ends;
        prop_assume!(start < end && size >= 16 * 1024);
        let content = lines(size);
        let stored = StoredBlob::of(&content, chunk);
        prop_assert!(zstd::decode_all(&stored.bytes[..]).unwrap() == content);
        let stored = if is_encrypted { stored.encrypted() } else { stored };
        let stored = if is_recorded { stored } else { stored.unrecorded() };
        let mut bytes = stored.bytes.to_vec();
        *flipped.get_mut(&mut bytes) ^= 16;
        let (blob, key) = (stored.blob.clone(), stored.key.clone());
        let damaged = StoredBlob { blob, key, bytes: bytes.into(), tables: FrameTables::default() };
        for range in [start..end, 0..size] {
            let expected = &content[range.clone()];
            prop_assert!(stored.read(range.clone(), chunk).unwrap().0 == expected);
            prop_assert!(damaged.read(range, chunk).ok().is_none_or(|(read, _)| read == expected));
        }
    }
}

/// If a newer zstd fails this, repair cannot make older blobs again from another region's bytes.
#[test]
fn the_same_content_always_gives_the_same_bytes() {
    for chunk in [1000, 1 << 20] {
        let blob = StoredBlob::of(&lines(600_000), chunk).blob;
        assert_eq!((blob.size_bytes, blob.crc64nvme), (33_505, 0xb83f_026a_6362_8ff8));
    }
}

#[test]
fn what_is_small_or_begins_with_noise_stays_as_it_came() {
    let noise = StoredBlob { bytes: lines(FRAME_BYTES), ..StoredBlob::of(&Bytes::new(), 1) }
        .encrypted()
        .bytes;
    let own_zstd = zstd::encode_all(&lines(50_000)[..], 1).unwrap().into();
    for content in
        [lines(0), lines(16 * 1024 - 1), [noise, lines(900_000)].concat().into(), own_zstd]
    {
        let stored = StoredBlob::of(&content, 70_000);
        assert!(stored.blob.compression.is_none() && stored.bytes == content);
        assert!(expand(&content).unwrap() == content);
    }
}

#[test]
fn a_range_reads_its_frame_and_the_table_once() {
    let stored = StoredBlob::of(&vec![0; 65 * FRAME_BYTES].into(), 1 << 20);
    let requests = |stored: &StoredBlob| stored.read(300_000..304_096, usize::MAX).unwrap().1;
    let [table, frame] = requests(&stored)[..] else { panic!("not two requests") };
    assert_eq!((table, stored.bytes.len()), (17 + 66 * 8, 16 + 65 * frame + table));
    assert_eq!(requests(&stored), [frame]);
    assert_eq!(requests(&StoredBlob::of(&vec![0; 64 * FRAME_BYTES].into(), 1 << 20)), [frame]);
}

#[test]
fn cut_blobs_and_false_promises_are_refused() {
    let stored = StoredBlob::of(&lines(300_000), 1000).unrecorded();
    let table = frames::table_range(&stored.blob).start as usize;
    assert!(expand(&stored.bytes).unwrap() == lines(300_000));
    for end in [16, table - 1, table, stored.bytes.len() - 1] {
        assert!(expand(&stored.bytes.slice(..end)).is_err(), "{end}");
    }
    let bomb = zstd::bulk::compress(&vec![0; FRAME_BYTES + 1], 1).unwrap();
    assert!(expand(&[frames::MARKER, &bomb[..], &stored.bytes[table..]].concat().into()).is_err());
    let mut bytes = stored.bytes.to_vec();
    bytes[table + 16..table + 20].fill(0xff);
    let read = StoredBlob { bytes: bytes.into(), ..stored }.read(5..10, 1000);
    assert_eq!(read, Err(Damage("its frame table is corrupt")));
}
