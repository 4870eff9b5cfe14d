//! Keeps the listing of a source bucket open between the steps of an audit, which compares that bucket with the
//! catalog.
//!
//! MinIO answers each new listing by walking the rest of the bucket in the background for minutes. With
//! a new listing for each step, dozens of these walks would load its drives at once.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::row::history::History;
use vaultaire_proto::row::migration::{Audit, Fingerprint};
use vaultaire_proto::{ObjectKey, TimeMs};
use vaultaire_router::migration::MigratingBucket;
use vaultaire_storage::source_bucket::histories::HistoryListing;
use vaultaire_storage::source_bucket::listing::ListedOriginal;
use vaultaire_storage::source_bucket::ownership_marker;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::sorted::SortedListing;

use crate::{MigrationState, unanswered};

/// After a longer pause, the pages that were read ahead are listed again.
const PAUSE_MAX: Duration = Duration::from_secs(60);

pub type Listed = (ObjectKey, Fingerprint);

/// None: the listing has ended.
type Page<T> = Result<Option<Vec<T>>, SourceError>;

/// The listings that a controller has left open.
#[derive(Default)]
pub struct OpenListings {
    pub objects: Paused<Objects>,
    pub histories: Paused<Pages<History>>,
}

/// A listing, with the point of the audit at which it continues.
pub struct Paused<L>(Option<(Position, Instant, L)>);

#[derive(PartialEq, Eq)]
struct Position {
    began: TimeMs,
    attempt: u32,
    after: String,
}

/// Entries that a task lists one page ahead.
pub struct Pages<T> {
    unread: VecDeque<T>,
    has_ended: bool,
    pages: mpsc::Receiver<Page<T>>,
    _task: AbortOnDropHandle<()>,
}

/// The current objects of a source bucket. The listing is checked to be in S3's key order.
pub struct Objects {
    pages: Pages<ListedOriginal>,
    unread: VecDeque<Listed>,
    last: String,
}

impl<L> Default for Paused<L> {
    fn default() -> Self {
        Self(None)
    }
}

impl<L> Paused<L> {
    /// Takes the paused listing. `None`: the audit is not where the listing stopped, as after a failed or repeated
    /// step.
    pub fn resume(&mut self, audit: &Audit) -> Option<L> {
        let (position, since, listing) = self.0.take()?;
        (position == Position::of(audit) && since.elapsed() <= PAUSE_MAX).then_some(listing)
    }

    /// Pauses a listing. If the audit made no progress, the listing is dropped, so that the next step sees current
    /// data.
    pub fn keep(&mut self, audit: &Audit, listing: L) {
        let has_progress = !audit.after.is_empty();
        self.0 = has_progress.then(|| (Position::of(audit), Instant::now(), listing));
    }
}

impl Position {
    fn of(audit: &Audit) -> Self {
        Self { began: audit.began, attempt: audit.attempt, after: audit.after.clone() }
    }
}

impl<T: Send + 'static> Pages<T> {
    fn spawn<F>(list: impl FnOnce(mpsc::Sender<Page<T>>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, pages) = mpsc::channel(1);
        let task = AbortOnDropHandle::new(tokio::spawn(list(sender)));
        Self { unread: VecDeque::new(), has_ended: false, pages, _task: task }
    }

    /// The entries that the caller has not removed yet. Empty: the listing has ended.
    pub async fn unread(&mut self) -> Result<&mut VecDeque<T>, Error> {
        while self.unread.is_empty() && !self.has_ended {
            let stopped = || Error::Unmet("the listing of the source has stopped".to_owned());
            match self.pages.recv().await.ok_or_else(stopped)?.map_err(unanswered)? {
                Some(page) => self.unread = page.into(),
                None => self.has_ended = true,
            }
        }
        Ok(&mut self.unread)
    }
}

impl Pages<History> {
    pub async fn open(migration: &MigrationState<'_>, after: String) -> Result<Self, Error> {
        let bucket = own_handle(migration).await?;

        Ok(Self::spawn(|sender| async move {
            let mut listing = HistoryListing::new(bucket.client(), &after);
            while let Ok(slot) = sender.reserve().await {
                if !forward(slot, listing.next_page().await) {
                    break;
                }
            }
        }))
    }
}

