//! Downloads whose bytes are moved by repair or a drained disk, and collected at their old place, or
//! are missing where they should be.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use s3s::Body;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::object::{Blob, Body as Placed, Location, VersionEntry};
use vaultaire_proto::{
    Answer, BackendId, BucketName, Catalog, Command, Consistency, ObjectKey, Operation, Query,
    Response, TimeMs,
};
use vaultaire_storage::backend::{Backend, BlobAttributes, one_chunk_stream};
use vaultaire_storage::backends::memory::Memory;

use super::multipart::{PART, filled, put_parts};
use super::versions::versioned;
use crate::test_support::faulty::FaultyBackend;
use crate::test_support::world::{World, add_backend};
use crate::{query, request_id};

/// The blobs of `photos/k`, or of one version of it.
async fn blobs(world: &World, version: Option<&str>) -> Vec<Blob> {
    let ask = async |query| world.catalog.query(query, Consistency::Linearizable).await.unwrap();
    let name = BucketName::parse("photos").unwrap();
    let Answer::Bucket(Some(bucket)) = ask(Query::Bucket(name)).await else { panic!("no bucket") };
    let key = ObjectKey::parse("k").unwrap();
    let version = query::version(version).unwrap();
    let query = Query::Version { bucket: bucket.id, key, version, manifest: true };
    let Answer::Version(Some(VersionEntry::Object(version))) = ask(query).await else {
        panic!("no version")
    };
    match version.body {
        Placed::Whole(blob) => vec![blob],
        Placed::Parts(parts) => parts.into_iter().map(|part| part.blob).collect(),
        Placed::Manifest { .. } => panic!("the parts were asked for"),
        Placed::Original { .. } => panic!("the bucket is not adopted"),
    }
}

/// Adds a copy with stored bytes, beside the first copy or in its place, as repair does.
async fn add_copy(world: &World, blob: &Blob, new: Location, replaces: bool) {
    let beside = blob.copies[0];
    let put = PutCopy { blob: Blob { copies: vec![new], ..blob.clone() }, beside, replaces };
    let command = Command {
        group: beside.key.shard,
        request: request_id::fresh(),
        not_after: TimeMs(u64::MAX),
        operation: Operation::PutCopy(put),
    };
    assert_eq!(world.catalog.commit(command).await.unwrap(), Response::Done);
}

/// Moves blobs within their backend, and collects the old ones.
async fn move_away(world: &World, blobs: Vec<Blob>) {
    let cluster = world.catalog.cluster().cluster;
    for blob in &blobs {
        let Location { backend, key } = blob.copies[0];
        let lease = world.epochs.allocate(key.shard).await.unwrap();
        let (from, to) = (key.backend_key(cluster), lease.key.backend_key(cluster));
        world.registry.get(backend).unwrap().copy(&from, &to, &Default::default()).await.unwrap();
        add_copy(world, blob, Location { backend, key: lease.key }, true).await;
    }
    collect(world, blobs).await;
}

async fn collect(world: &World, blobs: Vec<Blob>) {
    for copy in blobs.iter().flat_map(|blob| &blob.copies) {
        let key = copy.key.backend_key(world.catalog.cluster().cluster);
        world.registry.get(copy.backend).unwrap().delete(&key).await.unwrap();
    }
}

/// Reads a body, and runs `meanwhile` after each chunk. Returns also whether the body broke off.
async fn read(mut body: Body, meanwhile: impl AsyncFn()) -> (BytesMut, bool) {
    let mut read = BytesMut::new();
    while let Some(chunk) = body.next().await {
        match chunk {
            Ok(chunk) => read.extend_from_slice(&chunk),
            Err(_cut) => return (read, true),
        }
        meanwhile().await;
    }
    (read, false)
}

#[tokio::test]
async fn a_download_follows_its_parts_wherever_they_move() {
    let world = World::with_bucket("photos").await;
    let parts = [1, 2, 3].map(|byte| filled(byte, PART));
    put_parts(&world, "k", &parts).await;
    let whole = parts.concat();
    let all_move = async || move_away(&world, blobs(&world, None).await).await;
    for (first, last) in [(0, whole.len() - 1), (7, whole.len() - 8), (PART + 1, 2 * PART + 1)] {
        let range = format!("bytes={first}-{last}");
        let answer = world.get("/photos/k").header("range", &range).begin().await;
        assert_eq!(answer.status(), 206);
        let (bytes, is_cut) = read(answer.into_body(), &all_move).await;
        assert!(!is_cut && bytes == whole[first..=last], "{range}: {} bytes", bytes.len());
    }
    assert!(world.damaged().is_empty(), "what has moved is not missing");
}

fn pattern() -> Bytes {
    (0..1_000_000).map(|place| (place % 251) as u8).collect()
}

