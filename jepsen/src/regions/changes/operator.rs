//! What an operator does in a `--changes` run: only the steps that the manual gives for setting up and
//! for each disaster. Nothing here repairs a difference between regions.

use std::time::{Duration, Instant};

use aws_smithy_types::DateTime;
use aws_smithy_types::date_time::Format;
use futures::future::try_join_all;

use super::World;
use super::history::{BUCKETS, LOCKED_BUCKET};
use crate::cluster::Cluster;
use crate::cluster::site::FakeClock;
use crate::error::Error;
use crate::regions::audit::insist;
use crate::regions::calls::BUCKET;
use crate::regions::history::Outcome;
use crate::regions::region::name;

/// How long replication may take to catch up, and how much longer for each request so far.
pub(super) const CATCH_UP_MAX: Duration = Duration::from_secs(90);
const REQUEST_MAX_MS: u64 = 20;

const WAIT_TIMEOUT: &str = "30s";
pub(super) const WAIT_PAUSE: Duration = Duration::from_millis(200);

impl World {
    pub(super) async fn create_bucket(
        &self,
        region: usize,
        bucket: &'static str,
    ) -> Result<(), Error> {
        let store = self.store(region, bucket);
        if bucket == LOCKED_BUCKET {
            return store.create_locked_bucket().await.map_err(failed("creating a bucket", region));
        }

        store.create_bucket().await?;
        self.set_lifecycle(region).await
    }

    pub(super) async fn set_remote(&self, from: usize, to: usize) -> Result<(), Error> {
        self.regions[from].set_remote(&self.regions[to], &self.links.url(from, to)).await
    }

    /// Lets a region replicate these buckets to all others.
    pub(super) async fn replicate(&self, region: usize, buckets: &[&str]) -> Result<(), Error> {
        for remote in self.others(region).map(name) {
            for bucket in buckets {
                let line = ["bucket", "replicate", bucket, "--to", &remote, "--existing"];
                self.regions[region].insist(&line).await?;
            }
        }
        Ok(())
    }

    /// Waits until every region says that the others have all of its changes.
    pub(super) async fn wait_until_replicated(&self) -> Result<(), Error> {
        let waits =
            self.all().flat_map(|region| BUCKETS.map(|bucket| self.wait(region, bucket, &[])));

        try_join_all(waits).await?;

        if self.are_sites { self.wait_for_agreement().await } else { Ok(()) }
    }

    pub(super) async fn wait(
        &self,
        region: usize,
        bucket: &str,
        flags: &[&str],
    ) -> Result<(), Error> {
        let site = &self.regions[region].site;
        let line =
            [&["replication", "wait", bucket, "--timeout", WAIT_TIMEOUT][..], flags].concat();
        let limit = CATCH_UP_MAX + Duration::from_millis(REQUEST_MAX_MS * self.next_number());
        let began = Instant::now();

        while let Err(error) = site.run_cli(0, &line).await {
            if began.elapsed() > limit {
                let status = site.run_cli(0, &["replication", "status", bucket]).await;
                let status = status.map_or_else(|error| error.to_string(), |json| json.to_string());
                let what = format!("sending everything from {}", name(region));
                return Err(Error::command(what, format!("{error}; {status}")));
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
        Ok(())
    }

    /// Applies the lifecycle rules now, instead of on the next day.
    pub(super) async fn run_lifecycle(&self, region: usize) -> Result<(), Error> {
        let site = &self.regions[region].site;

        // Sites share their rules, and apply a bucket's once they have all changes of the others.
        if !self.are_sites {
            self.set_lifecycle(region).await?;
        }

        // The first step checks the new rules, and the second applies them.
        for _ in 0..2 {
            for node in 0..site.storage_nodes {
                site.run_cli(node, &["workers", "run", "lifecycle", "--wait"]).await?;
            }
        }
        Ok(())
    }

    async fn set_lifecycle(&self, region: usize) -> Result<(), Error> {
        let set = insist(|| self.store(region, BUCKET).set_lifecycle(self.next_number())).await;

        set.map_err(failed("setting lifecycle rules", region))
    }

    /// The clock with which nodes start.
    pub(super) fn node_clock(&self) -> Option<FakeClock> {
        let ahead_s = self.clock.ahead_s();

        FakeClock::find(format!("+{ahead_s}")).filter(|_| ahead_s > 0)
    }

    /// Starts a region whose metadata was written by a command with the machine's own clock.
    pub(super) async fn start_and_confirm_time(&self, cluster: &mut Cluster) -> Result<(), Error> {
        cluster.start_all(self.node_clock().as_ref()).await?;

        let now = DateTime::from(self.clock.now()).fmt(Format::DateTime).unwrap_or_default();
        let date = now.split('T').next().unwrap_or_default();

        // The command fails if the time needs no confirmation.
        let _ = cluster.site.run_cli(0, &["cluster", "confirm-time", date]).await;
        Ok(())
    }
}

pub(super) fn failed(doing: &str, region: usize) -> impl FnOnce(Outcome) -> Error {
    let what = format!("{doing} in {}", name(region));

    move |outcome| Error::command(what, format!("{outcome:?}"))
}
