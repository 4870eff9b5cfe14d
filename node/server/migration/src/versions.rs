//! The audit of a versioned bucket during its migration. As in `audit`, the first pass indexes the source bucket as
//! catalog rows, and each later one compares the rows with a listing. Here the unit is a key's whole version history.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::future::try_join_all;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{MigrationChange, Occasion};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::history::{self, History};
use vaultaire_proto::row::migration::Audit;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{GroupId, ObjectKey, Operation, Rejection};
use vaultaire_router::migration::versions::VersionsObservation;

use crate::audit_steps::{NOTED_AFTER, SUSPECTS_MAX, all, conclude};
use crate::cutover::Permits;
use crate::listings::Pages;
use crate::{FRESH, MigrationState, STEP_MAX};

/// A key whose rows differ from the source bucket before the cutover.
struct Mismatch {
    key: ObjectKey,
    /// A hash of the key's rows. The histories are not kept, since each can be long.
    digest: u64,
}

/// Continues an audit for a limited time, and returns the change that records the progress. Leaves `audit` at the last
/// key that it took from the listing.
pub async fn advance(
    migration: &MigrationState<'_>,
    listing: &mut Pages<History>,
    audit: &mut Audit,
) -> Result<MigrationChange, Error> {
    if audit.attempt == 0 {
        return index(migration, listing, audit).await;
    }

    let former = audit.clone();
    let (suspects, is_over) = merge(migration, listing, audit).await?;

    let is_indexing = migration.mode == AdoptionMode::Indexing;
    let differences = if is_indexing {
        confirm_all(migration, suspects).await?
    } else {
        all(suspects.into_iter().map(|key| report(migration, key))).await?
    };

    if let Some(first) = differences.first() {
        // As in `audit`, the first difference is recorded before the rows are corrected.
        if is_indexing && former.example.is_empty() {
            let audit = Audit { example: first.to_string(), ..former };
            return Ok(MigrationChange::Audited { audit, is_over: false });
        }
        audit.example = first.to_string();
        audit.differences += differences.len() as u64;
    }

    if is_indexing {
        all(differences.into_iter().map(|key| follow(migration, key))).await?;
    }
    Ok(conclude(migration, audit.clone(), is_over))
}

async fn index(
    migration: &MigrationState<'_>,
    listing: &mut Pages<History>,
    audit: &mut Audit,
) -> Result<MigrationChange, Error> {
    let mut until = None;

    while until.is_none_or(|until| Instant::now() < until) {
        let page = std::mem::take(listing.unread().await?);
        let Some(last) = page.back() else {
            return Ok(MigrationChange::Audited { audit: audit.clone(), is_over: true });
        };
        until.get_or_insert_with(|| Instant::now() + STEP_MAX);

        last.key.as_str().clone_into(&mut audit.after);
        audit.objects += page.iter().map(|history| history.versions.len() as u64).sum::<u64>();
        add(migration, page).await?;
    }
    Ok(MigrationChange::Audited { audit: audit.clone(), is_over: false })
}

async fn add(migration: &MigrationState<'_>, page: VecDeque<History>) -> Result<(), Error> {
    let Bucket { id: bucket, owner, rules, .. } = *migration.row();
    let has_locks = rules.lock.is_some();

    let mut by_shard: BTreeMap<GroupId, Vec<History>> = BTreeMap::new();
    for history in page {
        by_shard.entry(shard(migration, &history.key)).or_default().push(history);
    }

    let commits = by_shard.into_iter().map(|(shard, histories)| {
        let operation = Operation::AddHistories { bucket, owner, has_locks, histories };
        migration.proposer.commit_accepted("the index", shard, operation)
    });
    try_join_all(commits).await.map(drop)
}

