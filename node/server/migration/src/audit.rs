//! Audits of a migrating bucket: passes over all keys of its source bucket. The first pass indexes the objects as
//! catalog rows, and each later one compares the rows with a listing. Clients write meanwhile, so a key counts as a
//! difference only if a second check confirms it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::FutureExt;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::object_pages::ObjectPages;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::command::migration::{MigrationChange, Occasion};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::row::migration::{Audit, Fingerprint};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{ObjectKey, Operation, Rejection};
use vaultaire_router::migration::Observation;
use vaultaire_storage::backoff::Backoff;

use crate::audit_steps::{NOTED_AFTER, SUSPECTS_MAX, all, conclude};
use crate::cutover::{self, Permits};
use crate::listings::{Listed, Objects, OpenListings, Pages};
use crate::progress::Progress;
use crate::uploads::UploadWait;
use crate::{MigrationState, STEP_MAX, versions};

/// Listings cost money, so the pause doubles with each audit that finds a difference.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(6 * 60 * 60));

/// Continues the running audit for a limited time.
pub async fn advance(
    migration: &MigrationState<'_>,
    listings: &mut OpenListings,
    uploads: &mut UploadWait,
) -> Result<Progress, Error> {
    // Only a step that succeeds leaves its listing open.
    let mut former = std::mem::take(listings);

    let Some(audit) = &migration.migration.audit else { return Ok(Progress::Idle) };
    if audit.holds_writes {
        return cutover::finish(migration, audit, uploads).await;
    }
    if migration.mode == AdoptionMode::Indexing {
        Permits::read(migration).await?.expire(migration).await?;
    }

    // The first two attempts do not wait.
    let rest = BACKOFF.nth(audit.attempt).saturating_sub(BACKOFF.nth(1));
    if Duration::from_millis(migration.proposer.clock().now().since_ms(audit.began)) < rest {
        return Ok(Progress::Idle);
    }
    migration.check_ownership_marker().await?;
    if migration.mode == AdoptionMode::Indexing {
        migration.check_versioning().await?;
    }
    if migration.is_versioned() {
        let mut pages = match former.histories.resume(audit) {
            Some(pages) => pages,
            None => Pages::open(migration, audit.after.clone()).await?,
        };

        let mut reached = audit.clone();
        let change = versions::advance(migration, &mut pages, &mut reached).boxed().await?;
        if is_unfinished(&change) {
            listings.histories.keep(&reached, pages);
        }
        return record(migration, change, uploads).await;
    }

    let client = migration.bucket.client();
    let order = client.capabilities().sorted_listing;
    let mut objects = match former.objects.resume(audit) {
        Some(objects) => objects,
        None => Objects::open(migration, audit.after.clone()).await?,
    };

    let mut reached = audit.clone();
    let change = match audit.attempt {
        0 => index(migration, &mut objects, &mut reached).await,
        _ => compare(migration, &mut objects, &mut reached).await,
    };

    // Earlier steps relied on the listing's order, and may have skipped keys.
    if client.capabilities().sorted_listing != order {
        return migration.change(MigrationChange::BeginAudit).await.map(|()| Progress::Made);
    }

    let change = change?;
    if is_unfinished(&change) {
        listings.objects.keep(&reached, objects);
    }
    record(migration, change, uploads).await
}

fn is_unfinished(change: &MigrationChange) -> bool {
    matches!(change, MigrationChange::Audited { is_over: false, .. })
}

async fn record(
    migration: &MigrationState<'_>,
    change: MigrationChange,
    uploads: &mut UploadWait,
) -> Result<Progress, Error> {
    match change {
        MigrationChange::Fence { audit } => cutover::begin(migration, audit, uploads).await,
        change => migration.change(change).await.map(|()| Progress::Made),
    }
}

/// Leaves `audit` at the last key that it took from the listing, as `compare` does.
async fn index(
    migration: &MigrationState<'_>,
    objects: &mut Objects,
    audit: &mut Audit,
) -> Result<MigrationChange, Error> {
    let mut until = None;

    while until.is_none_or(|until| Instant::now() < until) {
        let page = std::mem::take(objects.unread(migration).await?);
        let Some((last, _)) = page.back() else {
            return Ok(MigrationChange::Audited { audit: audit.clone(), is_over: true });
        };
        until.get_or_insert_with(|| Instant::now() + STEP_MAX);

        last.as_str().clone_into(&mut audit.after);
        audit.objects += page.len() as u64;
        add(migration, page).await?;
    }
    Ok(MigrationChange::Audited { audit: audit.clone(), is_over: false })
}

async fn add(migration: &MigrationState<'_>, page: VecDeque<Listed>) -> Result<(), Error> {
    let (bucket, owner, shards) =
        (migration.row().id, migration.row().owner, migration.proposer.catalog().cluster().shards);
    let mut by_shard: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for listed in page {
        by_shard.entry(shard_of(bucket, &listed.0, shards)).or_default().push(listed);
    }
    let commits = by_shard.into_iter().map(|(shard, rows)| {
        migration.proposer.commit_accepted(
            "the index",
            shard,
            Operation::AddOriginals { bucket, owner, rows },
        )
    });
    try_join_all(commits).await.map(drop)
}

