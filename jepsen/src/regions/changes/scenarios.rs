//! The scenarios of a `--changes` run, one in each round. All faults are over when a round ends.

use std::collections::BTreeSet;
use std::time::Duration;

use aws_sdk_s3::types::{ReplicationRule, ReplicationRuleStatus};
use clap::ValueEnum;
use futures::future::try_join_all;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::World;
use super::history::{BUCKETS, Class, DaysPassed, Event, Loss};
use super::operator::failed;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::regions::audit::insist;
use crate::regions::calls::BUCKET;
use crate::regions::links::{Way, pairs};
use crate::regions::region::name;

/// A rule of one day acts at the second midnight at the latest.
const TWO_DAYS: Duration = Duration::from_secs(2 * 24 * 60 * 60);

/// Requests that were under way when a link closed have ended by then.
const LAST_REQUESTS: Duration = Duration::from_millis(500);

/// How long clients work before a node is killed.
const KILL_AFTER: Duration = Duration::from_millis(200);

/// The timeouts of a switchover during a fault, and after it.
const HOPELESS_TIMEOUT: &str = "2s";
const TIMEOUT: &str = "50s";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// A region is cut off and returns, while its nodes keep running.
    Partition,
    /// One region's writes do not reach a second, and a switchover to the second is tried.
    OneWay,
    /// SIGKILL to one node under load, and a restart.
    Kill,
    /// During a partition, two days pass and lifecycle rules act in every region.
    DaysPass,
    /// A region's replication rules are read over S3, edited and put back.
    EditRules,
    /// A region's replication rules are disabled while changes are pending, and enabled again.
    DisableRules,
    /// A region loses its metadata and is restored from a backup.
    Restore,
    /// A region's bucket is emptied, deleted and created again. Clients write before its rules exist.
    RecreateBucket,
    /// A region loses everything and is created again. Clients write before its remotes exist.
    Rebuild,
    /// A site gets a quota that is exhausted, while the writes of the others are on their way.
    Quota,
}

impl Scenario {
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Sites maintain their own rules, and only they ignore quotas.
    pub fn applies(self, are_sites: bool) -> bool {
        match self {
            Self::OneWay | Self::EditRules | Self::DisableRules => !are_sites,
            Self::Quota => are_sites,
            Self::Partition
            | Self::Kill
            | Self::DaysPass
            | Self::Restore
            | Self::RecreateBucket
            | Self::Rebuild => true,
        }
    }

    /// Whether a region loses data, so that the others send everything again.
    pub fn resynchronizes(self) -> bool {
        matches!(self, Self::Restore | Self::RecreateBucket | Self::Rebuild)
    }
}

