//! Reads the current objects of an adopted bucket for its tiering plan, from a listing or from an S3 Inventory report.
//!
//! A bucket may have several inventory configurations, some of them for one prefix, and no manifest names its
//! filter. So plans keep to one configuration, and `tags` confirms each deletion with HEAD.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use reqwest::StatusCode;
use reqwest::header::{ETAG, HeaderMap, HeaderValue, IF_MATCH, RANGE};
use serde::Deserialize;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::logs::inventory;
use vaultaire_learner::logs::inventory_stats::InventoryStats;
use vaultaire_learner::logs::listings::{self, Listings};
use vaultaire_learner::stock::{Stock, StockSorter, StockedObject};
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_runtime::log_clock::LogClock;
use vaultaire_storage::provider::Support;
use vaultaire_storage::source_bucket::listing::{KeyRange, ListedOriginal, Listing, Scope};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{SourceClient, SourceRequest};

use super::ledger::AdoptionLedger;
use super::store::{Store, failure, in_log};

const MANIFEST: &str = "manifest.json";

/// The maximum number of manifests to read. Further ones belong to other buckets that share the folder.
const MANIFESTS_MAX: usize = 64;

/// The maximum age of a report. S3 creates reports daily or weekly, and takes up to two days to deliver them.
const AGE_DAYS_MAX: u64 = 9;

/// Reports of the same objects in different formats differ in size by less than this factor.
const UNUSABLE_DISCOUNT: u64 = 4;

/// How many times an interrupted download is resumed.
const RESUMES_MAX: usize = 5;

pub struct Inventory {
    pub stock: Stock,
    /// When the inventory was made, by the access log's clock.
    pub at_s: u64,
    /// The destination of its S3 Inventory configuration, as `bucket/prefix/`. Empty: the bucket was listed.
    pub folder: String,
}

/// Reads the current objects. `ledger` records how the previous inventory was read.
pub async fn take(store: &Store<'_>, ledger: &AdoptionLedger) -> Result<Inventory, Error> {
    match store.client.source_bucket().inventory.as_str() {
        "" => list(store, &ledger.census.cuts).await,
        place => read(store, place, &ledger.inventory_folder).await,
    }
}

/// Lists the bucket page by page, and counts the cost of each request.
pub fn pages<'a>(
    store: &'a Store<'_>,
    client: &'a SourceClient,
    range: KeyRange<'a>,
) -> BoxStream<'a, Result<Vec<ListedOriginal>, Error>> {
    let listing = Listing::new(client, Scope::CurrentObjects(range));
    Box::pin(stream::try_unfold(listing, move |mut listing| async move {
        let page =
            listing.next_page().await.map_err(|error| failure(client.source_bucket(), &error))?;
        Ok(page.inspect(|_| store.pay("", |prices| prices.list)).map(|page| (page, listing)))
    }))
}

/// Lists the bucket. `cuts` are sorted keys that divide it into ranges, which are listed concurrently.
async fn list(store: &Store<'_>, cuts: &[String]) -> Result<Inventory, Error> {
    // In any other order, the ranges would overlap and have gaps.
    let is_sorted = store.client.capabilities().sorted_listing == Support::Yes;
    let cuts = if is_sorted { cuts } else { &[] };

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
    let stock = blocking::run(|| sorter.finish()).await?;
    Ok(Inventory { stock, at_s: store.now_s(), folder: String::new() })
}

/// Builds the planner's record of an object. The handle is the write time, so a HEAD can detect a replaced version.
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

/// The fields of a manifest that are needed to fetch its files.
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
    #[serde(default)]
    size: u64,
}

/// The newest report of one inventory configuration.
struct Report {
    folder: String,
    key: String,
    manifest: Manifest,
    /// When the report was made, by the access log's clock.
    at_s: u64,
}