async fn compare(
    migration: &MigrationState<'_>,
    objects: &mut Objects,
    audit: &mut Audit,
) -> Result<MigrationChange, Error> {
    let former = audit.clone();
    let (suspects, is_over) = merge(migration, objects, audit).await?;
    let mut differences =
        all(suspects.into_iter().map(|(key, listed)| examine(migration, key, listed))).await?;
    if !differences.is_empty() {
        sleep(NOTED_AFTER).await;
        let written = Permits::read(migration).await?.keys();
        let looks = differences.into_iter().map(|first| confirm(migration, first, &written));
        differences = all(looks).await?;
    }
    if let Some(first) = differences.first() {
        let example = first.key.to_string();
        // If the controller crashed between correcting the rows and recording the difference, the audit would wrongly
        // appear clean. So the first difference is recorded first, and these keys are compared again.
        if former.example.is_empty() && migration.mode == AdoptionMode::Indexing {
            return Ok(MigrationChange::Audited {
                audit: Audit { example, ..former },
                is_over: false,
            });
        }
        (audit.example, audit.differences) =
            (example, audit.differences + differences.len() as u64);
    }
    let told = all(differences.iter().map(|seen| commit_observation(migration, seen))).await?;
    // A key that has meanwhile changed in the cluster may still hide an out-of-band write, so the step is repeated.
    if told.len() < differences.len() && migration.mode.is_owned() {
        return Ok(MigrationChange::Audited { audit: former, is_over: false });
    }
    Ok(conclude(migration, audit.clone(), is_over))
}

/// Walks the listing and the rows side by side. Returns the keys whose row does not plainly match the source object,
/// and whether both have ended.
async fn merge(
    migration: &MigrationState<'_>,
    objects: &mut Objects,
    audit: &mut Audit,
) -> Result<(Vec<(ObjectKey, Option<Fingerprint>)>, bool), Error> {
    let mut rows = ObjectPages::new(migration.row().id, String::new()).after(audit.after.clone());
    let mut here = VecDeque::new();
    let mut suspects = Vec::new();
    let mut until = None;

    while suspects.len() < SUSPECTS_MAX && until.is_none_or(|until| Instant::now() < until) {
        let there = objects.unread(migration).await?;
        if here.is_empty() {
            here = rows.next(migration.proposer.catalog()).await?.unwrap_or_default().into();
        }
        until.get_or_insert_with(|| Instant::now() + STEP_MAX);
        let fronts =
            there.front().map(|(key, _)| key).into_iter().chain(here.front().map(|row| &row.key));
        let Some(key) = fronts.min().cloned() else { return Ok((suspects, true)) };
        let listed = there.pop_front_if(|(other, _)| *other == key).map(|(_, listed)| listed);
        let original =
            here.pop_front_if(|row| row.key == key).and_then(|row| Fingerprint::of(&row.version));
        key.as_str().clone_into(&mut audit.after);
        audit.objects += u64::from(listed.is_some());
        if listed != original {
            suspects.push((key, listed));
        }
    }
    Ok((suspects, false))
}

/// Examines one key. `None`: the rows account for the state of the source bucket.
async fn examine(
    migration: &MigrationState<'_>,
    key: ObjectKey,
    listed: Option<Fingerprint>,
) -> Result<Option<Observation>, Error> {
    let seen = migration.bucket.beside(&key, listed).await.map_err(failed)?;
    if !seen.is_explained() {
        let seen = migration.bucket.look(&key).await.map_err(failed)?;
        if seen.is_explained() || index_unlisted(migration, &seen).await? {
            return Ok(None);
        }
        return Ok(Some(seen));
    }
    // A lifecycle rule of the source bucket has changed the object's storage class.
    if seen
        .head
        .as_ref()
        .and_then(Fingerprint::of)
        .is_some_and(|original| Some(original) != seen.found)
    {
        commit_observation(migration, &seen).await?;
    }
    Ok(None)
}

/// Indexes an object that earlier listings omitted, and returns whether this was one. MinIO, for example, lists `a/b`
/// only once `a` is deleted. If a client has also written the key, an operator decides.
async fn index_unlisted(migration: &MigrationState<'_>, seen: &Observation) -> Result<bool, Error> {
    let is_absent_here = migration.mode.is_owned() && seen.head.is_none();
    if !is_absent_here || !migration.bucket.is_unlisted(seen).await.map_err(failed)? {
        return Ok(false);
    }

    if !migration.bucket.index_unlisted(seen).await.map_err(failed)? {
        let subject = format!("{:?}", seen.key.as_str());
        return Err(Error::Rejected { subject, rejection: Rejection::Superseded });
    }
    Ok(true)
}

/// Checks a differing key a second time. While writes are forwarded to the source bucket, a row that has just changed
/// is still being updated, and does not count. `written` has the keys with a forwarded write in progress (a permit).
async fn confirm(
    migration: &MigrationState<'_>,
    first: Observation,
    written: &BTreeSet<ObjectKey>,
) -> Result<Option<Observation>, Error> {
    let is_forwarded = migration.mode == AdoptionMode::Indexing && written.contains(&first.key);
    if is_forwarded && migration.bucket.follow_write(&first.key).await.map_err(failed)? {
        return Ok(None);
    }

    let second = migration.bucket.look(&first.key).await.map_err(failed)?;
    Ok((!second.is_explained() && (migration.mode.is_owned() || second.head == first.head))
        .then_some(second))
}

async fn commit_observation(
    migration: &MigrationState<'_>,
    seen: &Observation,
) -> Result<Option<()>, Error> {
    Ok(migration
        .bucket
        .commit_observation(seen, Occasion::Doubt)
        .await
        .map_err(failed)?
        .then_some(()))
}
