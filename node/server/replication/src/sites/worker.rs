//! The site replication worker, on the control group's leader. It maintains a puller and a remote for each other site,
//! completes a join, and retries the received entries (shared identities and bucket settings) that could not be
//! applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::row::replication::{RULE_PREFIX, Remote};
use vaultaire_proto::site::change::{SiteChange, SiteQuery};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::{JoinPhase, SiteMember};
use vaultaire_proto::site::problem::Problem;
use vaultaire_proto::{GroupId, Operation, TimeMs};
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{self, CLUSTER};
use vaultaire_runtime::workers::WorkerContext;

use crate::regions::{ReplicationContext, filling, site_health};
use crate::sites::client::{self, SiteClient};
use crate::sites::comparison::Comparison;
use crate::sites::entries::{self, Roster, STALE};
use crate::sites::keys::PairKeys;
use crate::sites::puller::Puller;
use crate::sites::recovery::cleanup;
use crate::sites::status;

pub const PAUSE: Duration = Duration::from_millis(250);

/// Entries are retried after every change, and this often for causes such as a missing named key.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Checking whether a new site has received all objects reads every bucket. The pause afterwards is this many times as
/// long as the check, up to a limit.
const FILLING_PAUSE_FACTOR: u32 = 20;
const FILLING_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause between checks for write blocks and held lifecycle rules, which read every bucket.
const HEALTH_PAUSE: Duration = Duration::from_secs(3);
const BUCKET_PROBLEMS: &str = "site buckets";

const LOST_KEY: &str = "this site receives no changes to users and policies, because its keys cannot be decrypted. \
    If the recovery secret is lost, copy the objects that other sites lack, run `vaultaire site remove NAME --force` \
    at another site, and join a new, empty cluster";

#[derive(Debug)]
pub struct SiteWorker {
    ctx: Arc<ReplicationContext>,
    /// The running pullers, by the access keys of this site and of the other site.
    pullers: BTreeMap<(String, String), RunningPuller>,
    /// When entries were last retried without progress, and the site's sequence number then.
    retried: Option<(Instant, u64)>,
    /// Since when the oldest entry that is not in effect has been waiting, as of the last retry.
    unapplied_since: Option<TimeMs>,
    next_filling_check: Instant,
    next_health_check: Instant,
    /// The task that cleans up recovery areas. It also runs in a cluster that has left site replication.
    cleanup: Option<AbortOnDropHandle<()>>,
}

/// A running puller task, which is aborted on drop.
#[derive(Debug)]
struct RunningPuller {
    route: Remote,
    is_pending: bool,
    keys: PairKeys,
    task: AbortOnDropHandle<()>,
    comparison: AbortOnDropHandle<()>,
}

impl SiteWorker {
    pub fn new(ctx: Arc<ReplicationContext>) -> Self {
        Self {
            ctx,
            pullers: BTreeMap::new(),
            retried: None,
            unapplied_since: None,
            next_filling_check: Instant::now(),
            next_health_check: Instant::now(),
            cleanup: None,
        }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        let outcome = self.try_step(context).await;
        let has_lost_key = matches!(outcome, Err(Error::Undecryptable { .. }));
        let problem =
            has_lost_key.then(|| health::Problem::new(Code::SiteKeyLost, CLUSTER, LOST_KEY));
        context.metrics.health.set("sites", problem);

        if let Err(error) = outcome {
            tracing::warn!(%error, "site replication could not be processed; will retry");
        }
    }

    async fn try_step(&mut self, context: &WorkerContext) -> Result<(), Error> {
        let is_leader = (context.leads)(GroupId::CONTROL);
        self.keep_cleanup(context, is_leader);

        let roster = if is_leader { Roster::read(&self.ctx, STALE).await? } else { None };
        let Some(roster) = roster else {
            self.pullers.clear();
            self.retried = None;
            self.unapplied_since = None;
            context.metrics.site_lags(Vec::new());
            context.metrics.health.set(BUCKET_PROBLEMS, None);
            return Ok(());
        };

        let remotes = region_clients::all(self.ctx.proposer.catalog(), STALE).await?;
        self.keep_pullers(&roster, &remotes)?;
        context.metrics.site_lags(self.lags(&roster).await?);
        self.keep_remotes(&roster, &remotes).await?;
        self.retry(&roster).await?;
        self.check_health(context).await?;

        let is_alone = roster.peers().next().is_none();
        match roster.membership.phase {
            JoinPhase::Receiving if is_alone => {
                entries::commit(&self.ctx, SiteChange::Advance { phase: JoinPhase::Publishing })
                    .await
            }
            JoinPhase::Publishing => entries::publish(&self.ctx).await,
            JoinPhase::Joined if roster.membership.is_filling => self.check_filling(&roster).await,
            JoinPhase::Receiving | JoinPhase::Joined => Ok(()),
        }
    }

