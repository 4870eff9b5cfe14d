//! Gathers the input of a plan: the access log, the recorded moves between tiers, and the current
//! objects. Log files are cached in a folder, so that each day only new ones are fetched. The
//! folder can be deleted at any time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_learner::bill::pricing::TierStep;
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::live::terms::Terms;
use vaultaire_learner::logs::read_options::ReadLimits;
use vaultaire_learner::logs::{Log, files};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::{Bucket, Tiering};
use vaultaire_proto::{BucketId, Consistency};

use super::moves::RecordedMoves;
use super::stock::{self, StoredObjects};
use crate::accesses::clock::LogClock;
use crate::accesses::objects::{InternalBucket, ListedObject, is_lost};
use crate::accesses::{MOVES, PREFIX, upkeep};
use crate::learning::book;

const FRESH: Consistency = Consistency::Linearizable;

const FETCHES_IN_FLIGHT: usize = 8;

/// How often the log is listed again, if another node tidies it up while it is read.
const LISTINGS_MAX: usize = 10;

/// The parts of the cache.
const PARTS_FOLDER: &str = "accesses";
const MOVES_FOLDER: &str = "moves";

#[derive(Debug)]
pub struct PlanInputs {
    pub log: Log,
    pub book: Book,
    /// For each object of the log, the tiers that it was moved to, and when.
    pub placed: BTreeMap<u32, Vec<TierStep>>,
    /// Objects of the log that do not exist any more.
    pub gone: BTreeSet<u32>,
    /// Objects of the log on their way to a tier, or in one without a price (`None`).
    pub sent: BTreeMap<u32, Option<usize>>,
    pub stock: StoredObjects,
    /// The buckets that use tiers.
    pub buckets: BTreeMap<BucketId, (Bucket, Tiering)>,
}

/// Reads the prices of the cluster's tiers.
pub async fn cluster_book(objects: &InternalBucket) -> Result<Book, Error> {
    let (text, tiers) = queries::tiers(objects.proposer.catalog(), FRESH).await?;
    book::of_cluster(&text, &tiers, &hot_tier(objects))
}

/// The tier that takes new objects. Empty: none does.
pub fn hot_tier(objects: &InternalBucket) -> String {
    objects.targets.hot_tier().unwrap_or_default()
}

/// Reads how many copies the objects of a bucket have in each tier, how fast they are restored, and which
/// tiers are no disks.
pub async fn terms(objects: &InternalBucket, bucket: &Bucket) -> Result<Terms, Error> {
    let catalog = objects.proposer.catalog();
    let backends = queries::backends(catalog, FRESH).await?;
    let archive = queries::bucket_extras(catalog, FRESH, bucket.id).await?.archive;
    let stores = backends.iter().filter(|row| row.node.is_none() && !row.state.is_gone());
    Ok(Terms {
        copies: book::copies(&backends, bucket.copies.unwrap_or_default()),
        speed: Some(archive.unwrap_or_default().speed.name().to_owned()),
        stores: stores.map(|row| row.name.clone()).collect(),
    })
}

/// Reads the prices of the cluster's tiers for the objects of one bucket, with all their copies.
pub async fn bucket_book(objects: &InternalBucket, bucket: &Bucket) -> Result<Book, Error> {
    let book = cluster_book(objects).await?;
    Ok(terms(objects, bucket).await?.applied_to(&book))
}

/// Returns the buckets whose tiering allows at least one tier.
pub async fn tiered_buckets(
    objects: &InternalBucket,
) -> Result<BTreeMap<BucketId, (Bucket, Tiering)>, Error> {
    let catalog = objects.proposer.catalog();
    let mut buckets = BTreeMap::new();
    for (id, tiering) in queries::tierings(catalog, FRESH).await? {
        if tiering.tiers.is_empty() {
            continue;
        }
        let row = queries::bucket_by_id(catalog, FRESH, id).await?;
        let there = row.filter(|row| row.phase != vaultaire_proto::row::BucketPhase::Deleted);
        buckets.extend(there.map(|row| (id, (row, tiering))));
    }
    Ok(buckets)
}

/// Updates the cache in `folder` and reads the log up to `until_s`. If the cache is damaged, all of
/// it is fetched again.
pub async fn gather(
    objects: &InternalBucket,
    folder: &Path,
    clock: LogClock,
    until_s: u64,
) -> Result<PlanInputs, Error> {
    match read_inputs(objects, folder, clock, until_s).await {
        Err(error @ (Error::Simulation(_) | Error::File { .. })) => {
            tracing::warn!(%error, "the copy of the access log cannot be read; it is fetched again");
            for name in [PARTS_FOLDER, MOVES_FOLDER] {
                // If it cannot be removed, the next attempt says what is wrong with it.
                let _ = fs::remove_dir_all(folder.join(name));
            }
            read_inputs(objects, folder, clock, until_s).await
        }
        inputs => inputs,
    }
}