/// Walks the listing and the rows side by side. Returns the keys whose histories differ, and whether both
/// have ended.
async fn merge(
    migration: &MigrationState<'_>,
    listing: &mut Pages<History>,
    audit: &mut Audit,
) -> Result<(Vec<ObjectKey>, bool), Error> {
    let mut rows = ImportedPages::new(migration.row().id, String::new(), audit.after.clone());
    let mut here: VecDeque<ImportedKey> = VecDeque::new();
    let mut suspects = Vec::new();

    let mut until: Option<Instant> = None;
    while suspects.len() < SUSPECTS_MAX && until.is_none_or(|until| Instant::now() < until) {
        let there = listing.unread().await?;
        if here.is_empty() {
            here.extend(rows.next(migration.proposer.catalog()).await?.unwrap_or_default());
        }
        until.get_or_insert_with(|| Instant::now() + STEP_MAX);

        let fronts = [there.front().map(|one| &one.key), here.front().map(|one| &one.key)];
        let Some(key) = fronts.into_iter().flatten().min().cloned() else {
            return Ok((suspects, true));
        };
        let listed =
            there.pop_front_if(|one| one.key == key).map(|one| one.versions).unwrap_or_default();
        let entries =
            here.pop_front_if(|one| one.key == key).map(|one| one.entries).unwrap_or_default();

        key.as_str().clone_into(&mut audit.after);
        audit.objects += listed.len() as u64;
        if !history::is_same(&listed, &history::of_entries(&entries)) {
            suspects.push(key);
        }
    }
    Ok((suspects, false))
}

/// The keys that were changed directly in the source bucket. Forwarded writes update their own rows, and do not count.
async fn confirm_all(
    migration: &MigrationState<'_>,
    suspects: Vec<ObjectKey>,
) -> Result<Vec<ObjectKey>, Error> {
    let mismatches = all(suspects.into_iter().map(|key| examine(migration, key))).await?;
    if mismatches.is_empty() {
        return Ok(Vec::new());
    }

    sleep(NOTED_AFTER).await;
    let written = Permits::read(migration).await?.keys();
    all(mismatches.into_iter().map(|first| confirm(migration, first, &written))).await
}

async fn examine(
    migration: &MigrationState<'_>,
    key: ObjectKey,
) -> Result<Option<Mismatch>, Error> {
    let seen = look(migration, &key).await?;
    Ok((!seen.is_unchanged()).then(|| Mismatch { key, digest: history::digest(&seen.known) }))
}

/// Checks a differing key a second time. `written` has the keys with a forwarded write in progress (a permit).
async fn confirm(
    migration: &MigrationState<'_>,
    first: Mismatch,
    written: &BTreeSet<ObjectKey>,
) -> Result<Option<ObjectKey>, Error> {
    let is_forwarded = written.contains(&first.key);
    if is_forwarded && migration.bucket.follow_write(&first.key).await.map_err(failed)? {
        return Ok(None);
    }

    let second = examine(migration, first.key).await?;
    Ok(second.filter(|second| second.digest == first.digest).map(|second| second.key))
}

async fn follow(migration: &MigrationState<'_>, key: ObjectKey) -> Result<Option<()>, Error> {
    Ok(migration.bucket.follow_versions(&key, None).await.map_err(failed)?.then_some(()))
}

/// After the cutover, only the shard knows which versions clients have removed. Returns the key of an out-of-band
/// write.
async fn report(
    migration: &MigrationState<'_>,
    key: ObjectKey,
) -> Result<Option<ObjectKey>, Error> {
    if !migration.bucket.observe(&key, Occasion::Doubt).await.map_err(failed)? {
        let subject = format!("{:?}", key.as_str());
        return Err(Error::Rejected { subject, rejection: Rejection::Superseded });
    }

    let catalog = migration.proposer.catalog();
    let from = key.to_string();
    let out_of_band_writes = queries::out_of_band_writes(
        catalog,
        FRESH,
        shard(migration, &key),
        migration.row().id,
        from,
        1,
    )
    .await?;
    Ok(out_of_band_writes
        .into_iter()
        .map(|out_of_band_write| out_of_band_write.key)
        .find(|out_of_band_write| *out_of_band_write == key))
}

async fn look(
    migration: &MigrationState<'_>,
    key: &ObjectKey,
) -> Result<VersionsObservation, Error> {
    migration.bucket.look_at_versions(key, None).await.map_err(failed)
}

fn shard(migration: &MigrationState<'_>, key: &ObjectKey) -> GroupId {
    shard_of(migration.row().id, key, migration.proposer.catalog().cluster().shards)
}
