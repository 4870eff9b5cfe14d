//! Read statistics by key. Their source is the digest (the per-key summary) of the access log, which exists on only
//! one node and can only be read sequentially. Each inventory therefore publishes sorted pages of it in the
//! cluster's internal bucket, where any node can look up a key.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::history::AccessHistory;
use vaultaire_data::accesses::objects::{InternalBucket, ListedObject, json};
use vaultaire_learner::digest::Digest;
use vaultaire_learner::digest::events::{Entry, EventKind};
use vaultaire_learner::logs::access::LoggedOperation;
use vaultaire_learner::spill::spool::Records;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketId, TimeMs};

use crate::inventory::context::AnalyticsContext;
use crate::inventory::off_runtime;

/// A bucket's id follows, then [`INDEX`] or a page's number, and then the time in milliseconds.
const FOLDER: &str = "reads/";
const INDEX: &str = "index/";

const RECENT_S: u64 = 30 * DAY_S;
const PAGE_KEYS: usize = 10_000;

/// Longer than between two weekly inventories.
const KEPT_S: u64 = 10 * DAY_S;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReads {
    pub last_s: Option<u64>,
    /// The number of reads in the last 30 days.
    pub recent: u64,
}

/// The access log as far as nodes have stored it.
pub struct ReadLog {
    /// None: the log is off.
    digest: Option<Digest>,
    until: TimeMs,
}

/// Goes through the reads of a bucket in the order of its keys. This blocks.
pub struct ReadCursor {
    entries: Records<Entry>,
    recent_since_s: u64,
    /// The first entry at or after the key that was last requested.
    ahead: Option<(Box<str>, KeyReads)>,
}

/// The read statistics of a bucket, as its last inventory published them.
pub struct PublishedReads {
    pub until: TimeMs,
    bucket: BucketId,
    /// The last key of each page.
    last_keys: Vec<Box<str>>,
    loaded: Option<(usize, Page)>,
}

type Page = Vec<(Box<str>, KeyReads)>;

impl KeyReads {
    /// Drops reads from before the object was written, which were of an earlier object with this key.
    pub fn since(self, written: TimeMs) -> Self {
        if self.last_s >= Some(written.0 / 1000) { self } else { Self::default() }
    }

    pub fn last(self) -> Option<TimeMs> {
        self.last_s.map(|last_s| TimeMs(last_s * 1000))
    }
}

impl ReadLog {
    pub async fn read(ctx: &AnalyticsContext) -> Result<Self, Error> {
        let AccessHistory { objects, clock, digests, lock } = &ctx.history;
        let _not_while_planning = lock.lock().await;
        let until = clock.of(ctx.proposer.clock().now());
        Ok(Self {
            digest: if ctx.has_access_log {
                Some(digests.of_cluster(objects).await?)
            } else {
                None
            },
            until,
        })
    }

    pub fn of(&self, bucket: &Bucket) -> Option<ReadCursor> {
        let entries = self.digest.as_ref()?.entries(bucket.name.as_str()).records();
        // An earlier bucket may have had this name.
        let recent_since_s =
            (self.until.0 / 1000).saturating_sub(RECENT_S).max(bucket.created.0 / 1000);
        Some(ReadCursor { entries, recent_since_s, ahead: Some(Default::default()) })
    }

    /// Writes the pages, then their index, and then deletes the pages that they replace.
    pub async fn publish(&self, objects: &InternalBucket, buckets: &[Bucket]) -> Result<(), Error> {
        for bucket in buckets {
            let Some(mut cursor) = self.of(bucket) else { return Ok(()) };
            let (internal, mut last_keys) = (objects.make_bucket().await?, Vec::new());
            loop {
                let page;
                (cursor, page) = off_runtime(cursor, ReadCursor::page).await?;
                let Some((last, _)) = page.last() else { break };
                objects
                    .put(
                        &internal,
                        &page_name(bucket.id, self.until, last_keys.len()),
                        json(&page)?,
                    )
                    .await?;
                last_keys.push(last.clone());
            }
            objects
                .put(
                    &internal,
                    &format!("{}{INDEX}{:015}", folder(bucket.id), self.until.0),
                    json(&last_keys)?,
                )
                .await?;
            remove(objects, &folder(bucket.id), |until| until < self.until).await?;
        }
        Ok(())
    }
}

