//! Reads the provider's own access log of a source bucket, which includes the reads that bypass the cluster, into a
//! digest (a cached copy sorted by object). The digest is updated by day of delivery, and a day is read again when its
//! files change, so each file is fetched about twice.
//!
//! A log may have millions of files. Its days are read in batches, and the digest is saved after each batch. A
//! failed request costs only its own day: the other days are kept, and the next plan fetches that day again.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::StatusCode;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::digests::{Digests, Keeping, add_fingerprint};
use vaultaire_data::accesses::upkeep::DAYS_MAX;
use vaultaire_learner::digest::update::DigestUpdate;
use vaultaire_learner::digest::{Digest, Sources};
use vaultaire_proto::BucketId;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_storage::provider::Support;
use vaultaire_storage::source_bucket::SourceClient;
use vaultaire_storage::source_bucket::listing::{KeyRange, ListedOriginal};

use super::inventory::pages;
use super::store::{Store, failure};

const FETCHES_IN_FLIGHT: usize = 8;

/// The size limit of a log file, which is held in memory. S3's files have from kilobytes to a few megabytes.
const FILE_BYTES_MAX: usize = 32 << 20;

/// A batch ends with the day that brings it to this many files. Saving rewrites the whole digest.
const BATCH_FILES: usize = 50_000;

/// After this many consecutive failed files, the provider counts as unavailable.
const FAILURES_IN_A_ROW_MAX: usize = 8;

/// The fingerprint of a day that the digest does not have in full.
const UNREAD: u64 = 0;

pub struct StoreLog {
    pub digest: Digest,
    /// When its newest file was delivered. None: it has no file.
    pub delivered_s: Option<u64>,
    pub days_read: usize,
    /// One of the files that were read now and could not be understood.
    pub unreadable: Option<String>,
}

/// Where the files of one day are in the listing. Their names are not kept, since there are millions.
#[derive(Default)]
struct Day {
    files: usize,
    /// The key before its first file, with its position.
    after: (usize, String),
    last: String,
}

struct Reader<'a> {
    store: &'a Store<'a>,
    client: SourceClient,
    prefix: &'a str,
    oldest_day: u64,
}

/// The progress of the batches so far.
#[derive(Default)]
struct Progress {
    /// The days whose files are all in the digest.
    finished: BTreeSet<String>,
    added_bytes: u64,
    unreadable: Option<String>,
    failure: Option<Error>,
    is_stopped: bool,
}

pub fn digest_name(bucket: BucketId) -> String {
    format!("log-{}", bucket.0)
}

pub async fn read(
    store: &Store<'_>,
    digests: &Digests,
    bucket: BucketId,
) -> Result<StoreLog, Error> {
    let name = digest_name(bucket);
    let (client, prefix) = store.beside(&store.client.source_bucket().log)?;
    let oldest_day = (store.now_s() / DAY_S).saturating_sub(DAYS_MAX as u64);
    let reader = Reader { store, client, prefix, oldest_day };

    let (listed, mut days, delivered_s) = reader.survey().await?;
    let mut update = digests.begin(&name, listed.clone()).await?;
    days.retain(|day, _| update.wants(day).is_some());

    let days_read = days.len();
    let mut sources = listed.clone();
    sources.extend(days.keys().map(|day| (day.clone(), UNREAD)));

    let mut progress = Progress::default();
    loop {
        let batch = take_batch(&mut days);
        update = reader.read_batch(&batch, update, &mut progress).await?;

        sources.extend(progress.finished.iter().map(|day| (day.clone(), listed[day])));
        for (day, source) in update.changed().clone() {
            if !progress.finished.contains(&day) {
                update.distrust(source);
            }
        }

        // A line of S3's log is far longer than its entry in the digest.
        let added_bytes = std::mem::take(&mut progress.added_bytes) / 8;
        let digest = digests.finish((&name, Keeping::Replaces), update, added_bytes).await?;

        if days.is_empty() || progress.is_stopped {
            let log = StoreLog { digest, delivered_s, days_read, unreadable: progress.unreadable };
            return progress.failure.map_or(Ok(log), Err);
        }

        let mut next = sources.clone();
        next.extend(days.keys().map(|day| (day.clone(), listed[day])));
        update = DigestUpdate::new(Some(digest), next);
    }
}

/// Removes the oldest days from `days`, and returns them as the next batch.
fn take_batch(days: &mut BTreeMap<String, Day>) -> BTreeMap<String, Day> {
    let mut batch = BTreeMap::new();
    let mut files = 0;
    while files < BATCH_FILES
        && let Some((name, day)) = days.pop_first()
    {
        files += day.files;
        batch.insert(name, day);
    }
    batch
}