impl Objects {
    pub async fn open(migration: &MigrationState<'_>, after: String) -> Result<Self, Error> {
        let bucket = own_handle(migration).await?;
        let last = after.clone();

        let pages = Pages::spawn(|sender| async move {
            let mut listing = SortedListing::new(bucket.client(), &after);
            while let Ok(slot) = sender.reserve().await {
                if !forward(slot, listing.next_page().await) {
                    break;
                }
            }
        });
        Ok(Self { pages, unread: VecDeque::new(), last })
    }

    /// As [`Pages::unread`], without the ownership marker.
    pub async fn unread(
        &mut self,
        migration: &MigrationState<'_>,
    ) -> Result<&mut VecDeque<Listed>, Error> {
        while self.unread.is_empty() {
            let page = std::mem::take(self.pages.unread().await?);
            if page.is_empty() {
                break;
            }

            for listed in page {
                self.add(migration, listed)?;
            }
        }
        Ok(&mut self.unread)
    }

    fn add(&mut self, migration: &MigrationState<'_>, listed: ListedOriginal) -> Result<(), Error> {
        let unfit = |why: String| {
            Error::Unmet(format!(
                "the source bucket lists {:?}{why}; such a bucket cannot be migrated",
                listed.key
            ))
        };

        if listed.key <= self.last {
            // A proxy may hide which store this is. The next listing goes folder by folder.
            migration.bucket.client().note_unsorted_listing();
            return Err(unfit(format!(" after {:?}, which is not S3's order", self.last)));
        }

        if listed.key != ownership_marker::KEY {
            let key = ObjectKey::parse(&listed.key).map_err(|error| unfit(format!(": {error}")))?;
            self.unread.push_back((key, listed.fingerprint().map_err(unanswered)?));
        }
        self.last = listed.key;
        Ok(())
    }
}

/// A separate handle for the listing task, because a `MigrationState` lasts only for one step.
async fn own_handle(migration: &MigrationState<'_>) -> Result<MigratingBucket, Error> {
    migration.migrator.open(migration.row().clone()).await.map_err(failed)
}

/// Returns whether more pages may follow.
fn forward<T>(slot: mpsc::Permit<'_, Page<T>>, page: Page<T>) -> bool {
    let has_more = matches!(page, Ok(Some(_)));
    slot.send(page);
    has_more
}

#[cfg(test)]
mod tests {
    use super::*;

    fn audit(began_ms: u64, attempt: u32, after: &str) -> Audit {
        Audit { began: TimeMs(began_ms), attempt, after: after.to_owned(), ..Audit::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_listing_continues_only_soon_and_at_the_same_point_of_the_same_audit() {
        for (kept, next, pause_s, is_resumed) in [
            (audit(5, 1, "k"), audit(5, 1, "k"), 2, true),
            (audit(5, 1, "k"), audit(5, 1, "k"), 61, false),
            (audit(5, 1, "k"), audit(5, 1, "a"), 0, false),
            (audit(5, 1, "k"), audit(5, 2, "k"), 0, false),
            (audit(5, 1, "k"), audit(6, 1, "k"), 0, false),
            (audit(5, 1, ""), audit(5, 1, ""), 0, false),
        ] {
            let mut paused = Paused::default();
            paused.keep(&kept, ());
            tokio::time::sleep(Duration::from_secs(pause_s)).await;

            assert_eq!(paused.resume(&next).is_some(), is_resumed, "{kept:?} {next:?}");
        }
    }

    #[tokio::test]
    async fn a_task_that_stops_early_is_not_the_end_of_the_listing() {
        let mut pages = Pages::spawn(|sender| async move {
            for page in [Vec::new(), vec![1]] {
                assert!(sender.send(Ok(Some(page))).await.is_ok());
            }
        });

        assert_eq!(pages.unread().await.ok().and_then(VecDeque::pop_front), Some(1));
        assert!(pages.unread().await.is_err());
    }
}
