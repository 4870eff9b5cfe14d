//! Reads through the cache from a store that records its requests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::piece::{BLOCK_BYTES, ContentId};
use super::*;
use crate::backend::collect;

const MIB: u64 = 1 << 20;

/// It divides no block, so chunks cross the ends of pieces.
const CHUNK_BYTES: usize = 50_000;
const LATENCY: Duration = Duration::from_millis(1);

/// One object at a store.
#[derive(Clone)]
struct Object {
    content: Content,
    bytes: Bytes,
    /// The first byte and the end of each request.
    requests: Arc<Mutex<Vec<(u64, u64)>>>,
    first_response: Fault,
}

#[derive(Clone, Copy)]
enum Fault {
    None,
    EndsAfter(usize),
    Hangs,
}

impl Object {
    fn new(number: u8, size_bytes: u64) -> Self {
        Self {
            content: Content { id: ContentId::Original([number; 16]), size_bytes },
            bytes: (0..size_bytes).map(|place| (place % 251) as u8 ^ number).collect(),
            requests: Arc::default(),
            first_response: Fault::None,
        }
    }

    fn whole(&self) -> Range<u64> {
        0..self.content.size_bytes
    }

    fn slice(&self, range: &Range<u64>) -> Bytes {
        self.bytes.slice(range.start as usize..range.end as usize)
    }

    fn requests(&self) -> Vec<(u64, u64)> {
        self.requests.lock().clone()
    }

    async fn respond(self, range: Range<u64>) -> Result<ByteStream, Error> {
        let fault = if self.requests().is_empty() { self.first_response } else { Fault::None };
        self.requests.lock().push((range.start, range.end));
        tokio::time::sleep(LATENCY).await;

        let mut bytes = self.slice(&range);
        match fault {
            Fault::None => {}
            Fault::EndsAfter(length) => bytes.truncate(length),
            Fault::Hangs => std::future::pending::<()>().await,
        }

        let chunks: Vec<Bytes> = bytes.chunks(CHUNK_BYTES).map(Bytes::copy_from_slice).collect();
        let delayed = stream::iter(chunks).then(|chunk| async move {
            tokio::task::yield_now().await;
            Ok::<Bytes, Error>(chunk)
        });
        Ok(delayed.boxed())
    }

    fn fetch(&self) -> Fetch {
        let object = self.clone();
        Box::new(move |range: Range<u64>| object.clone().respond(range).boxed())
    }

    fn is_in(&self, cache: &Arc<ReadCache>) -> bool {
        cache.hold(self.content, &self.whole()).is_some()
    }

    /// Begins a miss, as the read of an adopted bucket does.
    async fn record(&self, cache: &Arc<ReadCache>) -> ByteStream {
        let body = self.clone().respond(self.whole()).await.unwrap();
        cache.record(self.content, self.whole(), body, self.fetch())
    }

    async fn open_held(&self, cache: &Arc<ReadCache>) -> ByteStream {
        let hold = cache.hold(self.content, &self.whole()).unwrap();
        ReadCache::read_held(hold, self.fetch()).await.unwrap()
    }

    async fn open(&self, cache: &Arc<ReadCache>) -> ByteStream {
        cache.read(self.content, self.whole(), self.fetch()).await.unwrap()
    }

    async fn check_range(&self, cache: &Arc<ReadCache>, range: Range<u64>) {
        let stream = cache.read(self.content, range.clone(), self.fetch()).await.unwrap();
        assert!(collect(stream).await.unwrap() == self.slice(&range), "{range:?}");
    }

    async fn check(&self, cache: &Arc<ReadCache>) {
        self.check_range(cache, self.whole()).await;
    }
}

fn in_memory(memory_bytes: u64) -> Arc<ReadCache> {
    Arc::new(ReadCache::new(CacheSettings { memory_bytes, ..CacheSettings::default() }))
}

fn on_disk(path: &Path, size_bytes: u64) -> Arc<ReadCache> {
    let directory = Some(DirectorySettings { path: path.to_owned(), size_bytes });
    Arc::new(ReadCache::new(CacheSettings { directory, ..CacheSettings::default() }))
}

fn piece_files(path: &Path) -> Vec<PathBuf> {
    let subfolders = fs::read_dir(path.join("vaultaire-cache/pieces")).into_iter().flatten();
    let files = subfolders.flatten().flat_map(|folder| fs::read_dir(folder.path())).flatten();
    files.flatten().map(|file| file.path()).collect()
}

