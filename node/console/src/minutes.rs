//! Stores this node's traffic counts for each minute of the last day, for the traffic graph, in a local sled database.
//! It holds no names. After any error its folder is deleted: an empty graph is the worst that can happen.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use vaultaire_runtime::workers::Worker;

use crate::Console;

const KEPT_MINUTES: u64 = 24 * 60;

const PAUSE: Duration = Duration::from_secs(20);
const DISK_BYTES_MAX: u64 = 128 << 20;
const CACHE_BYTES: u64 = 1 << 20;

/// Requests, errors and bytes.
pub type Counts = [u64; 3];

pub struct Minutes {
    folder: PathBuf,
    /// The database is opened on first use.
    database: Mutex<Option<sled::Db>>,
}

impl Minutes {
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, database: Mutex::default() }
    }

    /// Each minute of a day has one row, which the next day takes over.
    fn add(&self, minute: u64, counts: Counts) {
        self.with(|database| {
            let [requests, errors, bytes] = read(database, minute)?;
            let row =
                [minute, requests + counts[0], errors + counts[1], bytes.saturating_add(counts[2])];
            database.insert(slot(minute), row.map(u64::to_be_bytes).concat())?;
            database.flush()
        });
    }

    /// The day that ends with a minute, the oldest first.
    fn day(&self, last: u64) -> Vec<Counts> {
        let minutes = last.saturating_sub(KEPT_MINUTES - 1)..=last;
        self.with(|database| minutes.map(|minute| read(database, minute)).collect())
            .unwrap_or_default()
    }

    /// sled panics at most kinds of damage.
    fn with<T>(&self, work: impl FnOnce(&sled::Db) -> sled::Result<T>) -> Option<T> {
        let mut kept = self.database.lock();
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let config = sled::Config::new()
                .path(&self.folder)
                .cache_capacity(CACHE_BYTES)
                .flush_every_ms(None);
            let database = kept.take().or_else(|| config.open().ok())?;
            let found = work(&database).ok()?;
            (database.size_on_disk().ok()? <= DISK_BYTES_MAX).then_some((database, found))
        }));
        let Ok(Some((database, found))) = outcome else {
            let is_deleted = std::fs::remove_dir_all(&self.folder).is_ok();
            tracing::info!(is_deleted, "the counters of the traffic chart were reset");
            return None;
        };
        *kept = Some(database);
        Some(found)
    }
}

pub fn worker(console: Arc<Console>) -> Worker<Arc<Console>> {
    Worker {
        name: "traffic",
        pause: PAUSE,
        state: console,
        step: |console| Box::pin(store(console)),
    }
}

pub async fn last_day(console: &Console) -> Vec<Counts> {
    store(console).await;
    let (minutes, now) = (Arc::clone(&console.minutes), minute_now(console));
    tokio::task::spawn_blocking(move || minutes.day(now)).await.unwrap_or_default()
}

async fn store(console: &Console) {
    let (minutes, now, counts) =
        (Arc::clone(&console.minutes), minute_now(console), console.s3.traffic().take_counts());
    if counts != Counts::default() {
        let _ = tokio::task::spawn_blocking(move || minutes.add(now, counts)).await;
    }
}

fn minute_now(console: &Console) -> u64 {
    console.admin.proposer.clock().wall().0 / 60_000
}

fn slot(minute: u64) -> [u8; 8] {
    (minute % KEPT_MINUTES).to_be_bytes()
}

fn read(database: &sled::Db, minute: u64) -> sled::Result<Counts> {
    Ok(match *database.get(slot(minute))?.unwrap_or_default().as_chunks().0 {
        [own, requests, errors, bytes] if own == minute.to_be_bytes() => {
            [requests, errors, bytes].map(u64::from_be_bytes)
        }
        _ => Counts::default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_adds_up_and_is_forgotten_after_a_day() {
        let folder = tempfile::tempdir().unwrap();
        let minutes = Minutes::new(folder.path().join("traffic"));
        (0..2).for_each(|_| minutes.add(5000, [1, 2, 3]));
        assert_eq!(minutes.day(5000 + KEPT_MINUTES - 1)[0], [2, 4, 6]);
        assert!(minutes.day(5000 + KEPT_MINUTES).iter().all(|counts| *counts == [0; 3]));
    }

    #[test]
    fn what_cannot_be_opened_begins_anew() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("traffic/db")).unwrap();
        let minutes = Minutes::new(folder.path().join("traffic"));
        assert!(minutes.day(5000).is_empty());
        minutes.add(5000, [1, 0, 0]);
        assert_eq!(minutes.day(5000).last(), Some(&[1, 0, 0]));
    }
}