impl ReadCursor {
    /// Keys must be asked for in their order.
    pub fn of(&mut self, key: &str) -> Result<KeyReads, Error> {
        while self.ahead.as_ref().is_some_and(|(ahead, _)| **ahead < *key) {
            self.ahead = self.next_read()?;
        }
        Ok(self
            .ahead
            .as_ref()
            .filter(|(ahead, _)| **ahead == *key)
            .map(|(_, reads)| *reads)
            .unwrap_or_default())
    }

    fn page(&mut self) -> Result<Page, Error> {
        std::iter::from_fn(|| self.next_read().transpose()).take(PAGE_KEYS).collect()
    }

    fn next_read(&mut self) -> Result<Option<(Box<str>, KeyReads)>, Error> {
        while let Some(entry) = self.entries.next().transpose().map_err(Error::simulation)? {
            let mut reads = KeyReads::default();
            for event in entry.events().map_err(Error::simulation)? {
                if let EventKind::Requests(requests) = event.kind
                    && requests.operation == LoggedOperation::Get
                {
                    reads.last_s = reads.last_s.max(Some(event.at_s));
                    reads.recent +=
                        if event.at_s >= self.recent_since_s { requests.count } else { 0 };
                }
            }
            if reads.last_s.is_some() {
                return Ok(Some((entry.key, reads)));
            }
        }
        Ok(None)
    }
}

impl PublishedReads {
    /// None: no recent inventory has covered the bucket.
    pub async fn open(objects: &InternalBucket, bucket: BucketId) -> Result<Option<Self>, Error> {
        let Some(internal) = objects.bucket().await? else { return Ok(None) };
        let indexes = objects.list(&internal, &format!("{}{INDEX}", folder(bucket)), "").await?;
        let Some((index, until)) = indexes.last().and_then(|index| Some((index, time_of(index)?)))
        else {
            return Ok(None);
        };
        Ok(Some(Self {
            until,
            bucket,
            last_keys: load(objects, index.key.as_str()).await?,
            loaded: None,
        }))
    }

    /// Lookups are fastest in key order.
    pub async fn of(&mut self, objects: &InternalBucket, key: &str) -> Result<KeyReads, Error> {
        let number = self.last_keys.partition_point(|last| **last < *key);
        let page = match &mut self.loaded {
            _ if number == self.last_keys.len() => return Ok(KeyReads::default()),
            Some((loaded, page)) if *loaded == number => page,
            other => {
                &mut other
                    .insert((
                        number,
                        load(objects, &page_name(self.bucket, self.until, number)).await?,
                    ))
                    .1
            }
        };
        Ok(page
            .binary_search_by(|(other, _)| (**other).cmp(key))
            .map(|place| page[place].1)
            .unwrap_or_default())
    }
}

/// Removes the statistics of buckets that no inventory covers any more, and those dated by a wrong clock.
pub async fn remove_outdated(objects: &InternalBucket, now_s: u64) -> Result<(), Error> {
    remove(objects, FOLDER, |until| {
        !(now_s.saturating_sub(KEPT_S)..now_s + DAY_S).contains(&(until.0 / 1000))
    })
    .await
}

async fn remove(
    objects: &InternalBucket,
    folder: &str,
    is_over: impl Fn(TimeMs) -> bool,
) -> Result<(), Error> {
    let Some(internal) = objects.bucket().await? else { return Ok(()) };
    // Indexes sort before their pages, and so are deleted first.
    for file in objects.all(&internal, folder).await? {
        if time_of(&file).is_some_and(&is_over) {
            objects.delete(&internal, &file.key).await?;
        }
    }
    Ok(())
}

/// A missing page must not look like keys that nobody reads.
async fn load<T: DeserializeOwned>(objects: &InternalBucket, name: &str) -> Result<T, Error> {
    let found =
        objects.get_derived(name).await?.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    found.ok_or_else(|| {
        Error::Unmet(
            "the list of last reads was replaced or lost: try again, or \
        run `vaultaire analytics inventory run`"
                .to_owned(),
        )
    })
}

fn folder(bucket: BucketId) -> String {
    format!("{FOLDER}{}/", bucket.0)
}

fn page_name(bucket: BucketId, until: TimeMs, number: usize) -> String {
    format!("{}page-{number}/{:015}", folder(bucket), until.0)
}

fn time_of(file: &ListedObject) -> Option<TimeMs> {
    file.key.as_str().rsplit('/').next()?.parse().ok().map(TimeMs)
}