async fn read_inputs(
    objects: &InternalBucket,
    folder: &Path,
    clock: LogClock,
    until_s: u64,
) -> Result<PlanInputs, Error> {
    let book = cluster_book(objects).await?;
    let buckets = tiered_buckets(objects).await?;
    if buckets.is_empty() {
        return Err(Error::Unmet(
            "no bucket uses tiers: `vaultaire bucket tiering BUCKET` watches one and moves nothing"
                .to_owned(),
        ));
    }
    let (parts, moves) = (folder.join(PARTS_FOLDER), folder.join(MOVES_FOLDER));
    fetch(objects, PREFIX, &parts).await?;
    fetch(objects, MOVES, &moves).await?;
    let names = buckets.iter().map(|(id, (row, _))| (*id, row.name.to_string())).collect();
    let proposer = &objects.proposer;
    let stock = stock::take(proposer.catalog(), proposer.shards(), &names).await?;
    let tiers = objects.targets.tiers();
    let inventory = folder.join("inventory.csv");
    let read = tokio::task::spawn_blocking(move || -> Result<PlanInputs, Error> {
        let written = File::create(&inventory).map(BufWriter::new).and_then(|mut out| {
            stock::inventory(&stock, &names, clock, &mut out)?;
            out.flush()
        });
        written.map_err(|source| Error::file("write", &inventory, source))?;
        let bounds = ReadLimits { until_s, buckets_max: usize::MAX, ..ReadLimits::default() };
        let mut log = match files::read_within(bounds, &parts, Some(&inventory), |_| {}) {
            Err(LearnerError::Empty { .. } | LearnerError::NoFile { .. }) => return Err(Error::Unmet(
                "the access log tells of nothing yet: a plan can be made a few minutes after objects were written or read, when nodes have \
                 stored what they noted"
                    .to_owned(),
            )),
            log => log.map_err(Error::simulation)?,
        };
        let known = by_name(&stock, &names);
        let mut recorded = read_moves(&moves)?;
        recorded.complete((&stock, &names), &book.hot_tier().name, clock);
        recorded.add_to(&mut log);
        let placed = tier_steps(&log, &book, &recorded);
        let (mut gone, mut sent) = (BTreeSet::new(), BTreeMap::new());
        for number in (0_u32..).take(log.names.objects.len()) {
            match known.get(&(log.names.bucket(number), log.names.key(number))) {
                Some(object) => {
                    sent.extend(open_transfer(object, &book, &tiers).map(|tier| (number, tier)))
                }
                None => _ = gone.insert(number),
            }
        }
        let unpriced = sent.values().filter(|tier| tier.is_none()).count();
        if unpriced > 0 {
            tracing::warn!(
                objects = unpriced,
                "objects in tiers without a price are left where they are; `vaultaire tier price` sets one"
            );
        }
        drop(known);
        Ok(PlanInputs { log, book, placed, gone, sent, stock, buckets })
    });
    read.await.map_err(|error| Error::Engine { what: "the learner", why: error.to_string() })?
}

/// The tier that an object is on its way to. The inner `None` is one of the cluster's `tiers` that
/// has no price; the object may be there already.
fn open_transfer(
    object: &stock::StoredObject,
    book: &Book,
    tiers: &[String],
) -> Option<Option<usize>> {
    let (tier, ..) = object.sent.as_ref()?;
    match book.tier(tier) {
        None => tiers.contains(tier).then_some(None),
        priced => (object.tier.as_ref() != Some(tier)).then_some(priced),
    }
}

/// Makes a folder match the objects with this prefix, also while another node merges them.
async fn fetch(objects: &InternalBucket, prefix: &str, folder: &Path) -> Result<(), Error> {
    for _ in 0..LISTINGS_MAX {
        if fetch_listed(objects, prefix, folder).await? {
            return Ok(());
        }
    }
    Err(Error::Unmet("the access log was tidied up while it was read: plan again".to_owned()))
}

