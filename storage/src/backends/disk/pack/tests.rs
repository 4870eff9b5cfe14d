//! Packs as a disk shows them: against a model, after power failures, and damaged.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::join_all;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::table::{SLOT_BYTES, TABLE_BYTES};
use super::*;
use crate::backend::{Backend, BlobAttributes, one_chunk_stream};
use crate::backends::disk::Disk;
use crate::backends::disk::settings::Settings;
use crate::error::Error;
use crate::identity::ExpectedIdentity;

const SECTOR_BYTES: usize = 512;
const LARGE: usize = MEMBER_BYTES_MAX as usize + 1;

struct PackedDisk {
    folder: tempfile::TempDir,
    disk: Disk,
}

fn key(number: u64) -> BackendKey {
    BackendKey::parse(&format!("w/epoch/{number}")).unwrap()
}

fn content(number: u64, size: usize) -> Bytes {
    Bytes::from(format!("<{number}>").repeat(size)).slice(..size)
}

impl PackedDisk {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let disk =
            Disk::open(Settings::of_test(folder.path(), ExpectedIdentity::FreshOrOurs)).await;
        Self { folder, disk: disk.unwrap().with_packs(Arc::new(true.into())) }
    }

    fn first_pack(&self) -> PathBuf {
        self.folder.path().join("blobs/w/epoch/%0")
    }

    async fn put(&self, number: u64, size: usize) -> Result<(), Error> {
        let names = BlobAttributes { key: format!("object {number}"), ..BlobAttributes::default() };
        self.disk
            .put(&key(number), &names, None, one_chunk_stream(content(number, size)))
            .await
            .map(drop)
    }

    async fn fill(&self, numbers: std::ops::Range<u64>, size: usize) {
        join_all(numbers.map(|number| self.put(number, size)))
            .await
            .into_iter()
            .for_each(Result::unwrap);
    }

    async fn get(&self, number: u64) -> Result<Bytes, Error> {
        self.disk.get(&key(number), None).await?.collect(u64::MAX).await
    }

    async fn delete(&self, number: u64) {
        self.disk.delete(&key(number)).await.unwrap();
    }

    /// Compares bytes, a range and small pages of the list with the sizes by number.
    async fn assert_holds(&self, model: &BTreeMap<u64, usize>) {
        for (number, size) in model {
            assert!(self.get(*number).await.unwrap() == content(*number, *size), "{number}");
            if *size > 2 {
                let part = self.disk.get(&key(*number), Some(1..*size as u64 - 1)).await.unwrap();
                assert!(part.collect(u64::MAX).await.unwrap() == content(*number, size - 1)[1..]);
            }
        }
        let mut listed: Vec<(BackendKey, u64)> = Vec::new();
        while let page = self.disk.list("w/", listed.last().map(|(key, _)| key), 7).await.unwrap()
            && !page.is_empty()
        {
            listed.extend(page.into_iter().map(|blob| (blob.key, blob.size_bytes)));
        }
        let expected: BTreeMap<_, _> =
            model.iter().map(|(number, size)| (key(*number), *size as u64)).collect();
        assert_eq!(listed, Vec::from_iter(expected));
    }
}

fn block_on(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    /// The numbers span two packs, and two of them share each slot.
    #[test]
    fn a_disk_with_packs_is_a_map(
        steps in vec((122..134_u64, 0..2_u64, prop::option::of(prop_oneof![0..3_usize, 0..LARGE, Just(LARGE)])), 0..80),
    ) {
        block_on(follow(steps));
    }

    #[test]
    fn a_power_failure_costs_only_what_was_not_synced(kept in vec(any::<bool>(), 64), cut in 0..9000_usize) {
        block_on(lose_power(&kept, cut));
    }
}

/// A step without a size deletes.
async fn follow(steps: Vec<(u64, u64, Option<usize>)>) {
    let (packed, mut model) = (PackedDisk::new().await, BTreeMap::new());
    for (count, acknowledged, size) in steps {
        let number = BlobKey::number(count, acknowledged);
        match size {
            Some(size) => match packed.put(number, size).await {
                Ok(()) => assert_eq!(model.insert(number, size), None),
                Err(Error::AlreadyExists { .. }) => assert!(model.contains_key(&number)),
                Err(error) => panic!("{error}"),
            },
            None => {
                packed.delete(number).await;
                model.remove(&number);
                assert!(packed.get(number).await.unwrap_err().is_not_found());
            }
        }
    }
    packed.assert_holds(&model).await;
    for number in model.keys() {
        packed.delete(*number).await;
    }
    assert!(!packed.folder.path().join("blobs/w").exists(), "nothing is left");
}

