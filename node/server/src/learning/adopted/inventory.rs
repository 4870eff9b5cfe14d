//! The current objects of an adopted bucket, from a listing or from its newest S3 Inventory. Only a whole one
//! counts, since what it lacks is taken for deleted.

use std::io::Write;
use std::path::Path;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use serde::Deserialize;
use vaultaire_cluster::error::Error;
use vaultaire_learner::digest::stock::{Stock, StockSorter, StockedObject};
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::logs::inventory;
use vaultaire_learner::logs::inventory_stats::InventoryStats;
use vaultaire_learner::logs::listings::{self, Listings};
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_storage::origin::listing::{KeyRange, ListedOriginal, Listing, Scope};
use vaultaire_storage::origin::{OriginClient, OriginRequest};

use super::store::{Store, failure, in_log};
use crate::accesses::blocking;
use crate::log_clock::LogClock;

const MANIFEST: &str = "manifest.json";

/// Others are of other buckets that share the folder.
const MANIFESTS_MAX: usize = 64;

/// S3 makes them daily or weekly, and takes up to two days.
const AGE_DAYS_MAX: u64 = 9;

pub struct Inventory {
    pub stock: Stock,
    /// When it was made, in the time of the log.
    pub at_s: u64,
}

/// `cuts` are keys in order. The ranges between them are listed at once.
pub async fn take(store: &Store<'_>, cuts: &[String]) -> Result<Inventory, Error> {
    match store.client.origin().inventory.as_str() {
        "" => list(store, cuts).await,
        place => read(store, place).await,
    }
}

/// The pages of a listing, each of which is paid for.
pub fn pages<'a>(
    store: &'a Store<'_>,
    client: &'a OriginClient,
    range: KeyRange<'a>,
) -> BoxStream<'a, Result<Vec<ListedOriginal>, Error>> {
    let listing = Listing::new(client, Scope::CurrentObjects(range));
    Box::pin(stream::try_unfold(listing, move |mut listing| async move {
        let page = listing.next_page().await.map_err(|error| failure(client.origin(), &error))?;
        Ok(page.inspect(|_| store.pay("", |prices| prices.list)).map(|page| (page, listing)))
    }))
}

async fn list(store: &Store<'_>, cuts: &[String]) -> Result<Inventory, Error> {
    let cut = |place: Option<usize>| cuts.get(place?).map(String::as_str);
    let ranges = (0..=cuts.len()).map(|place| KeyRange {
        prefix: "",
        after: cut(place.checked_sub(1)),
        last: cut(Some(place)),
    });
    let mut pages = stream::select_all(ranges.map(|range| pages(store, &store.client, range)));
    let mut sorter = StockSorter::default();
    while let Some(page) = pages.try_next().await? {
        let page = page.into_iter().map(
            |ListedOriginal { key, size_bytes, modified, storage_class, .. }| {
                let (written_s, tier) = (store.listed_s(&modified), store.class(&storage_class));
                stocked(key, size_bytes, written_s, tier)
            },
        );
        let page: Vec<_> = page.collect();
        sorter = blocking::change(sorter, |sorter| {
            page.into_iter().try_for_each(|object| sorter.add(object))
        })
        .await?;
    }
    Ok(Inventory { stock: blocking::run(|| sorter.finish()).await?, at_s: store.now_s() })
}

/// Its handle is its date, by which a HEAD tells whether it is still the version that was planned for.
pub fn stocked(key: String, size_bytes: u64, written_s: u64, class: String) -> StockedObject {
    StockedObject {
        key,
        size_bytes,
        written_s,
        tier: class,
        handle: [written_s, 0, 0, 0],
        ..StockedObject::default()
    }
}

/// The little of a manifest that is needed to fetch its files.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    source_bucket: String,
    creation_timestamp: String,
    file_format: String,
    files: Vec<ManifestFile>,
}

#[derive(Deserialize)]
struct ManifestFile {
    key: String,
}