/// A backend that breaks off every read.
fn breaking(world: &World, id: BackendId) -> Arc<dyn Backend> {
    let backend = Arc::new(FaultyBackend::breaking(Memory::new(id, id.to_string()), 300_000));
    world.registry.remove(id);
    world.registry.insert(backend.clone()).unwrap();
    backend
}

#[tokio::test]
async fn a_download_that_breaks_off_goes_on_where_its_bytes_have_moved() {
    let world = World::with_bucket("photos").await;
    breaking(&world, BackendId(1));
    world.put("/photos/k").body(pattern()).await.expect(200);
    let moves = async || move_away(&world, blobs(&world, None).await).await;
    let (bytes, is_cut) = read(world.get("/photos/k").begin().await.into_body(), moves).await;
    assert!(!is_cut && bytes == pattern(), "{} bytes", bytes.len());
}

/// As if the nodes with the copies were restarted one after the other.
#[tokio::test]
async fn a_download_goes_back_to_a_copy_that_is_well_again() {
    let world = World::with_bucket("photos").await;
    breaking(&world, BackendId(1));
    let second = breaking(&world, add_backend(&world.catalog, "second").await);
    world.put("/photos/k").body(pattern()).await.expect(200);
    for blob in blobs(&world, None).await {
        let lease = world.epochs.allocate(blob.copies[0].key.shard).await.unwrap();
        let key = lease.key.backend_key(world.catalog.cluster().cluster);
        let stored = one_chunk_stream(pattern());
        second.put(&key, &BlobAttributes::default(), None, stored).await.unwrap();
        add_copy(&world, &blob, Location { backend: second.id(), key: lease.key }, false).await;
    }
    let answer = world.get("/photos/k").await.expect(200);
    assert!(answer.bytes() == pattern(), "{} bytes", answer.bytes().len());
}

#[tokio::test]
async fn a_download_of_what_was_overwritten_or_deleted_is_cut() {
    for is_overwritten in [true, false] {
        let world = World::with_bucket("photos").await;
        put_parts(&world, "k", &[filled(1, PART), filled(1, PART)]).await;
        let former = blobs(&world, None).await;
        let ends = async || {
            match is_overwritten {
                true => put_parts(&world, "k", &[filled(2, PART), filled(2, PART)]).await,
                false => drop(world.delete("/photos/k").await.expect(204)),
            }
            collect(&world, former.clone()).await;
        };
        let (bytes, is_cut) = read(world.get("/photos/k").begin().await.into_body(), ends).await;
        assert!(is_cut && bytes == filled(1, PART), "{} bytes", bytes.len());
        assert!(world.damaged().is_empty(), "what was deleted is not missing");
    }
}

#[tokio::test]
async fn a_copy_is_reported_that_is_missing_where_the_object_names_it() {
    let world = World::with_bucket("photos").await;
    let id = add_backend(&world.catalog, "second").await;
    let second = Arc::new(Memory::new(id, "second"));
    world.registry.insert(second.clone()).unwrap();
    world.put("/photos/k").body("bytes").await.expect(200);
    let blob = blobs(&world, None).await.remove(0);
    let lease = world.epochs.allocate(blob.copies[0].key.shard).await.unwrap();
    let key = lease.key.backend_key(world.catalog.cluster().cluster);
    let stored = one_chunk_stream(Bytes::from_static(b"bytes"));
    second.put(&key, &BlobAttributes::default(), None, stored).await.unwrap();
    add_copy(&world, &blob, Location { backend: id, key: lease.key }, false).await;
    collect(&world, vec![blob.clone()]).await;
    for _ in 0..2 {
        assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "bytes");
    }
    assert_eq!(world.damaged(), BTreeSet::from([blob.copies[0]]));
    // The last one too, though nobody can replace it.
    second.delete(&key).await.unwrap();
    world.get("/photos/k").await.expect(500);
    assert_eq!(world.damaged().len(), 2);
}

#[tokio::test]
async fn a_download_of_a_version_stays_with_it_when_another_is_current() {
    let world = versioned().await;
    let parts = [1, 2, 3].map(|byte| filled(byte, PART));
    put_parts(&world, "k", &parts).await;
    let head = world.head("/photos/k").await.expect(200);
    let version = head.header("x-amz-version-id");
    let next = async || {
        put_parts(&world, "k", &[filled(4, PART), filled(5, PART), filled(6, PART)]).await;
        move_away(&world, blobs(&world, Some(version)).await).await;
    };
    let (bytes, is_cut) = read(world.get("/photos/k").begin().await.into_body(), next).await;
    assert!(!is_cut && bytes == parts.concat(), "{} bytes", bytes.len());
}