/// Only some sectors of the last writes reach the disk, and the file may stay shorter.
async fn lose_power(kept: &[bool], cut: usize) {
    let packed = PackedDisk::new().await;
    packed.fill(0..12, 700).await;
    let mut image = fs::read(packed.first_pack()).unwrap();
    packed.fill(12..22, 700).await;
    let unsynced = fs::read(packed.first_pack()).unwrap();
    image.resize(unsynced.len().min(image.len() + cut), 0);
    let sectors = image.chunks_mut(SECTOR_BYTES).zip(unsynced.chunks(SECTOR_BYTES)).zip(kept);
    for ((sector, new), _) in sectors.filter(|(_, is_kept)| **is_kept) {
        sector.copy_from_slice(&new[..sector.len()]);
    }
    fs::write(packed.first_pack(), image).unwrap();
    // Another node goes on with its epoch, and later that is swept.
    packed.fill(22..30, 700).await;
    for number in 12..22 {
        assert!(packed.get(number).await.ok().is_none_or(|bytes| bytes == content(number, 700)));
        packed.delete(number).await;
    }
    packed.assert_holds(&(0..12).chain(22..30).map(|number| (number, 700)).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_deleted_is_erased_and_compacted_away_under_readers_and_writers() {
    let packed = PackedDisk::new().await;
    packed.fill(0..100, 4000).await;
    packed.delete(50).await;
    let file = fs::read(packed.first_pack()).unwrap();
    let has = |text: &str| file.windows(text.len()).any(|window| window == text.as_bytes());
    assert!(has("<51>") && has("object 51") && !has("<50>") && !has("object 50"));
    for round in 1..10 {
        let deletions = join_all((0..10).map(|number| packed.delete(round * 10 + number)));
        let reads = async {
            for number in (0..10).cycle().take(200) {
                assert!(packed.get(number).await.unwrap() == content(number, 4000));
            }
        };
        tokio::join!(deletions, packed.fill(100 + round..101 + round, 4000), async {
            tokio::task::yield_now().await;
            reads.await
        });
    }
    packed.assert_holds(&(0..10).chain(101..110).map(|number| (number, 4000)).collect()).await;
    assert!(fs::metadata(packed.first_pack()).unwrap().len() < TABLE_BYTES + 2 * 19 * 4100);
    assert_eq!(packed.disk.describe(&key(7)).await.unwrap().attributes.key, "object 7");
}

#[tokio::test]
async fn damage_stays_with_its_member() {
    let packed = PackedDisk::new().await;
    for (number, size) in (0..).zip([100, 100, LARGE, 100]) {
        packed.put(number, size).await.unwrap();
    }
    let mut file = fs::read(packed.first_pack()).unwrap();
    // The bytes of the first, the offset of the second, and the empty slot of the third.
    for place in [TABLE_BYTES as usize + SLOT_BYTES, SLOT_BYTES + 9, 2 * SLOT_BYTES] {
        file[place] ^= 64;
    }
    fs::write(packed.first_pack(), file).unwrap();
    let (whole, damaged) = unpack(&File::open(packed.first_pack()).unwrap()).unwrap();
    assert_eq!((whole.len(), whole[0].number, damaged), (2, 1, 1));
    assert!(matches!(packed.get(0).await, Err(Error::Corrupt { .. })));
    packed.delete(0).await;
    packed.assert_holds(&[(1, 100), (2, LARGE), (3, 100)].into()).await;
}

#[tokio::test]
async fn a_destroyed_table_is_rebuilt_from_the_members() {
    for filler in [0, 0xa5] {
        let packed = PackedDisk::new().await;
        packed.fill(0..20, 4000).await;
        packed.delete(0).await;

        let mut file = fs::read(packed.first_pack()).unwrap();
        file[..TABLE_BYTES as usize].fill(filler);
        fs::write(packed.first_pack(), file).unwrap();

        for first in 1..20 {
            packed.assert_holds(&(first..20).map(|number| (number, 4000)).collect()).await;
            packed.delete(first).await;
        }
        assert!(!packed.first_pack().exists());
    }
}

#[tokio::test]
async fn members_without_a_slot_and_a_header_are_kept() {
    let packed = PackedDisk::new().await;
    packed.put(0, 1).await.unwrap();
    let lost = content(1, 50_000);
    fs::write(packed.first_pack(), [&[0; TABLE_BYTES as usize][..], &lost].concat()).unwrap();

    packed.delete(0).await;
    packed.fill(2..4, 100).await;
    packed.delete(2).await;
    packed.delete(3).await;

    let file = fs::read(packed.first_pack()).unwrap();
    assert!(file[TABLE_BYTES as usize..].starts_with(&lost));

    packed.put(200, 100).await.unwrap();
    packed.put(201, LARGE).await.unwrap();
    let listed = packed.disk.list("unindexed/w/", None, 9).await.unwrap();
    assert!(
        matches!(&listed[..], [only] if only.key.as_str() == "unindexed/w/epoch/0"),
        "{listed:?}"
    );
    assert!(packed.disk.list("unindexed/w/", Some(&listed[0].key), 9).await.unwrap().is_empty());
}

#[test]
fn stored_slots_never_change() {
    let stored =
        hex::decode("018200500000000000001000000000011e00006c50c4a00107000000ef34979e").unwrap();
    let entry = table::Entry {
        number: 5 << 20 | 130,
        offset: 4096,
        size_bytes: 65_536,
        label_bytes: 30,
        written: vaultaire_proto::TimeMs(1_790_000_000_000),
        crc32c: 7,
    };
    assert_eq!(table::Slot::decode(&stored), table::Slot::Taken(entry));
    assert_eq!(table::Slot::place(entry.number), 64..96);
    assert_eq!(PackSlot::of(&key(entry.number)).unwrap().path, "w/epoch/%1");
}
