//! Lists and moves the versions of a tier that is being evacuated. The shard leaders copy the data as for any
//! move (`tiers::mover`). While the source tier keeps its garbage, they also read back each new copy, so no data
//! depends on the new tier alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Blob, Location, Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{
    BackendId, BucketId, Catalog, Consistency, GroupId, ObjectKey, Operation, VersionId,
};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_storage::backoff::Backoff;

use crate::archives::requests;
use crate::data::suspension;
use crate::tiers::TiersContext;
use crate::tiers::mover::version_move::blobs_of;
use crate::tiers::transfer::{TierTransfer, selector};

const FRESH: Consistency = Consistency::Linearizable;

/// The rows per query, the most queries per response, and the number of versions at which a response ends.
const PAGE: usize = 1000;
const PAGES_MAX: usize = 50;
const LISTED_MAX: usize = 1000;

const MOVES_IN_FLIGHT: usize = 128;

/// How long a call waits for its moves to finish, and how often it polls.
const WAIT_MAX: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// How long restored copies are kept for the move.
pub const RESTORED_DAYS: u32 = 7;

/// The backends of a tier, by id.
pub struct TierBackends(BTreeMap<BackendId, String>);

impl TierBackends {
    pub async fn of(proposer: &Proposer, tier: &str) -> Result<Self, Error> {
        let rows = queries::backends(proposer.catalog(), FRESH).await?;
        let own = rows.into_iter().filter(|row| row.tier() == tier && !row.state.is_gone());
        Ok(Self(own.map(|row| (row.id, row.name)).collect()))
    }

    pub async fn live_blobs(&self, catalog: &dyn Catalog) -> Result<u64, Error> {
        let live = queries::live_data(catalog, FRESH).await?;
        Ok(self.0.keys().filter_map(|id| live.get(id)).map(|(blobs, _)| blobs).sum())
    }

    pub fn copies_of(&self, blob: &Blob) -> u64 {
        blob.copies.iter().map(|copy| u64::from(self.0.contains_key(&copy.backend))).sum()
    }

    fn holds_some(&self, blobs: &[Blob]) -> bool {
        blobs.iter().flat_map(|blob| &blob.copies).any(|copy| self.0.contains_key(&copy.backend))
    }

    fn holds_all(&self, blobs: &[Blob]) -> bool {
        blobs.iter().flat_map(|blob| &blob.copies).all(|copy| self.0.contains_key(&copy.backend))
    }
}

/// A version that has bytes in the tier.
pub struct Evacuee {
    pub bucket: Bucket,
    pub key: ObjectKey,
    /// With all its parts.
    pub version: Version,
}

impl Evacuee {
    pub fn named(self) -> NamedVersion {
        let Self { bucket, key, version } = self;
        NamedVersion { bucket: bucket.id, key, selector: selector(&version), id: version.id }
    }
}

/// Where a scan over all versions of the cluster continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    shard: GroupId,
    after: Option<ScanPosition>,
}

impl Cursor {
    pub const FIRST: Self = Self { shard: GroupId(1), after: None };

    pub fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::FIRST);
        }
        let (shard, after) = text.split_once('-')?;
        let after = match after {
            "" => None,
            after => Some(ScanPosition::decode(&hex::decode(after).ok()?).ok()?),
        };
        Some(Self { shard: GroupId(shard.parse().ok()?), after })
    }

    pub fn to_text(&self) -> String {
        let after = self.after.as_ref().map(|after| hex::encode(after.encode()));
        format!("{}-{}", self.shard.0, after.unwrap_or_default())
    }
}

/// What a scan does with a null version that is current and also has a version row, and so comes twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeats {
    Kept,
    /// For totals only: a version that becomes current during the scan can be missed.
    Skipped,
}

/// The next versions that have bytes in the tier. No cursor: there are no more.
pub async fn list(
    ctx: &TiersContext,
    tier: &TierBackends,
    cursor: Cursor,
) -> Result<(Vec<Evacuee>, Option<Cursor>), Error> {
    scan(ctx, tier, cursor, Repeats::Kept).await
}

