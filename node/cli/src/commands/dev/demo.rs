//! `vaultaire dev --demo`: simulates a company that uses the bucket over S3 for sixty days, in two minutes, on one
//! node or a cluster. The objects and their moves are real. Only the clock of the access log, the tiering planner
//! and its savings ledger skips ahead.

mod workload;
mod day_end;

use std::path::{Path, PathBuf};
use std::time::Duration;

use tonic::Code;
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::history::GRACE_S;
use vaultaire_learner::live::savings::Demonstration;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, TIERS};

use self::day_end::{DayEnd, ledger};
use self::workload::{CONTRACTS, FailoverBucket, WORKLOADS};
use super::calendar::{Calendar, DAY_MIN, SIMULATED_DAYS};
use crate::client::{Client, Target, refused};
use crate::dev_directory::ARCHIVE;
use crate::output::dollars;

/// Each day begins when the cluster's nightly plan is due.
const TIME_OF_DAY: Duration = Duration::from_secs(GRACE_S);

/// How often progress is printed. More lines would scroll the credentials out of sight.
pub const REPORT_EVERY_DAYS: u64 = 10;

/// The AWS prices that the tiers of `dev` have.
pub const BOOK: &str = "builtin/aws-us-east-1";
const PRICES: [(&str, &str); 3] =
    [("hot", "STANDARD"), ("warm", "STANDARD_IA"), ("cold", "GLACIER_IR")];

/// How long readers wait for an object that is in the archive.
const RESTORE_WAIT_S: u32 = 30;

/// The loss budget of tiering, which is more than a few hundred megabytes of objects can lose.
const RISK_NANO_USD: u64 = 1_000_000_000;

const TIERS_OF_CONTRACTS: [&str; 2] = ["hot", "warm"];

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
    pub calendar: Calendar,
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
    pub async fn run(mut self) {
        tracing::info!(
            "{}: time and amounts are simulated; a day takes {} s or more, and sizes and amounts are \
             scaled up {} times; watch {}/savings",
            Demonstration { day: 1, days: SIMULATED_DAYS },
            DAY_MIN.as_secs(),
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

    async fn run_days(&mut self) -> Result<(), Error> {
        let client = Target::local(&self.data_dir).connect().await?;
        self.set_prices(&client).await?;

        let other = format!("{}-contracts", self.bucket);
        self.create(&other).await?;
        let bucket = self.open(&self.bucket)?;
        let contracts = self.open(&other)?;
        let mut day_end = DayEnd::new(&client);

        for today in 0..SIMULATED_DAYS {
            let began_s = self.calendar.next_day(TIME_OF_DAY).await?;

            // The first plan needs a day in the access log.
            if today == 1 {
                if self.archives {
                    self.allow_archive().await?;
                }
                enable_tiering(&client, &self.bucket, &self.tiers()).await?;
                enable_tiering(&client, &other, &TIERS_OF_CONTRACTS).await?;
            }

            // The plan must not race with the day's requests, or it would see some of them.
            if today > 0 {
                day_end.wait_for_tiering(began_s).await;
            }

            let mut requests = CONTRACTS.run_day(today, &contracts).await?;
            for workload in &WORKLOADS {
                requests += workload.run_day(today, &bucket).await?;
            }

            day_end.wait_for_log(began_s, requests).await;
            if today > 0 && today.is_multiple_of(REPORT_EVERY_DAYS) {
                report(&client, today).await;
            }
        }

        // The ledger includes a day from the following night on.
        let ended_s = self.calendar.next_day(TIME_OF_DAY).await?;
        day_end.wait_for_tiering(ended_s).await;
        report(&client, SIMULATED_DAYS).await;

        self.calendar.end()
    }

    fn open(&self, bucket: &str) -> Result<FailoverBucket, Error> {
        FailoverBucket::new(&self.s3_urls, &self.region, bucket, &self.credentials)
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
    let savings = ledger(client).await.unwrap_or_default();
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