    fn keep_cleanup(&mut self, context: &WorkerContext, is_leader: bool) {
        if !is_leader {
            self.cleanup = None;
            context.metrics.health.set(cleanup::PROBLEMS, None);
        } else if self.cleanup.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            let task = cleanup::run(self.ctx.proposer.clone(), Arc::clone(&context.metrics));
            self.cleanup = Some(AbortOnDropHandle::new(tokio::spawn(task)));
        }
    }

    async fn check_health(&mut self, context: &WorkerContext) -> Result<(), Error> {
        if Instant::now() >= self.next_health_check {
            let problems = site_health::problems(&self.ctx.proposer).await?;
            context.metrics.health.set(BUCKET_PROBLEMS, problems);
            self.next_health_check = Instant::now() + HEALTH_PAUSE;
        }
        Ok(())
    }

    async fn check_filling(&mut self, roster: &Roster) -> Result<(), Error> {
        let began = Instant::now();
        if began < self.next_filling_check {
            return Ok(());
        }

        let outcome = self.end_filling(roster).await;
        let pause = (began.elapsed() * FILLING_PAUSE_FACTOR).min(FILLING_PAUSE_MAX);
        self.next_filling_check = Instant::now() + pause;
        outcome
    }

    async fn end_filling(&self, roster: &Roster) -> Result<(), Error> {
        let ctx = &self.ctx;
        let sites = entries::view(ctx, STALE, SiteQuery::Members).await?;
        let peers = filling::peers(&sites);

        // An empty first site waits for the objects of the sites that join it, unless clients begin to use it before.
        if peers.is_empty() && filling::is_unused(&ctx.proposer, ctx.requires_remote).await? {
            return Ok(());
        }

        // An operator who accepts the gaps does not wait for other sites either, since they may be lost.
        let gaps = filling::gaps(&ctx.proposer, &sites).await?;
        let is_done = if gaps.is_empty() {
            // Their last changes may have added buckets.
            self.has_all_changes(roster, &peers).await?
                && filling::gaps(&ctx.proposer, &sites).await?.is_empty()
        } else {
            gaps.iter().all(|gap| gap.is_accepted)
        };
        if !is_done {
            return Ok(());
        }

        entries::commit(ctx, SiteChange::EndFilling).await
    }

    async fn has_all_changes(&self, roster: &Roster, peers: &[SiteMember]) -> Result<bool, Error> {
        for peer in peers {
            let report = status::report_of(&self.ctx, roster, peer).await?;
            let (directions, _) = report.unwrap_or_default();
            let to_here = directions.iter().find(|one| one.to == roster.membership.name);
            if to_here.is_none_or(|one| one.pending_changes > 0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Other sites count an entry as delivered once it has arrived, so this site reports under its own name
    /// the entries that it cannot apply.
    async fn lags(&self, roster: &Roster) -> Result<Vec<(String, u64)>, Error> {
        let now = self.ctx.proposer.clock().now();
        let own_ms = self.unapplied_since.map_or(0, |since| now.since_ms(since));

        let mut lags = status::change_lags(&self.ctx, roster).await?;
        lags.push((roster.membership.name.clone(), own_ms));
        Ok(lags)
    }

    fn keys_of(&self, roster: &Roster, peer: &SiteMember) -> Option<&PairKeys> {
        let ids = (roster.membership.access_key.clone(), peer.access_key.clone());
        self.pullers.get(&ids).map(|running| &running.keys)
    }

    /// Runs a puller for each site, even if its remote is paused: a pause holds back object versions, but never a
    /// revocation.
    fn keep_pullers(&mut self, roster: &Roster, remotes: &[Remote]) -> Result<(), Error> {
        let mut former = std::mem::take(&mut self.pullers);
        for peer in roster.peers() {
            let ids = (roster.membership.access_key.clone(), peer.access_key.clone());
            let route = client::route_to(&peer, remotes);
            let is_pending = peer.is_pending;
            let running = former.remove(&ids).filter(|running| {
                running.route == route
                    && running.is_pending == is_pending
                    && !running.task.is_finished()
                    && !running.comparison.is_finished()
            });
            if let Some(running) = running {
                self.pullers.insert(ids, running);
                continue;
            }

            let keys = client::pair_keys(&self.ctx, roster, &peer)?;
            let client = SiteClient::new(&self.ctx, route.clone(), &keys.outgoing)?;
            let comparison = Comparison::new(Arc::clone(&self.ctx), client.clone(), peer.clone());
            let comparison = AbortOnDropHandle::new(tokio::spawn(comparison.run()));

            let puller = Puller::new(Arc::clone(&self.ctx), client, peer, &roster.membership);
            let task = AbortOnDropHandle::new(tokio::spawn(puller.run()));
            self.pullers.insert(ids, RunningPuller { route, is_pending, keys, task, comparison });
        }
        Ok(())
    }

    async fn keep_remotes(&self, roster: &Roster, remotes: &[Remote]) -> Result<(), Error> {
        for peer in roster.peers().filter(|peer| !peer.is_pending) {
            let Some(keys) = self.keys_of(roster, &peer) else { continue };
            let is_current = |remote: &Remote| {
                // The secret changes if the other site joins again.
                let secret =
                    self.ctx.cipher.decrypt_remote_secret(&remote.name, &remote.encrypted_secret);
                let is_same = remote.access_key == roster.membership.access_key
                    && secret.is_ok_and(|secret| secret == keys.outgoing.secret_key)
                    && remote.url == peer.url
                    && remote.authority == peer.authority;
                remote.name == peer.name && (is_same || client::is_of_operator(remote))
            };
            if remotes.iter().any(is_current) {
                continue;
            }

            let remote = client::signed(&self.ctx, client::address_of(&peer), &keys.outgoing);
            // The other sites must not wait for this one. Its status reports the missing remote.
            match entries::commit(&self.ctx, SiteChange::Connect { remote }).await {
                Ok(()) => entries::settle_buckets(&self.ctx).await?,
                Err(error) => {
                    tracing::debug!(site = peer.name, %error, "the site has no remote yet")
                }
            }
        }
        Ok(())
    }

    async fn retry(&mut self, roster: &Roster) -> Result<(), Error> {
        let sequence = roster.membership.sequence;
        if self.retried.is_some_and(|(at, then)| then == sequence && at.elapsed() < RETRY_PAUSE) {
            return Ok(());
        }

        // The shards decide whether a deleted bucket is empty, which an entry may be waiting for.
        entries::settle_buckets(&self.ctx).await?;
        let before = self.unapplied().await?;
        if before.iter().any(|entry| entry.local.problem == Some(Problem::Forwarding)) {
            self.offer_recent_versions().await?;
        }
        for page in before.chunks(entries::PAGE) {
            let retry =
                |entry: &SiteEntry| entries::commit(&self.ctx, self.retry_of(roster, entry));
            try_join_all(page.iter().map(retry)).await?;
        }

        let after = if before.is_empty() { Vec::new() } else { self.unapplied().await? };
        self.unapplied_since = after.iter().filter_map(|entry| entry.local.problem_since).min();
        self.retried = (after == before).then(|| (Instant::now(), sequence));
        Ok(())
    }

    /// Offers recent versions, including replicas, to the other sites. A site normally sends only its own writes, so
    /// the versions that a removed site has sent here would never reach the others.
    async fn offer_recent_versions(&self) -> Result<(), Error> {
        let proposer = &self.ctx.proposer;
        for bucket in buckets::all(proposer).await? {
            let extras = queries::bucket_extras(proposer.catalog(), STALE, bucket.id).await?;
            let mut rules = extras.replication.rules;
            rules.retain(|rule| rule.id.starts_with(RULE_PREFIX) && rule.is_enabled);

            for rule in rules {
                let change = LinkChange::BeginRecentPass;
                let begin = Operation::ChangeLink { bucket: bucket.id, link: rule.link(), change };
                for shard in proposer.shards() {
                    proposer.commit_accepted("site replication", shard, begin.clone()).await?;
                }
            }
        }
        Ok(())
    }

    /// The command that retries an entry. The entry of another site only lacks its access key, whose secret `apply`
    /// cannot derive.
    fn retry_of(&self, roster: &Roster, entry: &SiteEntry) -> SiteChange {
        let Some(keys) = entry.member().and_then(|peer| self.keys_of(roster, &peer)) else {
            return SiteChange::Retry { subject: entry.subject.clone() };
        };

        let access_key = keys.incoming.access_key.clone();
        let encrypted_secret =
            self.ctx.cipher.encrypt_secret_key(&access_key, &keys.incoming.secret_key);
        SiteChange::AcceptKey { access_key, encrypted_secret }
    }

    async fn unapplied(&self) -> Result<Vec<SiteEntry>, Error> {
        let mut all = entries::read_all(&self.ctx, None, entries::needing_attention).await?;
        all.retain(|entry| entry.local.problem.is_some());
        Ok(all)
    }
}
