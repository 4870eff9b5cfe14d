//! Reads with failing copies: another copy continues where the first one stopped, and damaged bytes
//! are never delivered in full.

use tokio::time::Instant;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::object::{self, Version};
use vaultaire_proto::time::ManualClock;
use vaultaire_proto::{
    BackendId, BlobKey, BucketId, Catalog, ETag, EpochId, GroupId, NodeId, ObjectKey, TimeMs,
    UserId, VersionId,
};
use vaultaire_storage::backend::{Backend, BlobAttributes, one_chunk_stream};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::pipeline::compress::compressed;
use vaultaire_storage::registry::Registry;

use super::*;
use crate::config::Settings;
use crate::epochs::Epochs;
use crate::test_support::faulty::FaultyBackend;
use crate::test_support::world::InvertedSecrets;

struct World {
    ctx: Arc<Context>,
    bytes: Bytes,
    blob: Blob,
}

/// Stores a blob with these bytes on each of the given backends.
async fn world(backends: Vec<(Arc<dyn Backend>, Bytes)>, bytes: Bytes) -> World {
    let clock = Arc::new(ManualClock::new(TimeMs(0)));
    let catalog = Arc::new(LocalCatalog::new(1, clock.clone()));
    let key = BlobKey {
        generation: 1,
        shard: GroupId(1),
        node: NodeId(1),
        epoch: EpochId(1),
        seq: 1,
        form: BlobForm::Single,
    };
    let registry = Arc::new(Registry::default());
    let mut copies = Vec::new();
    for (backend, stored) in backends {
        let at = key.backend_key(catalog.cluster().cluster);
        backend.put(&at, &BlobAttributes::default(), None, one_chunk_stream(stored)).await.unwrap();
        copies.push(Location { backend: backend.id(), key });
        registry.insert(backend).unwrap();
    }
    let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
    digests.update(&bytes);
    let crc64nvme = digests.finish().crc64nvme.unwrap();
    let blob = Blob {
        size_bytes: bytes.len() as u64,
        crc64nvme,
        copies,
        blob_encryption: None,
        compression: None,
        block_checksums: Vec::new(),
    };
    let epochs = Epochs::new(catalog.clone(), clock.clone(), NodeId(1), 1);
    let settings = Settings::new(Arc::default());
    let secrets = Arc::new(InvertedSecrets);
    let ctx = Arc::new(Context::new(catalog, registry, clock, epochs, secrets, settings));
    World { ctx, bytes, blob }
}

/// A range of a version that is not in the catalog, so it never moves.
fn excerpt(blob: &Blob, range: Range<u64>) -> Excerpt {
    let version = Version {
        id: VersionId::default(),
        null: true,
        owner: UserId::default(),
        size_bytes: blob.size_bytes,
        etag: ETag::whole([0; 16]),
        checksum: None,
        modified: TimeMs(0),
        compression_saved_bytes: 0,
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        tiered: None,
        archived: None,
        attributes: object::Attributes::default(),
        body: object::Body::Whole(blob.clone()),
        replication: Default::default(),
    };
    Excerpt::new(BucketId(1), &ObjectKey::parse("k").unwrap(), version, range).unwrap()
}

async fn read(world: &World, range: Range<u64>) -> Result<Bytes, String> {
    let body =
        body(&world.ctx, excerpt(&world.blob, range)).await.map_err(|error| error.to_string())?;
    let collected =
        http_body_util::BodyExt::collect(body).await.map_err(|error| error.to_string())?;
    Ok(collected.to_bytes())
}

fn pattern(length: usize) -> Bytes {
    (0..length).map(|place| (place % 251) as u8).collect()
}

fn memory(id: u32) -> Memory {
    Memory::new(BackendId(id), format!("m{id}"))
}

