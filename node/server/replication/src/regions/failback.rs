//! Failback: decides when clients may return to a region after an outage, so that they never read stale versions there.
//!
//! An *absence* is a node start, a period without service, or a gap in the load balancer's health checks. After it,
//! `/readyz/home` returns 503 until every region that replicates here is only seconds behind. A bucket whose
//! replication is *stalled* would prolong that forever, so that bucket alone is *held*: it refuses reads until it has
//! caught up.
//!
//! Clients write to the other region until the load balancer has switched. So for a while after the first 200 (the
//! *return*), each request to a replicated bucket waits until the other regions have sent everything that they had when
//! it arrived.
//!
//! Lag alone never makes a node with clients unready: after a partition, it lacks the last writes of the returning
//! region, and must keep serving. Of two idle regions, the one with the later request stays ready.

mod checks;
mod refills;
mod senders;
mod state;
mod third_sites;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients::{self, RegionClients};
use vaultaire_proto::catalog::{ListVersions, queries};
use vaultaire_proto::region::{RegionRequest, RemoteLag};
use vaultaire_proto::row::replication::{
    RecoveryPointNote, Remote, ReplicationRule, SILENCE_MIN_MS,
};
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::site::membership::SiteMembership;
use vaultaire_proto::{BucketId, Consistency, LinkId, TimeMs};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::interfaces::Regions;
use vaultaire_router::lost_copies::LostCopies;
use vaultaire_router::sites;
use vaultaire_runtime::health::ClusterHealth;
use vaultaire_storage::region::{Region, RegionError};

use self::senders::{Backlogs, SenderStatus};
use self::state::{Lagging, Observation, Sender, State};
use crate::regions::{filling, foreign, rules, site_health};

pub const PAUSE: Duration = Duration::from_millis(500);
/// How far another region may be behind when clients return.
const BEHIND_MAX_MS: u64 = 10_000;
/// How long the first health check after a gap waits: long enough to find that a region is unreachable.
const CHECK_MAX: Duration = Duration::from_secs(7);
/// A region counts as empty if this many of its buckets are.
const BUCKETS_READ: usize = 100;
const LACKS_REMOTE: &str = "`replication.require_remote` is set, and this cluster has no other region \
    as a remote: add one with `vaultaire replication remote set`";
const STALE: Consistency = Consistency::Stale;

#[derive(Debug)]
pub struct Failback {
    proposer: Proposer,
    clients: Arc<RegionClients>,
    health: Arc<dyn ClusterHealth>,
    lost_copies: LostCopies,
    requires_remote: bool,
    started: TimeMs,
    state: Mutex<State>,
}

/// The state with which requests wait for other regions while clients return.
#[derive(Debug, Default)]
struct Return {
    /// The regions that replicate to this one, as long as they respond.
    senders: Mutex<BTreeMap<String, Arc<dyn Region>>>,
    /// When the last wait for each bucket's senders began. One wait serves all requests that arrived before it.
    rounds: Mutex<BTreeMap<BucketId, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
}

impl Failback {
    pub fn new(
        proposer: Proposer,
        clients: Arc<RegionClients>,
        health: Arc<dyn ClusterHealth>,
        requires_remote: bool,
    ) -> Self {
        let started = proposer.clock().now();
        Self {
            proposer,
            clients,
            health,
            lost_copies: LostCopies::default(),
            requires_remote,
            started,
            state: Mutex::default(),
        }
    }

    /// Answers the health check. The first success begins the return of clients.
    pub async fn check(&self) -> Result<(), String> {
        let begins_absence = self.state.lock().record_check(Instant::now());
        if begins_absence {
            // If this takes too long, the worker finds the answer for a later check.
            let _ = timeout(CHECK_MAX, self.look()).await;
        }
        self.state.lock().answer(Instant::now())
    }

    /// Begins an absence, because clients may write elsewhere while this node does not serve.
    pub fn leave(&self) {
        self.state.lock().leave();
    }

