//! `vaultaire dev --demo`: simulates a company that uses the bucket over S3 for sixty days, in two minutes, on one
//! node or a cluster. The objects and their moves are real. Only the clock of the access log, the tiering planner
//! and its savings ledger runs faster.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use tonic::Code;
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::savings::{Demonstration, Savings};
use vaultaire_proto::TimeMs;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, TIERS};
use vaultaire_storage::backends::cloud::plain::{BucketCredentials, PlainBucket};
use vaultaire_storage::config::secret::Secret;

use crate::client::{Client, Target, refused};
use crate::dev_directory::ARCHIVE;
use crate::output::dollars;
use crate::process::demo_clock::{REAL_DURATION, SIMULATED_DAYS};

/// How often progress is printed. More lines would scroll the credentials out of sight.
pub const REPORT_EVERY_DAYS: u64 = 10;

/// How long a cluster may take to form, per node. The demonstration begins after that.
const FORMING_TIME_PER_NODE: Duration = Duration::from_secs(3);

/// The AWS prices that the tiers of `dev` have.
pub const BOOK: &str = "builtin/aws-us-east-1";
const PRICES: [(&str, &str); 3] =
    [("hot", "STANDARD"), ("warm", "STANDARD_IA"), ("cold", "GLACIER_IR")];

/// How long readers wait for an object that is in the archive.
const RESTORE_WAIT_S: u32 = 30;

/// The loss budget of tiering, which is more than a few hundred megabytes of objects can lose.
const RISK_NANO_USD: u64 = 1_000_000_000;

/// Large objects, because fees are charged per object, and savings grow with the bytes.
const OBJECT_BYTES: usize = 6 << 20;

/// How a department uses its objects.
struct Workload {
    folder: &'static str,
    /// Objects on the first day.
    at_first: u64,
    /// Days from one new object to the next; `None` for no new ones.
    every: Option<u64>,
    /// Days on which an object is read, from its first one.
    read_days: u64,
    /// Days until an object is deleted; `None` to keep it.
    ends: Option<u64>,
}

const WORKLOADS: [Workload; 5] = [
    Workload { folder: "archive", at_first: 40, every: None, read_days: 0, ends: None },
    Workload { folder: "site", at_first: 4, every: None, read_days: u64::MAX, ends: None },
    Workload { folder: "photos", at_first: 1, every: Some(2), read_days: 3, ends: None },
    Workload { folder: "backups", at_first: 1, every: Some(2), read_days: 0, ends: None },
    Workload { folder: "exports", at_first: 1, every: Some(1), read_days: 2, ends: Some(8) },
];

/// In a bucket of its own, which does not use the tier with the most expensive reads.
const CONTRACTS: Workload =
    Workload { folder: "contracts", at_first: 16, every: None, read_days: 0, ends: None };
const TIERS_OF_CONTRACTS: [&str; 2] = ["hot", "warm"];

