//! The connections of a `vaultaire migrate` run to a node and to the source server, which survive a restart of
//! either, and the progress that the run shows on stderr.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, MigrationStage};

use super::source::{BucketAtSource, SourceServer};
use crate::client::{Client, Target};
use crate::output::print_note;

/// Attempts that may fail while the node and the source both answer.
const FAILURES_MAX: u32 = 4;
const OUTAGES_MAX: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A bucket gets at most one line in this time, unless its activity changes.
const SHOWN_EVERY: Duration = Duration::from_secs(5);

pub struct Session {
    pub source: SourceServer,
    pub timeout: Duration,
    target: Target,
    client: RefCell<Client>,
    /// Shared by all buckets, so that they do not wait for the same outage one after another.
    down_since: Cell<Option<Instant>>,
    /// When any bucket last moved an object. Their moves wait in the same queues.
    pub last_move: Cell<Instant>,
    shown: RefCell<BTreeMap<String, (&'static str, Instant)>>,
}

impl Session {
    /// Fails at once if no node is running.
    pub async fn open(
        target: Target,
        source: SourceServer,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let client = target.connect().await?;
        Ok(Self {
            source,
            timeout,
            target,
            client: RefCell::new(client),
            down_since: Cell::new(None),
            last_move: Cell::new(Instant::now()),
            shown: RefCell::default(),
        })
    }

    /// Runs something that is safe to repeat. After a failure, it waits for whichever side is down.
    pub async fn retry<T>(
        &self,
        attempt: impl AsyncFn(Client) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut failures = 0;
        let mut outages = 0;

        loop {
            let client = self.client.borrow().clone();
            let error = match attempt(client).await {
                Ok(value) => return Ok(value),
                Err(error @ Error::Usage(_)) => return Err(error),
                Err(error) => error,
            };

            if self.wait_for_outage().await? {
                outages += 1;
            } else {
                failures += 1;
            }
            if failures >= FAILURES_MAX || outages >= OUTAGES_MAX {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether the node or the source was down.
    async fn wait_for_outage(&self) -> Result<bool, Error> {
        let mut was_down = false;

        while let Some(side) = self.side_that_is_down().await {
            was_down = true;
            let since = self.down_since.get().unwrap_or_else(|| {
                print_note(&format!("waiting for {side}"));
                Instant::now()
            });
            self.down_since.set(Some(since));

            if since.elapsed() >= self.timeout {
                return Err(Error::Unmet(format!(
                    "{side} has not answered for {}; repeat the command when it is running",
                    humantime::format_duration(self.timeout)
                )));
            }
            sleep(RETRY_PAUSE).await;
        }

        self.down_since.set(None);
        Ok(was_down)
    }

    async fn side_that_is_down(&self) -> Option<&'static str> {
        // A node that has restarted may listen on another port.
        let Ok(client) = self.target.connect().await else { return Some("the node") };
        if client.call(admin::GetKeyRingRequest {}).await.is_err() {
            return Some("the cluster");
        }
        self.client.replace(client);

        let is_up = self.source.is_up().await;
        (!is_up).then_some("the source")
    }

    pub async fn state(
        &self,
        bucket: &BucketAtSource,
    ) -> Result<admin::GetMigrationResponse, Error> {
        self.retry(async |client: Client| state(&client, bucket).await).await
    }

    pub fn show(&self, bucket: &str, activity: &'static str, detail: &str) {
        let mut shown = self.shown.borrow_mut();
        let is_recent =
            |(former, at): &(&str, Instant)| *former == activity && at.elapsed() < SHOWN_EVERY;
        if shown.get(bucket).is_some_and(is_recent) {
            return;
        }

        shown.insert(bucket.to_owned(), (activity, Instant::now()));
        let separator = if detail.is_empty() { "" } else { ": " };
        print_note(&format!("{bucket}: {activity}{separator}{detail}"));
    }
}

pub async fn state(
    client: &Client,
    bucket: &BucketAtSource,
) -> Result<admin::GetMigrationResponse, Error> {
    client.call(admin::GetMigrationRequest { name: bucket.resource(), url: bucket.url() }).await
}

/// As the report shows it.
pub fn stage_name(stage: MigrationStage) -> &'static str {
    match stage {
        MigrationStage::Unspecified => "unknown",
        MigrationStage::Absent | MigrationStage::NameTaken => "not-started",
        MigrationStage::ReadOnly => "read-only",
        MigrationStage::Shared => "shared",
        MigrationStage::Indexing => "indexing",
        MigrationStage::Moving => "moving",
        MigrationStage::RollingBack => "rolling-back",
        MigrationStage::Verifying => "verifying",
        MigrationStage::Detached => "finishing",
        MigrationStage::Complete => "complete",
    }
}