impl Reader<'_> {
    fn files<'b>(&'b self, after: &'b str) -> BoxStream<'b, Result<ListedOriginal, Error>> {
        let after = Some(after).filter(|key| !key.is_empty());
        let range = KeyRange { prefix: self.prefix, after, last: None };
        let pages = pages(self.store, &self.client, range);
        pages.map_ok(|page| stream::iter(page).map(Ok::<_, Error>)).try_flatten().boxed()
    }

    /// None: the file is too old to count.
    fn day_of(&self, file: &ListedOriginal) -> Option<String> {
        let day = self.store.listed_s(&file.modified) / DAY_S;
        (day >= self.oldest_day).then(|| format!("{day:06}"))
    }

    /// Lists all files. Returns the fingerprint and the place of each day, and the last delivery.
    async fn survey(&self) -> Result<(Sources, BTreeMap<String, Day>, Option<u64>), Error> {
        let mut sources = Sources::new();
        let mut days = BTreeMap::new();
        let mut delivered_s = None;
        let mut previous = (0, String::new());

        let mut files = self.files("");
        while let Some(file) = files.try_next().await? {
            if let Some(name) = self.day_of(&file) {
                add_fingerprint(&mut sources, name.clone(), (&file.key, file.size_bytes));
                delivered_s = delivered_s.max(Some(self.store.listed_s(&file.modified)));

                let new = || Day { after: previous.clone(), ..Day::default() };
                let day = days.entry(name).or_insert_with(new);
                day.files += 1;
                day.last.clone_from(&file.key);
            }
            previous = (previous.0 + 1, file.key);
        }

        Ok((sources, days, delivered_s))
    }

    /// Adds the files of some days. A file delivered after the survey makes a later plan read its day again.
    async fn read_batch(
        &self,
        batch: &BTreeMap<String, Day>,
        mut update: DigestUpdate,
        progress: &mut Progress,
    ) -> Result<DigestUpdate, Error> {
        let Some((_, first)) = batch.values().map(|day| &day.after).min() else {
            return Ok(update);
        };
        let is_sorted = self.client.capabilities().sorted_listing == Support::Yes;

        let wanted = self.files(if is_sorted { first } else { "" }).try_filter_map(|file| {
            let day = self.day_of(&file).filter(|day| batch.contains_key(day));
            ready(Ok(day.map(|day| (day, file))))
        });
        let fetches = wanted.map_ok(|(day, file)| async move {
            let bytes = self.fetch(&file).await;
            Ok((day, file, bytes))
        });
        let mut fetched = fetches.try_buffered(FETCHES_IN_FLIGHT).boxed();

        let mut pending: BTreeSet<String> = batch.keys().cloned().collect();
        let mut incomplete = BTreeSet::new();
        let mut failures_in_a_row = 0;

        while !pending.is_empty() && !progress.is_stopped {
            let (day, file, bytes) = match fetched.try_next().await {
                Ok(Some(next)) => next,
                // The last file of a day has expired since the survey.
                Ok(None) => {
                    pending.clear();
                    break;
                }
                Err(error) => {
                    progress.failure = Some(error);
                    progress.is_stopped = true;
                    break;
                }
            };

            if file.key == batch[&day].last {
                pending.remove(&day);
            }

            match bytes {
                Ok(bytes) => {
                    failures_in_a_row = 0;
                    progress.added_bytes += file.size_bytes;

                    let is_read;
                    (update, is_read) = self.add(update, &day, bytes).await?;
                    if !is_read {
                        // Each plan reads this day again and reports the file, until an operator deals with it.
                        incomplete.insert(day);
                        progress.unreadable = Some(file.key);
                    }
                }
                Err(error) => {
                    failures_in_a_row += 1;
                    incomplete.insert(day);
                    progress.failure = Some(error);
                    progress.is_stopped = failures_in_a_row == FAILURES_IN_A_ROW_MAX;
                }
            }
        }

        let is_finished = |day: &&String| !pending.contains(*day) && !incomplete.contains(*day);
        progress.finished.extend(batch.keys().filter(is_finished).cloned());
        Ok(update)
    }

    /// None: the file is too large.
    async fn fetch(&self, file: &ListedOriginal) -> Result<Option<Vec<u8>>, Error> {
        if file.size_bytes > FILE_BYTES_MAX as u64 {
            return Ok(None);
        }

        self.store.pay("", |prices| prices.get);
        match self.client.read_within(&file.key, FILE_BYTES_MAX).await {
            // The file has expired since it was listed.
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(Some(Vec::new())),
            Err(error) => Err(failure(self.client.source_bucket(), &error)),
            Ok(bytes) => Ok(Some(bytes.into())),
        }
    }

    /// Also returns whether the file was understood.
    async fn add(
        &self,
        mut update: DigestUpdate,
        day: &str,
        bytes: Option<Vec<u8>>,
    ) -> Result<(DigestUpdate, bool), Error> {
        let Some((source, bytes)) = update.wants(day).zip(bytes) else {
            return Ok((update, false));
        };

        let wanted = self.store.client.source_bucket().name.clone();
        blocking::run(move || {
            let is_read = update.add_log(source, bytes, |bucket| bucket == wanted)?;
            Ok((update, is_read))
        })
        .await
    }
}