    /// Names the buckets that lack writes although this node is ready.
    pub fn problems(&self) -> Vec<String> {
        self.state.lock().problems(Instant::now())
    }

    /// Why a failback would wait, or refuse the reads of a bucket, once no switchover blocks this site.
    pub async fn missing_writes(&self) -> Result<Option<String>, Error> {
        let senders = self.observe().await?.senders;

        let reason = |sender: &Sender| {
            let lagging = sender.lagging.first().map(|lagging| lagging.reason(sender));
            lagging.or_else(|| sender.doubts().next())
        };
        Ok(senders.iter().find_map(reason))
    }

    pub async fn step(&self) {
        let remotes = self.remotes(STALE).await.unwrap_or_default();
        let needs_look = self.state.lock().needs_look(&remotes, Instant::now());
        if needs_look {
            self.look().await;
        }
    }

    async fn look(&self) {
        if let Err(error) = self.update_state().await {
            tracing::debug!(%error, "other regions could not be checked for failback; will retry");
        }
    }

    async fn update_state(&self) -> Result<(), Error> {
        let absence = self.state.lock().absence();
        let observation = self.observe().await?;

        // The end of a refill is stored before the node becomes ready, so that a restart does not undo it.
        let changes = self.state.lock().refill_changes(&observation);
        for (sender, is_awaited) in changes {
            refills::record(&self.proposer, sender, is_awaited).await?;
        }

        self.state.lock().observe(absence, observation, Instant::now());
        Ok(())
    }

    async fn remotes(&self, consistency: Consistency) -> Result<Vec<Remote>, Error> {
        let mut remotes = region_clients::all(self.proposer.catalog(), consistency).await?;
        remotes.retain(|remote| remote.foreign_region.is_none());
        Ok(remotes)
    }

    async fn observe(&self) -> Result<Observation, Error> {
        let catalog = self.proposer.catalog();
        let remotes = self.remotes(Consistency::Linearizable).await?;
        let sites = sites::members(catalog).await?;
        let removal = sites.membership.as_ref().and_then(SiteMembership::removal);
        if let Some(why) = removal {
            let removal = Some(format!(
                "{why}. That command makes it an independent cluster, which may be ready and \
                 accepts its old access keys, so first remove it from every load balancer. If it joins again, add \
                 it back only once `vaultaire site status` shows that it has all objects"
            ));
            return Ok(Observation { removal, ..Observation::default() });
        }

        let obstacle = match site_health::obstacle(&self.proposer, &sites, &remotes).await? {
            Some(why) => Some(why),
            None => filling::obstacle(&self.proposer, &sites).await?,
        };
        if remotes.is_empty() {
            let is_new = self.requires_remote && !filling::knows_another_region(catalog).await?;
            let lacks_remote = is_new.then(|| LACKS_REMOTE.to_owned());
            return Ok(Observation {
                obstacle: obstacle.or(lacks_remote),
                ..Observation::default()
            });
        }

        let notes = queries::recovery_point_notes(catalog, STALE).await?;
        let old_notes = self.state.lock().old_notes(notes);
        let asked = remotes.iter().map(|remote| self.sender(remote, &old_notes));
        let mut senders = try_join_all(asked).await?;
        third_sites::note_missed_writes(&self.proposer, &sites, &mut senders).await?;
        let is_empty = queries::buckets(catalog, STALE, None, String::new(), 1).await?.is_empty();

        let is_health_complete = self.health.is_complete();
        let problems = self.health.problems().unwrap_or_default();
        let missing_data = site_health::missing_data(catalog, &self.lost_copies, &problems).await?;

        // Without a better region, the remaining objects are better served here than nowhere.
        let has_alternative = senders.iter().any(|one| one.region.is_some() && !one.is_degraded);
        Ok(Observation {
            senders,
            is_empty,
            is_health_pending: has_alternative && !is_health_complete,
            is_degraded: obstacle.is_some() || missing_data.is_some(),
            obstacle: obstacle.or(missing_data.filter(|_| has_alternative)),
            removal: None,
        })
    }