pub async fn scan(
    ctx: &TiersContext,
    tier: &TierBackends,
    mut cursor: Cursor,
    repeats: Repeats,
) -> Result<(Vec<Evacuee>, Option<Cursor>), Error> {
    let catalog = ctx.proposer.catalog();
    let mut buckets: BTreeMap<BucketId, Option<Bucket>> = BTreeMap::new();
    let mut found = Vec::new();
    for _ in 0..PAGES_MAX {
        let Cursor { shard, after } = cursor.clone();
        let page = queries::versions(catalog, FRESH, shard, after, PAGE).await?;
        let Some((last, _)) = page.last() else {
            cursor = Cursor { shard: GroupId(shard.0.saturating_add(1)), after: None };
            if cursor.shard.0 > catalog.cluster().shards {
                return Ok((found, None));
            }
            continue;
        };
        cursor.after = Some(last.clone());
        for (position, entry) in page {
            let VersionEntry::Object(version) = entry else { continue };
            // The scan returns the current object of a versioned bucket again among its versions.
            if position.version.is_none() && !version.null {
                continue;
            }
            let (id, key) = (position.bucket, position.key);
            let version = match version.body {
                vaultaire_proto::object::Body::Manifest { .. } => {
                    let selected = Some(selector(&version));
                    let whole = queries::version(catalog, FRESH, id, key.clone(), selected).await?;
                    let Some(whole) = whole.and_then(VersionEntry::object) else { continue };
                    whole
                }
                _ => version,
            };
            if !tier.holds_some(&blobs_of(version.clone())) {
                continue;
            }
            if repeats == Repeats::Skipped && version.null && position.version.is_some() {
                let current = queries::version(catalog, FRESH, id, key.clone(), None).await?;
                if current.is_some_and(|current| current.id() == version.id) {
                    continue;
                }
            }
            let bucket = match buckets.get(&id) {
                Some(known) => known.clone(),
                None => {
                    let row = queries::bucket_by_id(catalog, FRESH, id).await?;
                    buckets.entry(id).or_insert(row).clone()
                }
            };
            found.extend(bucket.map(|bucket| Evacuee { bucket, key, version }));
        }
        if found.len() >= LISTED_MAX {
            break;
        }
    }
    Ok((found, Some(cursor)))
}

/// For each part of each version, its former copies that are still in the tier.
pub async fn former_copies(
    ctx: &TiersContext,
    tier: &TierBackends,
    versions: &[Evacuee],
) -> Result<Vec<Vec<Vec<Location>>>, Error> {
    let catalog = ctx.proposer.catalog();
    let lookups = Vec::from_iter(versions.iter().map(|evacuee| async move {
        let mut of_parts = Vec::new();
        for blob in blobs_of(evacuee.version.clone()) {
            let sources = match blob.copies.first() {
                Some(copy) => queries::sources_of(catalog, FRESH, copy.key.shard, *copy).await?,
                None => Vec::new(),
            };

            let copies = sources.into_iter().map(|source| source.location);
            of_parts.push(copies.filter(|copy| tier.0.contains_key(&copy.backend)).collect());
        }
        Ok::<_, Error>(of_parts)
    }));

    stream::iter(lookups).buffered(MOVES_IN_FLIGHT).try_collect().await
}

/// Stops or resumes the deletion of a tier's garbage.
pub async fn keep_bytes(control: &ControlPlane, tier: &str, kept: bool) -> Result<(), Error> {
    for id in TierBackends::of(&control.proposer, tier).await?.0.into_keys() {
        let operation = Operation::KeepGarbage { backend: id, kept };
        control.propose(&format!("the garbage of {tier}"), operation).await?;
    }
    Ok(())
}

/// A version as a caller names it.
#[derive(Clone, Debug)]
pub struct NamedVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub selector: VersionSelector,
    pub id: VersionId,
}

impl NamedVersion {
    /// Reads the version again, with all its parts. `None`: it was deleted or overwritten.
    async fn current(&self, catalog: &dyn Catalog) -> Result<Option<Version>, Error> {
        let (key, selected) = (self.key.clone(), Some(self.selector));
        let found = queries::version(catalog, FRESH, self.bucket, key, selected).await?;
        Ok(found.and_then(VersionEntry::object).filter(|version| version.id == self.id))
    }
}

/// Requests a restore of each archived version that is not readable. Returns their number.
pub async fn restore_all(
    ctx: &TiersContext,
    versions: Vec<NamedVersion>,
    (days, speed): (u32, RestoreSpeed),
) -> Result<u64, Error> {
    let catalog = ctx.proposer.catalog();
    let requests = versions.into_iter().map(|named| async move {
        let Some(version) = named.current(catalog).await? else { return Ok(0) };
        let now = ctx.proposer.clock().now();
        if version.archived.as_ref().is_none_or(|archived| archived.is_readable(now)) {
            return Ok(0);
        }
        let Some(bucket) = queries::bucket_by_id(catalog, FRESH, named.bucket).await? else {
            return Ok(0);
        };
        requests::request(ctx, &bucket, named.key, (&version, days, speed)).await?;
        Ok::<u64, Error>(1)
    });
    let requests: Vec<_> = requests.collect();
    let asked = stream::iter(requests).buffer_unordered(MOVES_IN_FLIGHT);
    asked.try_fold(0, |sum: u64, one| std::future::ready(Ok(sum.saturating_add(one)))).await
}