/// Waits for the directory's thread.
async fn until(what: &str, is_done: impl Fn() -> bool) {
    for _ in 0..3000 {
        if is_done() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out: {what}");
}

/// Reads an object, and leaves it only on disk.
async fn store_on_disk(cache: &Arc<ReadCache>, object: &Object) {
    cache.forget(object.content, &object.whole());
    object.check(cache).await;

    cache.memory.clear();
    until("the files", || object.is_in(cache)).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_misses_fetch_once() {
    let cache = in_memory(4 * MIB);
    let object = Object::new(1, MIB + 7);

    join_all((0..50).map(|_| object.check(&cache))).await;
    assert_eq!(object.requests(), [(0, MIB + 7)]);
    assert_eq!(cache.usage().fetched_bytes, MIB + 7);
    assert_eq!(cache.usage().hit_bytes, 49 * (MIB + 7));
}

#[tokio::test(start_paused = true)]
async fn only_the_requested_bytes_are_fetched() {
    let cache = in_memory(4 * MIB);
    let object = Object::new(1, MIB);

    for range in [4096..8192, 100..200, 4096..8192, 100..200] {
        object.check_range(&cache, range).await;
    }
    assert_eq!(object.requests(), [(4096, 8192), (100, 200)]);

    object.check_range(&cache, 0..BLOCK_BYTES).await;
    object.check_range(&cache, 5..MIB).await;
    object.check_range(&cache, 77..MIB - 77).await;
    assert_eq!(object.requests()[2..], [(0, BLOCK_BYTES), (BLOCK_BYTES, MIB)]);
}

#[tokio::test(start_paused = true)]
async fn overlapping_reads_in_a_small_cache_get_their_bytes() {
    let cache = in_memory(MIB);
    let object = Object::new(1, 3 * MIB + 1);
    let mut random = StdRng::seed_from_u64(1);
    let ends = [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, MIB, MIB + 5, 2 * MIB, 3 * MIB, 3 * MIB + 1];

    for _ in 0..20 {
        let before = object.requests().len();
        let mut reads = Vec::new();
        for _ in 0..8 {
            let first = random.random_range(0..ends.len() - 1);
            let last = random.random_range(first + 1..ends.len());
            reads.push(object.check_range(&cache, ends[first]..ends[last]));
        }

        join_all(reads).await;
        assert!(object.requests().len() - before <= 2 * 8);
        assert!(cache.usage().memory_bytes <= MIB);
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_keeps_the_popular_set() {
    let cache = in_memory(4 * MIB);
    let popular: Vec<Object> = (0..8).map(|number| Object::new(number, BLOCK_BYTES)).collect();

    // The popular objects have to displace others first.
    Object::new(9, 5 * MIB).check(&cache).await;
    for object in &popular {
        object.check(&cache).await;
        object.check(&cache).await;
    }

    let scanned = Object::new(10, 40 * MIB);
    scanned.check(&cache).await;
    assert_eq!(scanned.requests().len(), 1);

    for object in &popular {
        object.check(&cache).await;
        assert_eq!(object.requests().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_read_delays_nobody_and_still_gets_its_bytes() {
    let cache = in_memory(MIB);
    let object = Object::new(1, 4 * MIB);
    let stalled = object.open(&cache).await;

    let began = tokio::time::Instant::now();
    object.check(&cache).await;
    assert!(began.elapsed() < JOIN_WAIT_MAX);
    assert_eq!(object.requests().len(), 1);

    assert!(collect(stalled).await.unwrap() == object.bytes);
    assert_eq!(object.requests().len(), 2, "the object is larger than the cache");
}

#[tokio::test(start_paused = true)]
async fn a_shared_response_and_a_hit_need_no_request_after_an_eviction() {
    let cache = in_memory(4 * MIB);
    let object = Object::new(1, MIB + 7);

    let overtaken = object.record(&cache).await;
    assert!(collect(object.open_held(&cache).await).await.unwrap() == object.bytes);
    cache.memory.clear();
    assert!(collect(overtaken).await.unwrap() == object.bytes);
    assert_eq!(object.requests().len(), 1);
    assert!(!object.is_in(&cache), "the hold has ended with its reads");

    object.check(&cache).await;
    let hit = object.open_held(&cache).await;
    cache.memory.clear();
    assert!(collect(hit).await.unwrap() == object.bytes);
    assert_eq!(object.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_response_without_room_for_a_hold_is_not_shared() {
    let cache = in_memory(4 * MIB);
    let first = Object::new(1, 2 * MIB);
    let second = Object::new(2, MIB);

    let held = first.record(&cache).await;
    let private = second.record(&cache).await;
    assert!(first.is_in(&cache) && !second.is_in(&cache));
    assert!(collect(private).await.unwrap() == second.bytes);
    assert!(second.is_in(&cache), "a hit has room beside the misses");

    drop(held);
    let third = Object::new(3, 2 * MIB);
    let _held = third.record(&cache).await;
    assert!(third.is_in(&cache), "the room of ended holds is free again");
}

#[tokio::test]
async fn a_held_file_outlasts_its_eviction() {
    let folder = tempfile::tempdir().unwrap();
    let cache = on_disk(folder.path(), 8 * MIB);
    let object = Object::new(1, MIB);
    store_on_disk(&cache, &object).await;

    let hit = object.open_held(&cache).await;
    cache.forget(object.content, &object.whole());
    assert!(collect(hit).await.unwrap() == object.bytes);
    assert_eq!(object.requests().len(), 1);
    until("the deletions", || piece_files(folder.path()).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn an_aborted_read_fetches_no_more() {
    let cache = in_memory(4 * MIB);
    let object = Object::new(1, MIB);

    let aborted = object.open(&cache).await;
    drop(aborted);

    assert!(!object.is_in(&cache));
    assert_eq!(cache.usage().fetched_bytes, CHUNK_BYTES as u64);
    assert_eq!(cache.usage().memory_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn a_short_response_is_an_error_and_leaves_only_complete_pieces() {
    let cache = in_memory(4 * MIB);
    let object = Object { first_response: Fault::EndsAfter(300_000), ..Object::new(1, MIB) };

    assert!(collect(object.open(&cache).await).await.is_err());
    object.check(&cache).await;
    assert_eq!(object.requests(), [(0, MIB), (BLOCK_BYTES, MIB)]);
}

#[tokio::test(start_paused = true)]
async fn a_read_outlives_the_failure_of_a_response_that_it_joined() {
    let cache = in_memory(4 * MIB);
    let object = Object { first_response: Fault::EndsAfter(300_000), ..Object::new(1, MIB) };

    let first = object.open(&cache).await;
    object.check(&cache).await;
    assert!(collect(first).await.unwrap() == object.bytes);
    assert_eq!(object.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_is_not_waited_for_long() {
    let cache = in_memory(4 * MIB);
    let object = Object { first_response: Fault::Hangs, ..Object::new(1, MIB) };

    let hanging = tokio::time::timeout(10 * JOIN_WAIT_MAX, object.check(&cache));
    let later = tokio::time::timeout(2 * JOIN_WAIT_MAX, async {
        tokio::time::sleep(LATENCY).await;
        object.check(&cache).await;
    });

    let (hanging, later) = futures::join!(hanging, later);
    assert!(hanging.is_err() && later.is_ok());
}

#[tokio::test(start_paused = true)]
async fn what_is_not_read_expires() {
    let cache = in_memory(4 * MIB);
    let half = CacheSettings::default().expire_after / 2;
    let unread = Object::new(1, 1000);
    let popular = Object::new(2, 1000);
    unread.check(&cache).await;

    for _ in 0..2 {
        assert!(unread.is_in(&cache));
        popular.check(&cache).await;
        tokio::time::advance(half).await;
        cache.expire().await;
    }

    assert!(!unread.is_in(&cache));
    assert!(popular.is_in(&cache));
}

#[tokio::test]
async fn files_are_encrypted_and_damaged_ones_are_misses() {
    let folder = tempfile::tempdir().unwrap();
    let cache = on_disk(folder.path(), 8 * MIB);
    let object = Object::new(1, 1000);

    store_on_disk(&cache, &object).await;
    object.check_range(&cache, 10..900).await;
    assert_eq!(object.requests().len(), 1);

    let stored = fs::read(&piece_files(folder.path())[0]).unwrap();
    assert!(!stored.windows(16).any(|window| window == &object.bytes[..16]));

    let damages: [fn(&Path) -> std::io::Result<()>; 3] = [
        |file| fs::write(file, [0; 1016]),
        |file| fs::write(file, [0; 10]),
        |file| fs::remove_file(file),
    ];
    for damage in damages {
        until("one file", || piece_files(folder.path()).len() == 1).await;
        damage(&piece_files(folder.path())[0]).unwrap();
        cache.memory.clear();

        let before = object.requests().len();
        object.check(&cache).await;
        assert_eq!(object.requests().len(), before + 1);

        cache.memory.clear();
        until("the new file", || object.is_in(&cache)).await;
    }
    assert_eq!(cache.usage().disk_errors, 3);
}

#[tokio::test]
async fn the_directory_keeps_its_size_and_deletes_only_its_own_files() {
    let folder = tempfile::tempdir().unwrap();
    let former = folder.path().join("vaultaire-cache/pieces/00/ffff");
    let foreign = folder.path().join("notes.txt");
    fs::create_dir_all(former.parent().unwrap()).unwrap();
    fs::write(&former, "of an earlier process").unwrap();
    fs::write(&foreign, "of the operator").unwrap();

    let cache = on_disk(folder.path(), 2 * MIB);
    Object::new(1, 6 * MIB).check(&cache).await;
    store_on_disk(&cache, &Object::new(2, 1000)).await;
    until("the evictions", || piece_files(folder.path()).len() <= 8).await;
    assert!(!former.exists() && foreign.exists());

    cache.directory.as_ref().unwrap().index().expire(Duration::ZERO);
    until("the expiry", || piece_files(folder.path()).is_empty()).await;
}

#[tokio::test]
async fn a_directory_that_cannot_be_used_changes_no_read() {
    let folder = tempfile::tempdir().unwrap();
    let object = Object::new(1, 1000);
    let first = on_disk(folder.path(), 8 * MIB);
    store_on_disk(&first, &object).await;

    for path in [folder.path().to_owned(), folder.path().join("not/mounted")] {
        let cache = on_disk(&path, 8 * MIB);
        Object::new(2, 1000).check(&cache).await;
        until("the errors", || cache.usage().disk_errors == 2).await;
    }

    object.check(&first).await;
    assert_eq!(object.requests().len(), 1, "the first cache still has its file");
    assert!(!folder.path().join("not").exists());
}