    async fn sender(
        &self,
        remote: &Remote,
        old_notes: &[RecoveryPointNote],
    ) -> Result<Sender, Error> {
        let mut sender = self.ask(remote, old_notes).await?;
        sender.awaits_refill = remote.awaits_refill;

        let is_recovering = remote.awaits_refill || self.state.lock().is_recovering(&remote.name);
        if is_recovering && !sender.is_reachable {
            sender.unknown = refills::interruption(&self.proposer, &remote.name).await?;
        }
        Ok(sender)
    }

    async fn ask(&self, remote: &Remote, old_notes: &[RecoveryPointNote]) -> Result<Sender, Error> {
        let mut sender = Sender { name: remote.name.clone(), ..Sender::default() };
        let Ok(region) = self.clients.of(remote) else { return Ok(sender) };

        match senders::ask(self.proposer.catalog(), remote, &region, old_notes).await? {
            SenderStatus::Unreachable => return Ok(sender),
            SenderStatus::Unknown(why) => sender.unknown = Some(why),
            SenderStatus::Known(Backlogs {
                buckets,
                has_lost_data,
                are_from_notes,
                noted_at,
                idle_ms,
                site_sequence,
                is_degraded,
            }) => {
                let catalog = self.proposer.catalog();
                if site_sequence > 0
                    && senders::lacks_changes(catalog, &remote.name, site_sequence).await?
                {
                    sender.unknown = Some(format!(
                        "this site lacks changes of identities or settings from {}: `vaultaire site \
                         status` shows why",
                        remote.name
                    ));
                }
                if are_from_notes && buckets.is_empty() && self.may_be_rebuilt().await? {
                    sender.unknown = Some(format!(
                        "this region has no objects, and {0} runs an older release and has not begun \
                         to send any: run `vaultaire replication remote set` in {0}",
                        remote.name
                    ));
                }
                sender.idle_ms = idle_ms;
                sender.is_degraded = is_degraded;
                sender.has_lost_data = has_lost_data && !buckets.is_empty();
                sender.is_from_notes = are_from_notes;
                sender.region = (!buckets.is_empty()).then_some(region);

                // A short backlog does not shrink if the sender cannot reach this region.
                let now = self.proposer.clock().now();
                let is_silent = noted_at
                    .is_some_and(|at| at < self.started || now.since_ms(at) >= BEHIND_MAX_MS);
                let absent_ms = self.absent_ms(remote, old_notes);

                for mut lag in buckets {
                    let received =
                        lag.received.drain(..).map(|writes| (lag.bucket.clone(), writes));
                    sender.received.extend(received);

                    let is_behind = has_lost_data
                        || lag.is_resynchronizing
                        || lag.is_refilling
                        || lag.lag_ms >= BEHIND_MAX_MS
                        || is_silent && lag.lag_ms > 0;

                    // Earlier failures must not make a bucket unreadable after every restart.
                    let has_failed = lag.failed_ms.is_some_and(|failed_ms| {
                        absent_ms.is_none_or(|absent_ms| failed_ms <= absent_ms)
                    });
                    if has_failed && !is_behind && lag.problem.is_empty() {
                        lag.problem =
                            "versions have failed or were skipped; `vaultaire replication \
                            status` there shows why"
                                .to_owned();
                    }

                    if is_behind || has_failed {
                        sender.lagging.extend(self.unless_allowed(lag).await?);
                    }
                }
            }
        }
        Ok(Sender { is_reachable: true, ..sender })
    }

    /// The longest time that the absence may have lasted. `None`: the sender has never sent a progress report.
    fn absent_ms(&self, remote: &Remote, old_notes: &[RecoveryPointNote]) -> Option<u64> {
        let now = self.proposer.clock().now();
        let notes = old_notes.iter().filter(|note| note.sender == remote.name);
        let silent_ms = notes.map(|note| now.since_ms(note.absent_since())).max()?;

        // Progress reports continue during a gap in the health checks, and do not show a quick restart.
        let unready_ms = self.state.lock().unready_ms(Instant::now());
        let stopped_ms = now.since_ms(self.started).saturating_add(SILENCE_MIN_MS);
        Some(silent_ms.max(unready_ms.unwrap_or(stopped_ms)))
    }

