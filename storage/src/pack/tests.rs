//! Members of packs, read through a backend.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use vaultaire_proto::id::form::{BlobForm, Extent, MEMBERS_MAX};
use vaultaire_proto::{BackendId, BackendKey, TimeMs};

use super::index::PackIndex;
use super::members::PackMembers;
use super::{assemble, crc64nvme, table};
use crate::backend::{Backend, BlobAttributes, collect, one_chunk_stream};
use crate::backends::memory::Memory;
use crate::envelope::Envelope;
use crate::error::Error;

fn key(form: BlobForm) -> BackendKey {
    BackendKey::parse(&format!("w/1{form}")).unwrap()
}

fn member(extent: Extent) -> BackendKey {
    key(BlobForm::Member(extent))
}

fn named(key: impl ToString) -> BlobAttributes {
    BlobAttributes { bucket: "b".to_owned(), key: key.to_string(), ..BlobAttributes::default() }
}

async fn stored(pack: Bytes) -> PackMembers {
    let backend = PackMembers(Arc::new(Memory::new(BackendId(1), "cold")));
    backend
        .put(&key(BlobForm::Pack), &BlobAttributes::default(), None, one_chunk_stream(pack))
        .await
        .unwrap();
    backend
}

#[tokio::test]
async fn every_member_and_any_range_of_it_comes_back() {
    let mut rng = StdRng::seed_from_u64(1);
    let one =
        |number: usize| ((0..number % 300).map(|_| rng.random::<u8>()).collect(), named(number));
    let members: Vec<(Bytes, _)> = (0..MEMBERS_MAX).map(one).collect();
    let (pack, entries) = assemble(&members);
    let backend = stored(pack).await;
    assert_eq!(PackIndex::read(&backend, &key(BlobForm::Pack)).await.unwrap().entries, entries);
    for ((bytes, attributes), entry) in members.iter().zip(entries) {
        let (key, copy) = (member(entry.extent), BackendKey::parse(&attributes.key).unwrap());
        assert_eq!(backend.describe(&key).await.unwrap().attributes, *attributes);
        assert_eq!(backend.head(&key).await.unwrap().size_bytes, bytes.len() as u64);
        backend.copy(&key, &copy, &Default::default()).await.unwrap();
        assert_eq!(collect(backend.get(&copy, None).await.unwrap().stream).await.unwrap(), bytes);
        for _ in 0..100 {
            let start = rng.random_range(0..bytes.len() + 2);
            let end = start + rng.random_range(1..400);
            match backend.get(&key, Some(start as u64..end as u64)).await {
                Ok(read) => assert_eq!(
                    collect(read.stream).await.unwrap(),
                    bytes[start..end.min(bytes.len())]
                ),
                Err(error) => assert!(start >= bytes.len(), "{error}"),
            }
        }
    }
}

#[tokio::test]
async fn a_pack_that_is_cut_gives_only_its_whole_members() {
    let (pack, entries) = assemble(&[("first".into(), named("a")), ("second".into(), named("b"))]);
    for size in 0..pack.len() {
        let backend = stored(pack.slice(..size)).await;
        for entry in &entries {
            let is_whole = entry.extent.range().end <= size as u64;
            assert_eq!(entry.extract(&pack[..size], 0).is_some(), is_whole);
            let read = backend.get(&member(entry.extent), None).await;
            assert!(
                matches!((&read, is_whole), (Ok(_), true) | (Err(Error::Corrupt { .. }), false)),
                "{size}: {read:?}"
            );
        }
    }
}

#[test]
fn the_layout_stays_as_it_is_stored() {
    let stored = b"VTPACK01\x01\0\0\0\x1c\0\0\0\x09\0\0\0\x88\x98\x79\x0a\x86\x14\x8b\xae123456789\x06\0\x01b\0\0\0k";
    let member = (Bytes::from("123456789"), named("k"));
    let released = PackIndex::of(stored);
    assert!(released.is_complete);
    assert_eq!(released.entries[0].extract(stored, 0).as_ref(), Some(&member));

    let line = b"\x34\0\0\0\x09\0\0\0\x88\x98\x79\x0a\x86\x14\x8b\xae";
    let start = [&stored[..12], line].concat();
    let stored = [&start[..], &crc64nvme(&start).to_le_bytes(), line, &stored[28..]].concat();
    let (pack, entries) = assemble(&[member]);
    assert_eq!((&pack[..], table(&stored)), (&stored[..], Some(entries)));
}

#[test]
fn a_corrupt_table_is_rebuilt_and_a_lost_member_is_noticed() {
    let (pack, entries) = assemble(&[("first".into(), named("a")), ("second".into(), named("b"))]);
    for place in 0..pack.len() {
        let mut corrupt = pack.to_vec();
        corrupt[place] ^= 1;
        assert_eq!(
            PackIndex::of(&corrupt),
            PackIndex { entries: entries.clone(), is_complete: true }
        );
    }

    let mut corrupt = pack.to_vec();
    corrupt[..entries[0].extent.offset as usize].fill(0);
    assert_eq!(
        PackIndex::of(&corrupt),
        PackIndex { entries: vec![entries[1]], is_complete: false }
    );
}

#[test]
fn a_corrupt_member_gets_no_new_checksum() {
    let envelope = Envelope { crc64nvme: Some(crc64nvme(b"good")), ..Envelope::new(TimeMs(0)) };
    let label = BlobAttributes { envelope: Some(envelope), ..named("k") };

    let (pack, entries) = assemble(&[("goof".into(), label)]);
    assert_eq!(entries[0].extract(&pack, 0), None);
}