/// When the demonstration begins, for this many nodes that are started now.
pub fn start_time(nodes: u16) -> TimeMs {
    let forming = match nodes {
        0 | 1 => Duration::ZERO,
        _ => FORMING_TIME_PER_NODE * u32::from(nodes),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimeMs(u64::try_from((now + forming).as_millis()).unwrap_or(u64::MAX))
}

/// An existing node must not get sixty days of the future in its access log.
pub fn existing_node_error(path: &Path) -> Error {
    Error::Usage(format!(
        "{} has a node already, and the demo would add 60 simulated days to its access log; \
         choose another directory with --data-dir",
        path.display()
    ))
}

/// The simulated client.
#[derive(Debug)]
pub struct Demo {
    pub since: TimeMs,
    /// One for each node: when one is down, the next is asked.
    pub s3_urls: Vec<String>,
    pub region: String,
    pub bucket: String,
    pub credentials: Credentials,
    /// The data directory of the node whose admin port is used.
    pub data_dir: PathBuf,
    /// Where that node serves its pages.
    pub http_url: String,
    /// Whether objects may go to the archive.
    pub archives: bool,
}

impl Demo {
    /// Simulates the sixty days. A failure ends the demonstration, but not the node.
    pub async fn run(self) {
        tracing::info!(
            "{}: time and amounts are simulated; a day takes {} s, and sizes and amounts are \
             scaled up {} times; watch {}/savings",
            Demonstration { day: 1, days: SIMULATED_DAYS },
            REAL_DURATION.as_secs() / SIMULATED_DAYS,
            Demonstration::SCALE,
            self.http_url
        );
        match self.run_days().await {
            Ok(()) => tracing::info!(
                "the demonstration is over; see the results with `vaultaire costs savings` or in the console"
            ),
            Err(error) => tracing::error!(%error, "the demo failed"),
        }
    }

    /// Since the demonstration began; zero before.
    fn elapsed(&self) -> Duration {
        let began = UNIX_EPOCH + Duration::from_millis(self.since.0);
        SystemTime::now().duration_since(began).unwrap_or_default()
    }

    async fn run_days(&self) -> Result<(), Error> {
        let client = Target::local(&self.data_dir).connect().await?;
        self.set_prices(&client).await?;
        let other = format!("{}-contracts", self.bucket);
        self.create(&other).await?;
        let (bucket, contracts) = (self.open(&self.bucket)?, self.open(&other)?);
        let day = REAL_DURATION / u32::try_from(SIMULATED_DAYS).unwrap_or(u32::MAX);
        for today in 0..SIMULATED_DAYS {
            for workload in &WORKLOADS {
                workload.run_day(today, &bucket).await?;
            }
            CONTRACTS.run_day(today, &contracts).await?;
            if today == 0 {
                if self.archives {
                    self.allow_archive().await?;
                }
                enable_tiering(&client, &self.bucket, &self.tiers()).await?;
                enable_tiering(&client, &other, &TIERS_OF_CONTRACTS).await?;
            }
            let ends = day * u32::try_from(today + 1).unwrap_or(u32::MAX);
            // A late day shortens the pause after it, so that days match those of the log.
            tokio::time::sleep(ends.saturating_sub(self.elapsed())).await;
            if (today + 1).is_multiple_of(REPORT_EVERY_DAYS) {
                report(&client, today + 1).await;
            }
        }
        Ok(())
    }

    /// The tiers of the bucket. An archive is used only where it is named.
    fn tiers(&self) -> Vec<&'static str> {
        let instant = PRICES.map(|(tier, _)| tier);
        instant.into_iter().chain(self.archives.then_some(ARCHIVE.0)).collect()
    }

    /// Lets objects of the bucket go to the archive. Readers wait for them there.
    async fn allow_archive(&self) -> Result<(), Error> {
        let client = Target::local(&self.data_dir).connect().await?;
        let rules = admin::ArchiveRules {
            restores: true,
            days: 1,
            speed: "standard".to_owned(),
            wait_s: RESTORE_WAIT_S,
        };
        let bucket = format!("{BUCKETS}{}", self.bucket);
        let request = admin::SetArchiveRulesRequest { bucket, rules: Some(rules) };
        client.call(request).await?;
        Ok(())
    }

    /// Creates a bucket for the owner of the first one, unless it exists.
    async fn create(&self, name: &str) -> Result<(), Error> {
        let client = Target::local(&self.data_dir).connect().await?;
        let request = admin::GetBucketRequest { name: format!("{BUCKETS}{}", self.bucket) };
        let found = client.call(request).await?;
        let request = admin::CreateBucketRequest {
            name: format!("{BUCKETS}{name}"),
            owner: found.bucket.unwrap_or_default().owner,
            ..admin::CreateBucketRequest::default()
        };
        match client.try_call(&request).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(refused(status)),
            _ => Ok(()),
        }
    }

    fn open(&self, bucket: &str) -> Result<FailoverBucket, Error> {
        let through = |url: &String| {
            PlainBucket::new(&BucketCredentials {
                endpoint: url.clone(),
                region: self.region.clone(),
                bucket: bucket.to_owned(),
                access_key: self.credentials.access_key.clone(),
                secret_key: Secret::new(self.credentials.secret_key.expose()),
            })
        };
        let buckets: Result<Vec<PlainBucket>, _> = self.s3_urls.iter().map(through).collect();
        Ok(FailoverBucket { buckets: buckets.map_err(failed)?, answers: AtomicUsize::new(0) })
    }

    async fn set_prices(&self, client: &Client) -> Result<(), Error> {
        let request = admin::SetPriceBookRequest { text: BOOK.to_owned() };
        client.call(request).await?;
        for (tier, price) in PRICES.into_iter().chain(self.archives.then_some(ARCHIVE)) {
            let name = format!("{TIERS}{tier}");
            let request = admin::SetTierPriceRequest { name, price: price.to_owned() };
            client.call(request).await?;
        }
        Ok(())
    }
}