    /// Whether this cluster is declared to be one of several regions, and has no objects. A sender with an older
    /// release cannot report that it has objects for this cluster.
    async fn may_be_rebuilt(&self) -> Result<bool, Error> {
        if !self.requires_remote {
            return Ok(false);
        }

        let catalog = self.proposer.catalog();
        for bucket in queries::buckets(catalog, STALE, None, String::new(), BUCKETS_READ).await? {
            let first = ListVersions { bucket: bucket.id, limit: 1, ..ListVersions::default() };
            if !queries::list_versions(catalog, STALE, first).await?.items.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// None: an operator has allowed stale reads of the bucket.
    async fn unless_allowed(&self, lag: RemoteLag) -> Result<Option<Lagging>, Error> {
        let row = queries::bucket(self.proposer.catalog(), STALE, lag.bucket.clone()).await?;
        let row = row.filter(|row| row.phase != BucketPhase::Deleted);
        if row.as_ref().is_some_and(|row| self.allows_stale_reads(row)) {
            return Ok(None);
        }

        Ok(Some(Lagging {
            bucket: lag.bucket,
            exists: row.is_some(),
            can_be_held: row.is_some_and(|row| row.rules.has_replication),
            is_refilling: lag.is_refilling,
            problem: lag.problem,
        }))
    }

    fn allows_stale_reads(&self, bucket: &Bucket) -> bool {
        bucket.rules.stale_reads_until.is_some_and(|until| until > self.proposer.clock().now())
    }
}

#[async_trait]
impl Regions for Failback {
    async fn check_rules(
        &self,
        bucket: &Bucket,
        rules: &[ReplicationRule],
        of_owner: &[LinkId],
    ) -> Result<(), S3Error> {
        foreign::check_rules_of_client(self.proposer.catalog(), bucket, rules).await?;
        rules::check(self.proposer.catalog(), &self.clients, bucket, rules, of_owner).await
    }

    fn check_current(&self, bucket: &Bucket) -> Result<(), S3Error> {
        let is_held = self.state.lock().is_held(&bucket.name, Instant::now());
        if !is_held || self.allows_stale_reads(bucket) {
            return Ok(());
        }

        let message = "This region has not yet received the latest writes to the bucket; try again, \
            or read from another region.";
        Err(S3Error::with(Code::ServiceUnavailable, message))
    }

    fn idle_ms(&self) -> u64 {
        self.state.lock().reported_idle_ms(Instant::now())
    }

    fn is_degraded(&self) -> bool {
        self.state.lock().is_degraded()
    }

    async fn catch_up(&self, bucket: &Bucket) {
        let arrived = Instant::now();
        let Some(of) = self.state.lock().record_request(&bucket.name, arrived) else { return };
        if self.allows_stale_reads(bucket) {
            return;
        }

        let round = Arc::clone(of.rounds.lock().entry(bucket.id).or_default());
        let mut began = round.lock().await;
        if began.is_some_and(|began| began > arrived) {
            return;
        }
        let (now, senders) = (Instant::now(), of.senders.lock().clone());
        let request = RegionRequest::CatchUp { destination: bucket.name.clone() };
        let answers = join_all(
            senders.values().map(|region| region_clients::ask(&**region, request.clone())),
        )
        .await;
        *began = Some(now);
        for (remote, error) in
            senders.keys().zip(answers).filter_map(|(remote, answer)| Some((remote, answer.err()?)))
        {
            tracing::warn!(remote, bucket = %bucket.name, %error, "clients that fail back may read older versions than in the other region");
            if matches!(error, RegionError::Unreachable(_)) {
                of.senders.lock().remove(remote);
            }
        }
    }
}