/// Cancels the queued moves to `to` by redirecting them to `from`. The versions are still there, so no data moves.
pub async fn withdraw(
    ctx: &Arc<TiersContext>,
    (backends, from, to): (&TierBackends, &str, &str),
    mut versions: Vec<Evacuee>,
) -> Result<(), Error> {
    versions.retain(|Evacuee { version, .. }| {
        version.tiered.as_ref().is_some_and(|sent| sent.tier == to)
            && backends.holds_all(&blobs_of(version.clone()))
    });

    let sends =
        Vec::from_iter(versions.into_iter().map(|Evacuee { bucket, key, version }| async move {
            let transfer = TierTransfer {
                ctx: Arc::clone(ctx),
                bucket,
                tier: from.to_owned(),
                dry_run: false,
            };
            transfer.send(key, version).await.map(drop)
        }));
    stream::iter(sends).buffer_unordered(MOVES_IN_FLIGHT).try_collect().await
}

/// The outcome of moving one version.
pub enum MoveResult {
    Arrived(Box<Evacuee>),
    /// It was deleted or overwritten.
    Gone,
    /// The move is in progress, or is blocked for the given reason.
    Waits(Option<String>),
}

/// Moves versions to a tier, and waits a while for them.
pub struct Evacuation {
    pub ctx: Arc<TiersContext>,
    pub to: String,
    pub speed: RestoreSpeed,
}

impl Evacuation {
    pub async fn move_all(&self, versions: Vec<NamedVersion>) -> Result<Vec<MoveResult>, Error> {
        let there = TierBackends::of(&self.ctx.proposer, &self.to).await?;
        // All moves are queued before any is awaited, so that small objects can fill packs.
        self.move_until(&there, Instant::now(), &versions).await?;
        self.move_until(&there, Instant::now() + WAIT_MAX, &versions).await
    }

    async fn move_until(
        &self,
        there: &TierBackends,
        until: Instant,
        versions: &[NamedVersion],
    ) -> Result<Vec<MoveResult>, Error> {
        let moves = versions.iter().map(|version| self.move_one(there, until, version));
        let moves: Vec<_> = moves.collect();
        let results = stream::iter(moves).buffered(MOVES_IN_FLIGHT);
        let results: Vec<Result<MoveResult, Error>> = results.collect().await;
        results.into_iter().collect()
    }

    async fn move_one(
        &self,
        there: &TierBackends,
        until: Instant,
        named: &NamedVersion,
    ) -> Result<MoveResult, Error> {
        let catalog = self.ctx.proposer.catalog();
        let Some(bucket) = queries::bucket_by_id(catalog, FRESH, named.bucket).await? else {
            return Ok(MoveResult::Gone);
        };
        let mut is_sent = false;
        let mut pause = BACKOFF.first();
        loop {
            let Some(version) = named.current(catalog).await? else {
                return Ok(MoveResult::Gone);
            };
            let transition = version.tiered.as_ref().map(|sent| sent.transition);
            let key = named.key.clone();
            if there.holds_all(&blobs_of(version.clone())) {
                return Ok(MoveResult::Arrived(Box::new(Evacuee { bucket, key, version })));
            }
            let now = self.ctx.proposer.clock().now();
            let is_archived =
                version.archived.as_ref().is_some_and(|archived| !archived.is_readable(now));
            if !is_sent {
                if is_archived {
                    let order = (&version, RESTORED_DAYS, self.speed);
                    requests::request(&self.ctx, &bucket, key.clone(), order).await?;
                }
                let (ctx, tier) = (Arc::clone(&self.ctx), self.to.clone());
                let transfer = TierTransfer { ctx, bucket: bucket.clone(), tier, dry_run: false };
                transfer.send(key.clone(), version).await?;
                is_sent = true;
            }
            if is_archived {
                return Ok(MoveResult::Waits(Some(
                    "archived objects are being restored first".to_owned(),
                )));
            }
            if Instant::now() + pause > until {
                return Ok(MoveResult::Waits(self.why_suspended(named, transition).await?));
            }
            tokio::time::sleep(pause).await;
            pause = BACKOFF.after(pause);
        }
    }

    async fn why_suspended(
        &self,
        named: &NamedVersion,
        transition: Option<u64>,
    ) -> Result<Option<String>, Error> {
        let Some(transition) = transition else { return Ok(None) };
        let catalog = self.ctx.proposer.catalog();
        let shard = shard_of(named.bucket, &named.key, catalog.cluster().shards);

        let row = suspension::find(catalog, shard, transition).await?;
        Ok(row
            .and_then(|row| suspension::ensure_not_suspended(&row).err())
            .map(|why| why.to_string()))
    }
}

/// The name of each backend's configuration section, for the manifest.
pub async fn backend_names(ctx: &TiersContext) -> Result<BTreeMap<BackendId, String>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    Ok(rows.iter().map(|row| (row.id, row.tier().to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        let key = ObjectKey::parse("a b/ü").unwrap();
        let after = Some(ScanPosition { bucket: BucketId(7), key, version: None });
        for cursor in [Cursor::FIRST, Cursor { shard: GroupId(3), after }] {
            assert_eq!(Cursor::parse(&cursor.to_text()), Some(cursor));
        }
        assert_eq!(Cursor::parse(""), Some(Cursor::FIRST));
        assert_eq!(Cursor::parse("nonsense"), None);
    }
}