/// Prints the savings so far. The demonstration continues if they are not available.
async fn report(client: &Client, day: u64) {
    let demonstration = Demonstration { day, days: SIMULATED_DAYS };
    let found = client.call(admin::GetSavingsRequest {}).await.ok();
    let savings = found.and_then(|found| serde_json::from_str(&found.savings_json).ok());
    let savings: Savings = savings.unwrap_or_default();
    match savings.enlarged(Demonstration::SCALE).saved() {
        0 => tracing::info!("{demonstration}: no savings yet"),
        saved @ 1.. => {
            tracing::info!("{demonstration}: a simulated {} saved so far", dollars(saved))
        }
        lost => tracing::info!(
            "{demonstration}: moves have cost a simulated {} more than they saved so far",
            dollars(-lost)
        ),
    }
}

/// A bucket, through any node that answers.
struct FailoverBucket {
    buckets: Vec<PlainBucket>,
    /// The index of the node that answered last.
    answers: AtomicUsize,
}

#[derive(Clone, Copy)]
enum Request {
    Put,
    Read,
    Delete,
}

impl FailoverBucket {
    async fn send(&self, request: Request, key: &str) -> Result<(), Error> {
        let first = self.answers.load(Ordering::Relaxed);
        let mut outcome = Ok(());
        for place in (first..first + self.buckets.len()).map(|place| place % self.buckets.len()) {
            let Some(bucket) = self.buckets.get(place) else { continue };
            outcome = match request {
                Request::Put => bucket.put(key, content(key)).await,
                Request::Read => bucket.read(key).await,
                Request::Delete => bucket.delete(key).await,
            };
            if outcome.is_ok() {
                self.answers.store(place, Ordering::Relaxed);
                break;
            }
        }
        outcome.map_err(failed)
    }
}

/// Lets the objects of a bucket move between these tiers, or between all if there are none.
async fn enable_tiering(client: &Client, bucket: &str, tiers: &[&str]) -> Result<(), Error> {
    let request = admin::SetTieringRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        tiers: tiers.iter().map(|tier| format!("{TIERS}{tier}")).collect(),
        live: true,
        risk_nano_usd: Some(RISK_NANO_USD),
        ..admin::SetTieringRequest::default()
    };
    client.call(request).await?;
    Ok(())
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Problem(error.to_string())
}

impl Workload {
    async fn run_day(&self, today: u64, bucket: &FailoverBucket) -> Result<(), Error> {
        let later = self.every.map_or(0, |days| today / days);
        for number in 0..self.at_first + later {
            let born = (number + 1).saturating_sub(self.at_first) * self.every.unwrap_or(0);
            let (age, key) = (today - born, format!("{}/{number:03}", self.folder));
            if self.ends.is_some_and(|ends| age > ends) {
                continue;
            }
            if age == 0 {
                bucket.send(Request::Put, &key).await?;
            }
            if age < self.read_days {
                bucket.send(Request::Read, &key).await?;
            }
            if self.ends == Some(age) {
                bucket.send(Request::Delete, &key).await?;
            }
        }
        Ok(())
    }
}

/// The content of an object: its key, repeated.
fn content(key: &str) -> Bytes {
    let line = format!("{key}\n");
    Bytes::from(line.repeat(OBJECT_BYTES.div_ceil(line.len()))).slice(..OBJECT_BYTES)
}