impl Report {
    /// Returns why the report cannot be used, if it cannot.
    fn defect(&self, now_s: u64) -> Option<String> {
        if self.at_s + AGE_DAYS_MAX * DAY_S < now_s {
            return Some(format!("is of {}", Date::of_day(self.at_s / DAY_S)));
        }

        let is_orc = self.manifest.file_format.eq_ignore_ascii_case("orc");
        is_orc.then(|| "is in ORC, and only CSV and Parquet are read".to_owned())
    }

    /// The largest report is most likely that of the whole bucket. Sizes also vary with the format,
    /// so another configuration replaces the present one only if it is more than twice as large.
    fn weight(&self, present_folder: &str) -> u64 {
        let size_bytes =
            self.manifest.files.iter().map(|file| file.size).fold(0, u64::saturating_add);
        size_bytes.saturating_mul(if self.folder == present_folder { 2 } else { 1 })
    }
}

async fn read(store: &Store<'_>, place: &str, present_folder: &str) -> Result<Inventory, Error> {
    let (client, prefix) = store.beside(place)?;
    let now_s = store.now_s();

    // An unusable report that is far larger than the others is chosen too, and then refused: the others
    // cover only a part of the bucket.
    let reports = newest_reports(store, &client, prefix, present_folder).await?.into_iter();
    let report = reports.max_by_key(|report| {
        let is_usable = report.defect(now_s).is_none();
        let weight = report.weight(present_folder);
        (if is_usable { weight } else { weight / UNUSABLE_DISCOUNT }, is_usable, report.at_s)
    });
    let report = report.ok_or_else(|| {
        Error::Unmet(format!(
            "s3://{}/{prefix} has no {MANIFEST} of bucket {}; S3 delivers the first one within two days",
            client.source_bucket().name,
            store.client.source_bucket().name
        ))
    })?;
    if let Some(why) = report.defect(now_s) {
        return Err(Error::Unmet(format!(
            "the newest inventory in s3://{} {why}; fix it at the source, specify another one with --inventory, or list the bucket with --inventory none",
            report.folder
        )));
    }

    let Report { folder: report_folder, key, manifest, at_s } = report;
    let folder = tempfile::tempdir()
        .map_err(|source| Error::file("create a folder in", &std::env::temp_dir(), source))?;
    for key in manifest.files.iter().map(|file| &file.key).chain([&key]) {
        let name = Path::new(key).file_name().unwrap_or_default();
        download(store, (&client, key), &folder.path().join(name)).await?;
    }
    let (clock, hot) = (store.clock(), store.class(""));
    let stock = blocking::run(move || {
        let mut rows = Rows {
            sorter: StockSorter::default(),
            clock,
            hot,
            now_s,
            stats: InventoryStats::default(),
            storage_error: None,
        };
        inventory::read(&folder.path().join(MANIFEST), None, &mut rows)?;
        rows.check_room()?;
        rows.sorter.finish()
    });
    Ok(Inventory { stock: stock.await?, at_s, folder: report_folder })
}

async fn newest_reports(
    store: &Store<'_>,
    client: &SourceClient,
    prefix: &str,
    present_folder: &str,
) -> Result<Vec<Report>, Error> {
    let (mut pages, mut found) =
        (pages(store, client, KeyRange { prefix, ..KeyRange::default() }), Vec::new());
    while let Some(page) = pages.next().await.transpose()? {
        let manifests =
            page.into_iter().filter(|file| file.key.rsplit('/').next() == Some(MANIFEST));
        found.extend(manifests.map(|file| (file.modified, file.key)));
        found.sort_unstable_by(|one, other| other.cmp(one));

        // Newer manifests of other configurations must not hide the one that the plans have used.
        let present = found.iter().position(|(_, key)| folder_of(client, key) == present_folder);
        if let Some(place) = present.filter(|place| *place >= MANIFESTS_MAX) {
            found.swap(MANIFESTS_MAX - 1, place);
        }
        found.truncate(MANIFESTS_MAX);
    }

    let mut reports: Vec<Report> = Vec::new();
    for (modified, key) in found {
        let folder = folder_of(client, &key);

        // An old report matters only if the plans have used its configuration.
        let is_old = store.listed_s(&modified) + AGE_DAYS_MAX * DAY_S < store.now_s();
        let is_obsolete = is_old && !reports.is_empty() && folder != present_folder;
        if is_obsolete || reports.iter().any(|report| report.folder == folder) {
            continue;
        }

        store.pay("", |prices| prices.get);
        let text = match client.read(&key, &[]).await {
            Ok(text) => text,
            // It may be another bucket's, with other permissions or another KMS key.
            Err(error) if is_refused(&error) && !reports.is_empty() && folder != present_folder => {
                tracing::warn!(key, %error, "an older inventory manifest cannot be read, and is skipped");
                continue;
            }
            Err(error) => {
                return Err(Error::Unmet(format!(
                    "cannot read {key:?}: {}; if it is not an inventory of this bucket, specify a longer prefix with --inventory",
                    failure(client.source_bucket(), &error)
                )));
            }
        };
        if let Ok(manifest) = serde_json::from_slice::<Manifest>(&text)
            && manifest.source_bucket == store.client.source_bucket().name
        {
            let created_ms = manifest.creation_timestamp.parse::<u64>().unwrap_or(0);
            let at_s = in_log(store.clock(), created_ms / 1000);
            reports.push(Report { folder, key, manifest, at_s });
        }
    }

    Ok(reports)
}