/// Returns false if objects were deleted after they had been listed. Files get their names when
/// complete.
async fn fetch_listed(
    objects: &InternalBucket,
    prefix: &str,
    folder: &Path,
) -> Result<bool, Error> {
    let failed = |path: &Path, source| Error::file("write", path, source);
    fs::create_dir_all(folder).map_err(|source| failed(folder, source))?;
    let Some(bucket) = objects.bucket().await? else { return Ok(true) };
    let listed = upkeep::current(objects.all(&bucket, prefix).await?);
    let wanted = listed.into_iter().map(|one| (file_name(one.key.as_str(), prefix), one));
    let wanted: BTreeMap<String, ListedObject> = wanted.collect();
    let listed = fs::read_dir(folder).map_err(|source| failed(folder, source))?;
    let mut there = BTreeSet::new();
    for entry in listed.flatten() {
        let Ok(name) = entry.file_name().into_string() else { continue };
        // A file of another size is damaged or outdated.
        let size_bytes = entry.metadata().map_or(0, |file| file.len());
        match wanted.get(&name) {
            Some(one) if one.size_bytes == size_bytes => _ = there.insert(name),
            _ => fs::remove_file(entry.path()).map_err(|source| failed(&entry.path(), source))?,
        }
    }
    let missing = wanted.into_iter().filter(|(name, _)| !there.contains(name));
    let fetches = missing.map(|(name, listed)| {
        let (bucket, path) = (&bucket, folder.join(&name));
        async move {
            let bytes = match objects.get(bucket, &listed.key).await {
                // Skip a part that is lost for good: waiting for it would end all planning.
                Err(error) if is_lost(&error) => {
                    tracing::warn!(name, %error, "a part of the access log is lost");
                    return Ok(true);
                }
                bytes => bytes?,
            };
            let Some(bytes) = bytes else { return Ok(false) };
            let unfinished = folder.join(format!(".{name}"));
            fs::write(&unfinished, &bytes).map_err(|source| failed(&unfinished, source))?;
            fs::rename(&unfinished, &path).map_err(|source| failed(&path, source))?;
            Ok(true)
        }
    });
    let fetches: Vec<_> = fetches.collect();
    let fetched = stream::iter(fetches).buffer_unordered(FETCHES_IN_FLIGHT);
    let fetched: Result<Vec<bool>, Error> = fetched.try_collect().await;
    Ok(fetched?.into_iter().all(|is_there| is_there))
}

fn file_name(key: &str, prefix: &str) -> String {
    key.strip_prefix(prefix).unwrap_or(key).replace('/', "-")
}

fn read_moves(folder: &Path) -> Result<RecordedMoves, Error> {
    let mut recorded = RecordedMoves::default();
    let failed = |path: &Path, source| Error::file("read", path, source);
    let listed = fs::read_dir(folder).map_err(|source| failed(folder, source))?;
    let mut paths: Vec<PathBuf> = listed.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        let text = fs::read_to_string(&path).map_err(|source| failed(&path, source))?;
        recorded.add_lines(&text);
    }
    Ok(recorded)
}

/// Current objects by the names of bucket and key, as the log has them.
type ObjectsByName<'a> = HashMap<(&'a str, &'a str), &'a stock::StoredObject>;

fn by_name<'a>(
    stock: &'a StoredObjects,
    buckets: &'a BTreeMap<BucketId, String>,
) -> ObjectsByName<'a> {
    let named = stock.iter().filter_map(|((bucket, key), object)| {
        Some(((buckets.get(bucket)?.as_str(), key.as_str()), object))
    });
    named.collect()
}

/// Returns the moves of each object of the log to tiers that have a price.
fn tier_steps(log: &Log, book: &Book, recorded: &RecordedMoves) -> BTreeMap<u32, Vec<TierStep>> {
    let priced =
        |(at_s, tier): &(u64, String)| Some(TierStep { at_s: *at_s, tier: book.tier(tier)? });
    let placed = (0_u32..).take(log.names.objects.len()).map(|number| {
        let steps = recorded.of(log.names.bucket(number), log.names.key(number));
        (number, steps.iter().filter_map(priced).collect::<Vec<_>>())
    });
    placed.filter(|(_, steps)| !steps.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;
    use vaultaire_proto::{GroupId, VersionId};

    use super::*;

    #[test]
    fn an_object_on_its_way_is_told_from_one_that_has_arrived() {
        let book = books::builtin();
        let tiers = ["STANDARD", "GLACIER_IR", "unpriced"].map(str::to_owned);
        let open = |sent: &str, tier: Option<&str>| {
            let object = stock::StoredObject {
                shard: GroupId(1),
                version: VersionId { generation: 1, index: 1, sub: 0 },
                size_bytes: 1,
                written_s: 1,
                sent: Some((sent.to_owned(), 1, 1)),
                tier: tier.map(str::to_owned),
                restore: None,
            };
            open_transfer(&object, &book, &tiers)
        };
        assert_eq!(open("GLACIER_IR", Some("STANDARD")), Some(book.tier("GLACIER_IR")));
        assert_eq!(open("GLACIER_IR", Some("GLACIER_IR")), None);
        assert_eq!(open("unpriced", Some("unpriced")), Some(None));
        assert_eq!(open("removed", Some("STANDARD")), None, "its tier is gone, so it stays");
    }
}
