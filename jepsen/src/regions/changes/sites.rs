//! The steps of a `--changes` run that differ for joined sites.
//!
//! A site has one address, so all its callers share the link from the next site. Cutting the links of a site
//! therefore leaves some directions working, and the comparison of the sites must repair the rest.

use std::time::{Instant, UNIX_EPOCH};

use serde_json::Value;

use super::World;
use super::history::{BUCKETS, Class, Event, Request};
use super::operator::{CATCH_UP_MAX, WAIT_PAUSE, failed};
use crate::error::Error;
use crate::regions::audit::{insist, unlisted};
use crate::regions::calls::BUCKET;
use crate::regions::history::Listed;
use crate::regions::links::{Way, pairs};
use crate::regions::region::name;
use crate::workload::payload;

/// Its deletion reaches all sites, so it cannot be a bucket of the clients.
pub const RECREATED_BUCKET: &str = "recreated";

impl World {
    pub(super) async fn set_up_sites(&self) -> Result<(), Error> {
        self.record(Event::Joined);
        for bucket in BUCKETS {
            self.create_bucket(0, bucket).await?;
        }
        self.store(0, RECREATED_BUCKET).create_bucket().await?;

        for site in self.others(0) {
            self.join(site, 0).await?;
        }
        self.wait_for_agreement().await
    }

    pub(super) async fn replace_site(&self, site: usize, member: usize) -> Result<(), Error> {
        self.regions[member].insist(&["site", "remove", &name(site), "--force"]).await?;
        self.join(site, member).await?;
        self.wait_for_agreement().await
    }

    async fn join(&self, site: usize, member: usize) -> Result<(), Error> {
        let line = ["site", "token", "--name", &name(member), "--url", &self.site_url(member)];
        let printed = self.regions[member].site.run_cli(0, &line).await?;
        let file = self.regions[site].site.scratch_file("site-token");
        std::fs::write(&file, printed["token"].as_str().unwrap_or_default())
            .map_err(Error::file("write", &file))?;

        let file = file.to_string_lossy();
        let line = ["site", "join", &file, "--name", &name(site), "--url", &self.site_url(site)];
        let joining = &self.regions[site].site;

        // An attempt that has timed out may have succeeded.
        let attempt = || async {
            match joining.run_cli(0, &line).await {
                Err(error) if !error.to_string().contains("is already site") => Err(error),
                Ok(_) | Err(_) => Ok(true),
            }
        };
        joining.retry_until("a join", attempt).await
    }

    fn site_url(&self, site: usize) -> String {
        self.links.url((site + 1) % self.regions.len(), site)
    }

    /// Waits until the status says that all sites have agreed since this call.
    pub(super) async fn wait_for_agreement(&self) -> Result<(), Error> {
        let since_ms = self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let has_agreed = |direction: &Value| {
            let counts = ["pending_changes", "pending_versions", "copying_buckets", "differences"];
            counts.iter().all(|count| direction[count] == 0)
                && direction["agreed_at_ms"].as_u64().is_some_and(|at| u128::from(at) > since_ms)
        };

        let sites = self.regions.len();
        let began = Instant::now();
        loop {
            let status = self.regions[0].site.run_cli(0, &["site", "status"]).await;
            let directions =
                status.as_ref().ok().and_then(|status| status["directions"].as_array());
            if directions
                .is_some_and(|all| all.len() == sites * (sites - 1) && all.iter().all(has_agreed))
            {
                return Ok(());
            }

            if began.elapsed() > CATCH_UP_MAX {
                let status = status.map_or_else(|error| error.to_string(), |json| json.to_string());
                return Err(Error::command("waiting for the sites to agree", status));
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    /// Expiration has waited during the partition. The judge reports whatever remains after the limit.
    pub(super) async fn wait_for_expiration(&self, round: u32) -> Result<(), Error> {
        let prefix = Class::Temporary.prefix_in(round);
        let is_due = |line: &Listed| line.key.starts_with(&prefix) && line.etag.is_some();
        let began = Instant::now();

        for site in self.all() {
            while began.elapsed() < CATCH_UP_MAX
                && self.latest(site, Class::Temporary).await?.iter().any(is_due)
            {
                self.run_lifecycle(site).await?;
                tokio::time::sleep(WAIT_PAUSE).await;
            }
        }
        Ok(())
    }

    /// The quota replicates too, so no client writes while it is set.
    pub(super) async fn exhaust_quota(&self, round: u32, site: usize) -> Result<(), Error> {
        let all = Vec::from_iter(pairs(self.regions.len()));
        self.links.set(&all, Way::Cut);
        self.load(round, &Vec::from_iter(self.all())).await;

        self.regions[site].insist(&["bucket", "quota", BUCKET, "--size", "1B"]).await?;
        self.links.set(&all, Way::Open);
        self.wait_until_replicated().await?;

        self.regions[site].insist(&["bucket", "quota", BUCKET, "--none"]).await?;
        self.wait_for_agreement().await
    }

    /// The new bucket gets an object at once, while the others may not know of the deletion.
    pub(super) async fn recreate_shared_bucket(
        &self,
        site: usize,
        other: usize,
    ) -> Result<(), Error> {
        self.put_into_recreated(other, "former").await?;
        self.wait_for_agreement().await?;

        let store = self.store(site, RECREATED_BUCKET);
        insist(|| store.delete_bucket()).await.map_err(failed("deleting a bucket", site))?;
        store.create_bucket().await?;
        self.put_into_recreated(site, "new").await?;
        self.wait_for_agreement().await?;

        for site in self.all() {
            let store = self.store(site, RECREATED_BUCKET);
            let lines = insist(|| store.list("")).await.map_err(unlisted(site))?;
            if lines.is_empty() || lines.iter().any(|line| line.key != "new") {
                let what = format!("{} lists {lines:?} in the recreated bucket", name(site));
                self.record(Event::Trouble(what));
            }
        }
        Ok(())
    }

    async fn put_into_recreated(&self, site: usize, key: &str) -> Result<(), Error> {
        let put = Request::Put(payload::plain(self.seed, self.next_number()));
        let outcome = self.store(site, RECREATED_BUCKET).change(key, &put).await;

        if outcome.is_acknowledged() {
            Ok(())
        } else {
            Err(failed("writing an object", site)(outcome))
        }
    }
}
