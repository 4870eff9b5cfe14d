//! The access log that a store keeps itself, which has the reads that never come through the cluster. The files
//! that were delivered on one day are a source of its digest, so each is fetched about twice.

use std::future::ready;

use futures::{StreamExt, TryStreamExt, stream};
use reqwest::StatusCode;
use vaultaire_cluster::error::Error;
use vaultaire_learner::digest::{Digest, Sources};
use vaultaire_proto::BucketId;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_storage::origin::listing::{KeyRange, ListedOriginal};

use super::inventory::pages;
use super::store::{Store, failure};
use crate::accesses::blocking;
use crate::accesses::digests::{Digests, Keeping, add_fingerprint};
use crate::accesses::upkeep::DAYS_MAX;

const FETCHES_IN_FLIGHT: usize = 8;

/// S3's files have some kilobytes or a few megabytes. Each is held in memory.
const FILE_BYTES_MAX: usize = 32 << 20;

pub struct StoreLog {
    pub digest: Digest,
    /// When its newest file was delivered. None: it has no file.
    pub delivered_s: Option<u64>,
    pub days_read: usize,
    /// One of the files that were read now and could not be understood.
    pub unreadable: Option<String>,
}

pub fn digest_name(bucket: BucketId) -> String {
    format!("log-{}", bucket.0)
}

pub async fn read(
    store: &Store<'_>,
    digests: &Digests,
    bucket: BucketId,
) -> Result<StoreLog, Error> {
    let (origin, name) = (store.client.origin(), digest_name(bucket));
    let (client, prefix) = store.beside(&origin.log)?;
    let oldest = (store.now_s() / DAY_S).saturating_sub(DAYS_MAX as u64);
    let files = || {
        let pages = pages(store, &client, KeyRange { prefix, ..KeyRange::default() });
        pages.map_ok(|page| stream::iter(page).map(Ok::<_, Error>)).try_flatten().boxed()
    };
    let day = |file: &ListedOriginal| {
        Some(store.listed_s(&file.modified) / DAY_S).filter(|day| *day >= oldest)
    };
    let source = |file: &ListedOriginal| day(file).map(|day| format!("{day:06}"));
    let (mut sources, mut delivered_s, mut listed) = (Sources::new(), None, files());
    while let Some(file) = listed.try_next().await? {
        let Some(source) = source(&file) else { continue };
        add_fingerprint(&mut sources, source, (&file.key, file.size_bytes));
        delivered_s = delivered_s.max(Some(store.listed_s(&file.modified)));
    }
    // Names are not kept, since there are millions. A file that comes in between changes its day once more.
    let mut update = digests.begin(&name, sources).await?;
    let (changed, client) = (update.changed().clone(), &client);
    let wanted = files().try_filter_map(|file| {
        ready(Ok(source(&file).and_then(|day| changed.get(&day)).map(|day| (*day, file))))
    });
    let fetches = wanted.map_ok(|(source, file)| async move {
        if file.size_bytes > FILE_BYTES_MAX as u64 {
            return Ok((source, file, None));
        }
        store.pay("", |prices| prices.get);
        match client.read_within(&file.key, FILE_BYTES_MAX).await {
            // It has expired since it was listed.
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => {
                Ok((source, file, Some(Vec::new())))
            }
            Err(error) => Err(failure(client.origin(), &error)),
            Ok(bytes) => Ok((source, file, Some(bytes.into()))),
        }
    });
    let (mut fetched, mut added_bytes, mut unreadable) =
        (fetches.try_buffered(FETCHES_IN_FLIGHT).boxed(), 0, None);
    while let Some((source, file, bytes)) = fetched.try_next().await? {
        let (wanted, is_read);
        (wanted, added_bytes) = (origin.name.clone(), added_bytes + file.size_bytes);
        (update, is_read) = blocking::run(move || {
            let is_read = bytes.map_or(Ok(false), |bytes| {
                update.add_log(source, bytes, |bucket| bucket == wanted)
            })?;
            Ok((update, is_read))
        })
        .await?;
        if !is_read {
            // Its day is read again, and the file named again, until somebody has looked at it.
            update.distrust(source);
            unreadable = Some(file.key);
        }
    }
    // Lines of S3 are far longer than what is kept of them.
    let digest = digests.finish((&name, Keeping::Replaces), update, added_bytes / 8).await?;
    Ok(StoreLog { digest, delivered_s, days_read: changed.len(), unreadable })
}