pub(super) struct Round<'a> {
    world: &'a World,
    clusters: &'a mut [Cluster],
    number: u32,
    scenario: Scenario,
    /// The region to which the scenario happens, one of its nodes, and another region.
    region: usize,
    node: u32,
    other: usize,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        world: &'a World,
        clusters: &'a mut [Cluster],
        number: u32,
        scenario: Scenario,
        rng: &mut StdRng,
    ) -> Self {
        // Only regions of one node are restored or rebuilt. The first may have more.
        let first = usize::from(matches!(scenario, Scenario::Restore | Scenario::Rebuild));
        let region = rng.random_range(first..clusters.len());
        let node = rng.random_range(0..clusters[region].site.storage_nodes);
        let other = (region + rng.random_range(1..clusters.len())) % clusters.len();

        Self { world, clusters, number, scenario, region, node, other }
    }

    pub(super) async fn play(mut self) -> Result<(), Error> {
        let Self { world, number, scenario, region, other, .. } = self;
        let began_ns = world.now_ns();
        world.note(&format!("round {number}: {} in {}", scenario.name(), name(region)));

        self.load().await;
        match scenario {
            Scenario::Partition => self.partition().await,
            Scenario::OneWay => self.one_way().await?,
            Scenario::Kill => self.kill().await?,
            Scenario::DaysPass => self.pass_days().await?,
            Scenario::EditRules => self.edit_rules().await?,
            Scenario::DisableRules => self.disable_rules().await?,
            Scenario::Restore => self.restore().await?,
            Scenario::RecreateBucket if world.are_sites => {
                world.recreate_shared_bucket(region, other).await?
            }
            Scenario::RecreateBucket => self.recreate_bucket().await?,
            Scenario::Rebuild => self.rebuild().await?,
            Scenario::Quota => world.exhaust_quota(number, region).await?,
        }

        // The destination is the region that is most likely to lack something.
        let way = if scenario.resynchronizes() { (other, region) } else { (region, other) };

        // A write on the new day goes to the next round's keys, so that each key is written on one day.
        let clients_round = if scenario == Scenario::DaysPass { number + 1 } else { number };
        world.try_switchover(clients_round, way, TIMEOUT).await?;
        world.wait_until_replicated().await?;

        if world.are_sites && scenario == Scenario::DaysPass {
            world.wait_for_expiration(number).await?;
        }

        // Versions that were pending, or have just arrived, missed the last lifecycle run.
        if scenario.resynchronizes() || scenario == Scenario::DaysPass {
            try_join_all(world.all().map(|region| world.run_lifecycle(region))).await?;
            world.wait_until_replicated().await?;
        }

        let span = world.since(began_ns);
        world.record(Event::Scenario { name: scenario.name(), region, span });
        world.record_views(Class::ALL.map(|class| class.prefix_in(number))).await
    }

    async fn partition(&self) {
        self.set_links(Way::Cut);
        self.load().await;
        self.set_links(Way::Open);
        self.load().await;
    }

    async fn one_way(&self) -> Result<(), Error> {
        let Self { world, number, region, other, .. } = *self;
        let blocked = [(region, other)];

        world.links.set(&blocked, Way::Closed);
        self.load().await;

        if let Some(third) = world.others(region).find(|third| *third != other) {
            world.try_switchover(number, (third, other), HOPELESS_TIMEOUT).await?;
        }
        world.links.set(&blocked, Way::Open);
        Ok(())
    }

    async fn kill(&mut self) -> Result<(), Error> {
        let Self { world, number, region, node, .. } = *self;
        let cluster = &mut self.clusters[region];
        let regions: Vec<usize> = world.all().collect();

        let kill = async {
            sleep(KILL_AFTER).await;
            cluster.kill(node).await
        };
        let (killed, ()) = tokio::join!(kill, world.load(number, &regions));
        killed.map_err(|why| Error::command("killing a node", why))?;

        world.load(number, &regions).await;
        cluster.start_node(node, world.node_clock().as_ref()).await
    }

    async fn pass_days(&mut self) -> Result<(), Error> {
        let world = self.world;
        let all: Vec<_> = pairs(world.regions.len()).collect();

        world.links.set(&all, Way::Closed);
        self.load().await;
        sleep(LAST_REQUESTS).await;

        let mut latest = BTreeSet::new();
        for region in world.all() {
            let lines = world.latest(region, Class::Expiring).await?;
            latest.extend(lines.into_iter().map(|line| line.version));
        }
        try_join_all(self.clusters.iter_mut().map(Cluster::kill_all)).await?;

        world.clock.advance(TWO_DAYS);
        world.record(Event::DaysPassed(DaysPassed { at_ns: world.now_ns(), latest }));
        let clock = world.node_clock();
        try_join_all(self.clusters.iter_mut().map(|one| one.start_all(clock.as_ref()))).await?;
        try_join_all(world.all().map(|region| world.run_lifecycle(region))).await?;

        world.links.set(&all, Way::Open);
        Ok(())
    }

    async fn edit_rules(&self) -> Result<(), Error> {
        self.world.wait_until_replicated().await?;
        self.edit(|rule| rule.priority = rule.priority.map(|priority| priority + 1)).await?;

        self.load().await;
        Ok(())
    }

    async fn disable_rules(&self) -> Result<(), Error> {
        let Self { world, number, region, other, .. } = *self;

        self.set_links(Way::Closed);
        self.load().await;
        self.edit(|rule| rule.status = ReplicationRuleStatus::Disabled).await?;
        self.set_links(Way::Open);

        self.load().await;
        world.try_switchover(number, (region, other), HOPELESS_TIMEOUT).await?;
        self.edit(|rule| rule.status = ReplicationRuleStatus::Enabled).await
    }

    async fn restore(&mut self) -> Result<(), Error> {
        let Self { world, number, region, .. } = *self;
        let site = &world.regions[region].site;

        world.wait_until_replicated().await?;
        let kept_ns = world.now_ns();
        let backup = site.back_up(&format!("round-{number}")).await?;
        self.load().await;
        self.lose(kept_ns).await?;

        site.remove_data(0)?;
        site.restore(0, &backup).await?;
        world.start_and_confirm_time(&mut self.clusters[region]).await?;
        site.end_reconciliation().await?;
        self.load().await;

        self.set_links(Way::Open);
        for remote in world.others(region).map(name) {
            world.regions[region].insist(&["remote", "resume", &remote]).await?;
        }
        self.load().await;
        Ok(())
    }

    async fn recreate_bucket(&self) -> Result<(), Error> {
        let Self { world, region, .. } = *self;
        let store = world.store(region, BUCKET);

        world.wait_until_replicated().await?;
        for remote in world.others(region).map(name) {
            let stop = ["bucket", "replicate", BUCKET, "--to", &remote, "--stop"];
            world.regions[region].insist(&stop).await?;
        }
        self.set_links(Way::Closed);
        insist(|| store.delete_bucket()).await.map_err(failed("deleting a bucket", region))?;

        let at_ns = world.now_ns();
        world.record(Event::Loss(Loss { region, kept_ns: 0, replicated_ns: at_ns, at_ns }));
        world.create_bucket(region, BUCKET).await?;
        self.load().await;

        self.set_links(Way::Open);
        world.replicate(region, &[BUCKET]).await?;
        self.load().await;
        Ok(())
    }

    async fn rebuild(&mut self) -> Result<(), Error> {
        let Self { world, region, .. } = *self;
        let site = &world.regions[region].site;

        self.lose(0).await?;
        site.wipe(0)?;
        site.run_with_config(0, &["cluster", "init"]).await?;
        world.start_and_confirm_time(&mut self.clusters[region]).await?;

        if world.are_sites {
            self.set_links(Way::Open);
            return world.replace_site(region, self.other).await;
        }

        for bucket in BUCKETS {
            world.create_bucket(region, bucket).await?;
        }
        self.load().await;

        self.set_links(Way::Open);
        for other in world.others(region) {
            world.set_remote(region, other).await?;
            world.set_remote(other, region).await?;
        }
        world.replicate(region, &BUCKETS).await?;
        self.load().await;
        Ok(())
    }

    /// Cuts the region off, lets it acknowledge writes that it never sends, and kills it. A write that
    /// had reached only one of two other regions would need an operator's repair, so none is under way.
    async fn lose(&mut self, kept_ns: u64) -> Result<(), Error> {
        let Self { world, region, .. } = *self;
        let replicated_ns = world.now_ns();

        world.wait_until_replicated().await?;
        self.set_links(Way::Closed);
        self.load().await;
        self.clusters[region].kill_all().await?;

        world.record(Event::Loss(Loss { region, kept_ns, replicated_ns, at_ns: world.now_ns() }));
        Ok(())
    }

    async fn edit(&self, edit: impl Fn(&mut ReplicationRule)) -> Result<(), Error> {
        for bucket in BUCKETS {
            let store = self.world.store(self.region, bucket);
            let edited = insist(|| store.edit_rules(&edit)).await;
            edited.map_err(failed("editing replication rules", self.region))?;
        }
        Ok(())
    }

    async fn load(&self) {
        let regions: Vec<usize> = self.world.all().collect();

        self.world.load(self.number, &regions).await;
    }

    /// Changes all links from and to the region.
    fn set_links(&self, way: Way) {
        let own = self.region;
        let around = self.world.others(own).flat_map(|other| [(own, other), (other, own)]);

        self.world.links.set(&around.collect::<Vec<_>>(), way);
    }
}
