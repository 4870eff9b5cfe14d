//! The archive for trials: its restores, their expiry, and the shared requirements of backends.

use bytes::Bytes;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::time::ManualClock;

use super::*;
use crate::backend::one_chunk_stream;
use crate::backends::memory::Memory;
use crate::conformance;

fn open(folder: &std::path::Path, delay: Duration, clock: Arc<dyn Clock>) -> Arc<dyn Backend> {
    let inner = Arc::new(Memory::new(BackendId(1), "deep"));
    open_over(inner, folder, delay, clock)
}

fn open_over(
    inner: Arc<dyn Backend>,
    folder: &std::path::Path,
    delay: Duration,
    clock: Arc<dyn Clock>,
) -> Arc<dyn Backend> {
    let options = TrialOptions { journal: folder.join(JOURNAL), delay, clock };
    Arc::new(TrialArchive::open(inner, options).unwrap())
}

#[tokio::test]
async fn it_conforms_once_its_blobs_are_restored() {
    let folder = tempfile::tempdir().unwrap();
    let archive = open(folder.path(), Duration::from_millis(2), Arc::new(SystemClock));
    conformance::assert_conforms(archive, "w/conformance").await;
}

#[tokio::test]
async fn a_restore_takes_its_time_outlives_the_process_and_ends() {
    let folder = tempfile::tempdir().unwrap();
    let noon = 20_000 * DAY_MS + DAY_MS / 2;
    let clock = Arc::new(ManualClock::new(TimeMs(noon)));
    let inner: Arc<dyn Backend> = Arc::new(Memory::new(BackendId(1), "deep"));
    let hour = Duration::from_secs(3600);
    let archive = open_over(Arc::clone(&inner), folder.path(), hour, clock.clone());
    let key = BackendKey::parse("w/1").unwrap();
    let body = one_chunk_stream(Bytes::from_static(b"bytes"));
    archive.put(&key, &BlobAttributes::default(), None, body).await.unwrap();
    assert!(matches!(archive.get(&key, None).await, Err(Error::Archived { .. })));
    let order = RestoreOrder { speed: RestoreSpeed::Bulk, days: 1, until: TimeMs(noon + DAY_MS) };
    for _ in 0..2 {
        assert_eq!(archive.restore(&key, order).await.unwrap(), RestoreStatus::Underway);
    }
    drop(archive);
    clock.advance_ms(3_600_000);
    let archive = open_over(inner, folder.path(), hour, clock.clone());
    let until = Some(TimeMs(20_002 * DAY_MS));
    assert_eq!(archive.restore(&key, order).await.unwrap(), RestoreStatus::Readable { until });
    assert_eq!(archive.get(&key, None).await.unwrap().collect(9).await.unwrap(), "bytes");
    clock.advance_ms(2 * DAY_MS);
    assert!(matches!(archive.get(&key, None).await, Err(Error::Archived { .. })));
    let lines = std::fs::read_to_string(folder.path().join(JOURNAL)).unwrap();
    assert_eq!(lines.lines().count(), 3, "a put, one restore and a read: {lines}");
}

#[test]
fn keeping_a_copy_longer_costs_no_retrieval() {
    let book = vaultaire_proto::prices::books::builtin();
    let mut account = bill::Account::new(&book, &book.tiers[book.tier("DEEP_ARCHIVE").unwrap()]);
    let mut retrieved_by = |day: u64| {
        let (at_ms, speed) = ((20_000 + day) * DAY_MS, "standard".to_owned());
        let charged = Charged::Restore { size_bytes: 1 << 30, speed, until_ms: at_ms + 3 * DAY_MS };
        account.charge(&bill::Entry { at_ms, key: "key".to_owned(), charged });
        account.until(at_ms / 1000).restores
    };
    let once = retrieved_by(0);
    assert_eq!([retrieved_by(2), retrieved_by(6)], [once, once + once]);
}