#[tokio::test]
async fn another_copy_goes_on_where_the_first_broke_off() {
    for length in [1000, 900_000] {
        let bytes = pattern(length);
        let breaks: Arc<dyn Backend> = Arc::new(FaultyBackend::breaking(memory(1), length / 3));
        let world =
            world(vec![(breaks, bytes.clone()), (Arc::new(memory(2)), bytes.clone())], bytes).await;
        let whole = world.blob.size_bytes;
        assert_eq!(read(&world, 0..whole).await.unwrap(), world.bytes);
        assert_eq!(read(&world, 5..whole - 5).await.unwrap(), world.bytes.slice(5..length - 5));
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_takes_long_is_read_only_if_the_others_are_no_better() {
    const MINUTE: Duration = Duration::from_secs(60);
    let bytes = pattern(1000);
    let slow = |id| -> Arc<dyn Backend> { Arc::new(FaultyBackend::slow(memory(id), MINUTE)) };
    for (other, slowest) in
        [(Arc::new(memory(2)) as Arc<dyn Backend>, limits::COPY_PATIENCE), (slow(2), 2 * MINUTE)]
    {
        let copies = vec![(slow(1), bytes.clone()), (other, bytes.clone())];
        let world = world(copies, bytes.clone()).await;
        let began = Instant::now();
        assert_eq!(read(&world, 0..1000).await.unwrap(), world.bytes);
        assert!(began.elapsed() <= slowest, "{:?}", began.elapsed());
        // The next one does not even try the slow copy.
        let began = Instant::now();
        assert_eq!(read(&world, 0..1000).await.unwrap(), world.bytes);
        assert!(slowest > MINUTE || began.elapsed() < limits::COPY_PATIENCE);
    }
}

#[tokio::test]
async fn a_damaged_copy_is_replaced_or_cut() {
    let bytes = pattern(1000);
    let mut damaged = bytes.to_vec();
    damaged[999] ^= 1;
    let good: Arc<dyn Backend> = Arc::new(memory(2));
    let world =
        world(vec![(Arc::new(memory(1)), damaged.into()), (good, bytes.clone())], bytes).await;
    assert_eq!(
        read(&world, 0..1000).await.unwrap(),
        world.bytes,
        "one chunk: the other copy is read instead"
    );
    let mut alone = world;
    alone.blob.copies.truncate(1);
    let error = read(&alone, 0..1000).await.unwrap_err();
    assert!(error.contains("corrupt"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn only_copies_with_wrong_bytes_are_reported() {
    let bytes = pattern(1000);
    let mut flipped = bytes.to_vec();
    flipped[500] ^= 1;
    let longer = [&bytes[..], b"x"].concat();
    let minute = Duration::from_secs(60);
    let memory_with = |stored: &[u8]| -> (Arc<dyn Backend>, Bytes) {
        (Arc::new(memory(1)), Bytes::copy_from_slice(stored))
    };
    let cases: [(_, (Arc<dyn Backend>, Bytes), _, _); 7] = [
        ("flipped", memory_with(&flipped), 0..1000, true),
        ("shorter", memory_with(&bytes[..999]), 0..1000, true),
        ("longer", memory_with(&longer), 0..1000, true),
        ("empty, read from the middle on", memory_with(b""), 500..1000, true),
        ("good", memory_with(&bytes), 0..1000, false),
        ("slow", (Arc::new(FaultyBackend::slow(memory(1), minute)), bytes.clone()), 0..1000, false),
        (
            "broken off",
            (Arc::new(FaultyBackend::breaking(memory(1), 300)), bytes.clone()),
            0..1000,
            false,
        ),
    ];
    for (what, first, range, is_damaged) in cases {
        let second: Arc<dyn Backend> = Arc::new(memory(2));
        let world = world(vec![first, (second, bytes.clone())], bytes.clone()).await;
        let wanted = bytes.slice(range.start as usize..range.end as usize);
        assert_eq!(read(&world, range).await.unwrap(), wanted, "{what}");
        let reported = world.ctx.settings.targets.damaged.take();
        let damaged = is_damaged.then_some(world.blob.copies[0]);
        assert_eq!(reported, damaged.into_iter().collect(), "{what}");
    }
}

#[tokio::test]
async fn what_is_gone_everywhere_is_not_found() {
    let bytes = pattern(10);
    let mut world = world(vec![(Arc::new(memory(1)), bytes.clone())], bytes).await;
    world.blob.copies[0].key.seq = 2;
    assert!(body(&world.ctx, excerpt(&world.blob, 0..10)).await.unwrap_err().is_not_found());
    world.ctx.registry.remove(BackendId(1)).unwrap();
    assert!(read(&world, 0..10).await.is_err());
}

#[tokio::test]
async fn small_answers_hold_their_share_until_they_are_gone() {
    let bytes = Bytes::from(vec![7; 1000]);
    let memory: Arc<dyn Backend> = Arc::new(Memory::new(BackendId(1), "memory"));
    let world = world(vec![(memory, bytes.clone())], bytes).await;
    let budget = &world.ctx.budget_out;
    let before = budget.available_permits();
    let read = read(&world, 0..1000).await.unwrap();
    assert_eq!(budget.available_permits(), before - 1000);
    assert_eq!(read.len(), 1000);
    drop(read);
    assert_eq!(budget.available_permits(), before);
}

#[tokio::test]
async fn a_range_of_a_compressed_blob_passes_over_a_damaged_table_or_frame() {
    let content = pattern(600_000);
    let good = collect(compressed(one_chunk_stream(content.clone())).await.0).await.unwrap();
    // In the first frame, and in the size of the last one.
    for place in [100, good.len() - 17] {
        let mut bad = good.to_vec();
        bad[place] ^= 1;
        let first: Arc<dyn Backend> = Arc::new(memory(1));
        let mut world =
            world(vec![(first, bad.into()), (Arc::new(memory(2)), good.clone())], good.clone())
                .await;
        world.blob.compression = Some(object::Compression {
            size_bytes: 600_000,
            crc64nvme: 0,
            frame_sizes: Vec::new(),
        });
        assert!(read(&world, 5..550_000).await.unwrap() == content.slice(5..550_000));
        assert_eq!(world.ctx.settings.targets.damaged.take(), [world.blob.copies[0]].into());
    }
}

#[tokio::test]
async fn a_corrupt_block_is_read_from_another_copy() {
    let bytes = pattern(900_000);
    let mut corrupt = bytes.to_vec();
    corrupt[800_000] ^= 1;
    let mut hasher = blocks::BlockHasher::for_object();
    hasher.update(&bytes);

    for range in [0..900_000, 5..850_000, 799_999..800_001] {
        let first: Arc<dyn Backend> = Arc::new(memory(1));
        let copies = vec![(first, corrupt.clone().into()), (Arc::new(memory(2)), bytes.clone())];
        let mut world = world(copies, bytes.clone()).await;
        world.blob.block_checksums = hasher.finish();

        let expected = bytes.slice(range.start as usize..range.end as usize);
        assert!(read(&world, range.clone()).await.unwrap() == expected);
        assert_eq!(world.ctx.settings.targets.damaged.take(), [world.blob.copies[0]].into());

        world.blob.copies.truncate(1);
        assert!(read(&world, range).await.is_err());
    }
}