/// Returns the configuration's folder. S3 delivers manifests to CONFIGURATION/DATE/manifest.json.
fn folder_of(client: &SourceClient, manifest: &str) -> String {
    let configuration = manifest.rsplitn(3, '/').nth(2).map(|path| format!("{path}/"));
    format!("{}/{}", client.source_bucket().name, configuration.unwrap_or_default())
}

fn is_refused(error: &SourceError) -> bool {
    error.has_status(StatusCode::FORBIDDEN) || error.has_status(StatusCode::NOT_FOUND)
}

/// A file may have gigabytes, so an interrupted download resumes where it stopped.
async fn download(
    store: &Store<'_>,
    (client, key): (&SourceClient, &str),
    path: &Path,
) -> Result<(), Error> {
    let failed = |error| failure(client.source_bucket(), &error);
    let unwritten = |source| Error::file("write", path, source);

    let mut file = File::create(path).map_err(unwritten)?;
    let mut written_bytes = 0;
    let mut headers = HeaderMap::new();
    let mut resumes = 0;
    loop {
        store.pay("", |prices| prices.get);
        let request = SourceRequest { key, headers: headers.clone(), ..SourceRequest::default() };
        let (head, mut body) = client.send(request).await.map_err(failed)?.into_parts();

        // The store has ignored the range.
        if written_bytes > 0 && head.status != StatusCode::PARTIAL_CONTENT {
            file = File::create(path).map_err(unwritten)?;
            written_bytes = 0;
        }

        let error = loop {
            let chunk = match body.try_next().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return Ok(()),
                Err(error) => break error,
            };
            written_bytes += chunk.len();

            let written =
                tokio::task::spawn_blocking(move || file.write_all(&chunk).map(|()| file)).await;
            file = written
                .map_err(|error| Error::engine("an inventory", error))?
                .map_err(unwritten)?;
        };

        let range = HeaderValue::try_from(format!("bytes={written_bytes}-")).ok();
        let rest = range.zip(head.headers.get(ETAG).cloned()).filter(|_| resumes < RESUMES_MAX);
        let Some((range, etag)) = rest else { return Err(failed(error)) };
        headers = HeaderMap::from_iter([(RANGE, range), (IF_MATCH, etag)]);
        resumes += 1;
    }
}

struct Rows {
    sorter: StockSorter,
    clock: LogClock,
    hot: String,
    now_s: u64,
    stats: InventoryStats,
    storage_error: Option<LearnerError>,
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
        self.storage_error = self.storage_error.take().or(added.err());
    }

    /// No plan moves noncurrent versions.
    fn add_noncurrent(&mut self, _: listings::Listing<'_>) {}

    fn check_room(&mut self) -> Result<(), LearnerError> {
        self.storage_error.take().map_or(Ok(()), Err)
    }
}