async fn read(store: &Store<'_>, place: &str) -> Result<Inventory, Error> {
    let (client, prefix) = store.beside(place)?;
    let (key, manifest) = newest(store, &client, prefix).await?;
    let at_s =
        in_log(store.clock(), manifest.creation_timestamp.parse::<u64>().unwrap_or(0) / 1000);
    let unfit = |why: String| {
        Err(Error::Unmet(format!(
            "the newest inventory in s3://{place} {why}; fix it at the source, or list the bucket with --inventory none"
        )))
    };
    if at_s + AGE_DAYS_MAX * DAY_S < store.now_s() {
        return unfit(format!("is of {}", Date::of_day(at_s / DAY_S)));
    }
    if manifest.file_format.eq_ignore_ascii_case("orc") {
        return unfit("is in ORC, and only CSV and Parquet are read".to_owned());
    }
    let folder = tempfile::tempdir()
        .map_err(|source| Error::file("create a folder in", &std::env::temp_dir(), source))?;
    for key in manifest.files.iter().map(|file| &file.key).chain([&key]) {
        let name = Path::new(key).file_name().unwrap_or_default();
        download(store, (&client, key), &folder.path().join(name)).await?;
    }
    let (clock, hot, now_s) = (store.clock(), store.class(""), store.now_s());
    let stock = blocking::run(move || {
        let mut rows = Rows {
            sorter: StockSorter::default(),
            clock,
            hot,
            now_s,
            stats: InventoryStats::default(),
            unkept: None,
        };
        inventory::read(&folder.path().join(MANIFEST), None, &mut rows)?;
        rows.check_room()?;
        rows.sorter.finish()
    });
    Ok(Inventory { stock: stock.await?, at_s })
}

async fn newest(
    store: &Store<'_>,
    client: &OriginClient,
    prefix: &str,
) -> Result<(String, Manifest), Error> {
    let (mut pages, mut found) =
        (pages(store, client, KeyRange { prefix, ..KeyRange::default() }), Vec::new());
    while let Some(page) = pages.next().await.transpose()? {
        let manifests =
            page.into_iter().filter(|file| file.key.rsplit('/').next() == Some(MANIFEST));
        found.extend(manifests.map(|file| (file.modified, file.key)));
        found.sort_unstable_by(|one, other| other.cmp(one));
        found.truncate(MANIFESTS_MAX);
    }
    let bucket = &store.client.origin().name;
    for (_, key) in found {
        store.pay("", |prices| prices.get);
        let text =
            client.read(&key, &[]).await.map_err(|error| failure(client.origin(), &error))?;
        match serde_json::from_slice::<Manifest>(&text) {
            Ok(manifest) if manifest.source_bucket == *bucket => return Ok((key, manifest)),
            Ok(_) | Err(_) => {}
        }
    }
    Err(Error::Unmet(format!(
        "s3://{}/{prefix} has no {MANIFEST} of bucket {bucket}; S3 delivers the first one within two days",
        client.origin().name
    )))
}

async fn download(
    store: &Store<'_>,
    (client, key): (&OriginClient, &str),
    path: &Path,
) -> Result<(), Error> {
    let failed = |error| failure(client.origin(), &error);
    let unwritten = |source| Error::file("write", path, source);
    store.pay("", |prices| prices.get);
    let mut body = client
        .send(OriginRequest { key, ..OriginRequest::default() })
        .await
        .map_err(failed)?
        .into_body();
    let mut file = std::fs::File::create(path).map_err(unwritten)?;
    while let Some(chunk) = body.try_next().await.map_err(failed)? {
        let written =
            tokio::task::spawn_blocking(move || file.write_all(&chunk).map(|()| file)).await;
        file = written.map_err(|error| Error::engine("an inventory", error))?.map_err(unwritten)?;
    }
    Ok(())
}

struct Rows {
    sorter: StockSorter,
    clock: LogClock,
    hot: String,
    now_s: u64,
    stats: InventoryStats,
    unkept: Option<LearnerError>,
}

impl Listings for Rows {
    fn stats(&mut self) -> &mut InventoryStats {
        &mut self.stats
    }

    fn begin_table(&mut self, _: Option<u64>) {}

    fn add_current(&mut self, listing: listings::Listing<'_>) {
        let written_s = listing.written_s.map_or(self.now_s, |at_s| in_log(self.clock, at_s));
        let class = listing.class.unwrap_or(&self.hot).to_owned();
        let added =
            self.sorter.add(stocked(listing.key.to_owned(), listing.size_bytes, written_s, class));
        self.unkept = self.unkept.take().or(added.err());
    }

    /// No plan moves former versions.
    fn add_former(&mut self, _: listings::Listing<'_>) {}

    fn check_room(&mut self) -> Result<(), LearnerError> {
        self.unkept.take().map_or(Ok(()), Err)
    }
}
