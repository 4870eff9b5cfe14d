//! The state machine of failback. It decides from health checks and from the reports of other regions whether this
//! region is ready for clients, and does no I/O. An *absence* is a period in which clients may have written elsewhere,
//! and a *sender* is a region that replicates to this one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::BucketName;
use vaultaire_proto::region::ReceivedWrites;
use vaultaire_proto::row::replication::{RecoveryPointNote, Remote};
use vaultaire_storage::region::Region;

use super::Return;
use super::checks::Checks;

/// How long requests wait for other regions after this one becomes ready. Load balancers have switched by then.
const RETURN: Duration = Duration::from_secs(20);
/// A bucket is stalled if its sender has reported a problem for this long.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// A node without a request for this long is assumed to have no clients.
const UNUSED_AFTER_MS: u64 = 10_000;
/// How often a ready node asks the other regions: while all is well, and while it waits for one.
const LOOK_CALM: Duration = Duration::from_secs(5);
const LOOK_ALERT: Duration = Duration::from_secs(1);
/// A sender with an older release is asked rarely: it answers every query with an error, which may alert its operators.
const LOOK_OLDER: Duration = Duration::from_secs(10 * 60);
/// How long an absence waits for health to show whether all objects can be read. A scan of a large cluster takes
/// hours, but finds widespread damage in its first pages.
const HEALTH_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long an absence waits for a sender that has a backlog and stops responding, since it may only be restarting.
const RESTART_WAIT: Duration = Duration::from_secs(30);
/// The most lagging buckets that the response to a health check names.
const NAMED_MAX: usize = 5;

/// The results of one round of queries to the other regions.
#[derive(Debug, Default)]
pub struct Observation {
    pub senders: Vec<Sender>,
    /// This cluster has no bucket.
    pub is_empty: bool,
    /// Another region could serve, and health may not show yet that objects here cannot be read.
    pub is_health_pending: bool,
    /// This region has an obstacle, or lacks objects.
    pub is_degraded: bool,
    /// Why this region takes no clients, whatever the senders report.
    pub obstacle: Option<String>,
    /// The same, if another site has removed this one.
    pub removal: Option<String>,
}

#[derive(Debug, Default)]
pub struct Sender {
    pub name: String,
    pub is_reachable: bool,
    /// Present if it replicates to this region.
    pub region: Option<Arc<dyn Region>>,
    /// Why its backlog is unknown.
    pub unknown: Option<String>,
    /// The sender has delivered data that this region no longer has, and has not begun to send it again.
    pub has_lost_data: bool,
    /// The metadata records that this region has not received all lost data from the sender yet.
    pub awaits_refill: bool,
    pub is_from_notes: bool,
    /// The sender has an obstacle, or lacks objects.
    pub is_degraded: bool,
    /// The time since the sender's last client request.
    pub idle_ms: u64,
    pub lagging: Vec<Lagging>,
    /// The sender's recovery points for the writes of third sites.
    pub received: Vec<(BucketName, ReceivedWrites)>,
    /// Describes writes of an unreachable third site that the sender has, and this region lacks.
    pub missed_writes: Option<String>,
}

impl Sender {
    fn is_caught_up(&self) -> bool {
        self.doubts().next().is_none() && self.lagging.is_empty()
    }

    /// Why this region may lack writes that no backlog of the sender shows.
    pub fn doubts(&self) -> impl Iterator<Item = String> {
        self.unknown.iter().chain(&self.missed_writes).cloned()
    }
}

/// A bucket here that lacks writes of a sender.
#[derive(Debug)]
pub struct Lagging {
    pub bucket: BucketName,
    pub exists: bool,
    /// Only buckets with replication rules take part in failback. Others are one-way copies.
    pub can_be_held: bool,
    pub is_refilling: bool,
    pub problem: String,
}

#[derive(Debug)]
enum Phase {
    Away {
        why: String,
    },
    /// This region has caught up, but no health check has reported that yet.
    CaughtUp(Arc<Return>),
    Returning {
        until: Instant,
        of: Arc<Return>,
    },
    Home,
}

impl Default for Phase {
    fn default() -> Self {
        let why = "other regions have not yet been queried for what was written there";
        Self::Away { why: why.to_owned() }
    }
}

#[derive(Debug, Default)]
pub struct State {
    phase: Phase,
    /// Counts absences, so that an observation from before one does not end it.
    absence: u64,
    checks: Checks,
    last_request: Option<Instant>,
    /// When a health check was last answered with 200.
    last_ready: Option<Instant>,
    next_look: Option<Instant>,
    /// The senders' progress reports, as of the first observation of an absence.
    old_notes: Option<Vec<RecoveryPointNote>>,
    /// Whether each remote was reachable at the last observation.
    reachable: BTreeMap<String, bool>,
    /// Since when each sender has reported a problem for a lagging bucket.
    problems_since: BTreeMap<(String, BucketName), Instant>,
    /// The senders whose data this region has lost. Until they have sent it again, failback waits even for
    /// their stalled buckets, and even while they are unreachable. The metadata cannot record this during an upgrade.
    recovering_from: BTreeSet<String>,
    /// Since when the current absence has waited for health.
    health_pending_since: Option<Instant>,
    /// The stalled buckets that the last absence did not wait for, each with its description.
    held: BTreeMap<BucketName, String>,
    /// The last observed reason why another site has removed this one.
    removal: Option<String>,
    /// As of the last observation.
    is_degraded: bool,
    /// The last observed [`Sender::missed_writes`].
    missed_writes: Option<String>,
    /// When each sender last prolonged the current absence with a backlog.
    behind_at: BTreeMap<String, Instant>,
}

impl State {
    pub fn absence(&self) -> u64 {
        self.absence
    }

    pub fn leave(&mut self) {
        self.phase = Phase::default();
        self.absence += 1;
        self.old_notes = None;
        self.health_pending_since = None;
    }

    /// Returns whether the check ends a gap, so that the other regions have to be asked again.
    pub fn record_check(&mut self, now: Instant) -> bool {
        let begins_absence = self.checks.record(now) && !matches!(self.phase, Phase::Away { .. });
        if begins_absence {
            self.leave();
        }
        begins_absence
    }

    pub fn answer(&mut self, now: Instant) -> Result<(), String> {
        match &self.phase {
            Phase::Away { why } => return Err(why.clone()),
            Phase::CaughtUp(of) => {
                self.phase = Phase::Returning { until: now + RETURN, of: Arc::clone(of) };
            }
            Phase::Returning { .. } | Phase::Home => {}
        }

        self.last_ready = Some(now);
        Ok(())
    }

    /// For how long a load balancer may have sent clients elsewhere. None: it has never sent any here.
    pub fn unready_ms(&self, now: Instant) -> Option<u64> {
        self.last_ready.map(|at| u64::try_from((now - at).as_millis()).unwrap_or(u64::MAX))
    }

    /// Records a client's request, and returns the wait that applies to it while clients return.
    pub fn record_request(&mut self, bucket: &BucketName, now: Instant) -> Option<Arc<Return>> {
        self.last_request = Some(now);
        match &self.phase {
            Phase::Returning { until, of } if now < *until && !self.held.contains_key(bucket) => {
                Some(Arc::clone(of))
            }
            Phase::Away { .. } | Phase::CaughtUp(_) | Phase::Returning { .. } | Phase::Home => None,
        }
    }

    /// The idle time to report to other regions. A stray request during catch-up does not mean that the clients are
    /// here.
    pub fn reported_idle_ms(&self, now: Instant) -> u64 {
        if matches!(self.phase, Phase::Away { .. }) { u64::MAX } else { self.idle_ms(now) }
    }

    fn idle_ms(&self, now: Instant) -> u64 {
        let idle = self.last_request.map(|at| now - at);
        idle.and_then(|idle| u64::try_from(idle.as_millis()).ok()).unwrap_or(u64::MAX)
    }

    pub fn is_held(&self, bucket: &BucketName, now: Instant) -> bool {
        self.held.contains_key(bucket) && self.has_failed_back(now)
    }

    pub fn problems(&self, now: Instant) -> Vec<String> {
        let held = self.held.values().filter(|_| self.has_failed_back(now));
        let missed_writes = self.missed_writes.iter().filter(|_| self.has_failed_back(now));
        held.chain(missed_writes).chain(&self.removal).cloned().collect()
    }

    /// Whether a load balancer sends clients here. A single manual check must not make a bucket unreadable.
    fn has_failed_back(&self, now: Instant) -> bool {
        matches!(self.phase, Phase::Returning { .. } | Phase::Home) && self.checks.are_arriving(now)
    }

    pub fn old_notes(&mut self, notes: Vec<RecoveryPointNote>) -> Vec<RecoveryPointNote> {
        self.old_notes.get_or_insert(notes).clone()
    }

    /// A region that waits for the writes of a third site is no alternative. Otherwise the region that has those writes
    /// could in turn wait for this one, because it lacks some objects.
    pub fn is_degraded(&self) -> bool {
        self.is_degraded || self.missed_writes.is_some() && matches!(self.phase, Phase::Away { .. })
    }

    pub fn is_recovering(&self, sender: &str) -> bool {
        self.recovering_from.contains(sender)
    }

    /// The senders whose refill has begun (`true`) or ended, if the metadata does not record that yet.
    pub fn refill_changes(&self, observation: &Observation) -> Vec<(String, bool)> {
        let changes = observation.senders.iter().filter_map(|sender| {
            let is_awaited = !sender.is_caught_up()
                && (self.is_recovering(&sender.name)
                    || self.shows_loss(sender, observation.is_empty));
            (is_awaited != sender.awaits_refill).then(|| (sender.name.clone(), is_awaited))
        });
        changes.collect()
    }

    pub fn needs_look(&mut self, remotes: &[Remote], now: Instant) -> bool {
        if matches!(self.phase, Phase::Returning { until, .. } if until <= now) {
            self.phase = Phase::Home;
        }
        if matches!(self.phase, Phase::Away { .. }) || remotes.iter().any(|one| one.awaits_refill) {
            return true;
        }

        // Without health checks, the next one ends a gap and asks anyway.
        let is_watched = self.checks.are_arriving(now);
        let has_new_remote = remotes.iter().any(|one| !self.reachable.contains_key(&one.name));
        let is_due = !self.reachable.is_empty() && self.next_look.is_none_or(|at| at <= now);
        has_new_remote || is_watched && is_due
    }

    pub fn observe(&mut self, absence: u64, observation: Observation, now: Instant) {
        if absence != self.absence {
            return;
        }

        let Observation { senders, is_empty, is_health_pending, is_degraded, obstacle, removal } =
            observation;
        self.is_degraded = is_degraded;
        self.missed_writes = senders.iter().find_map(|sender| sender.missed_writes.clone());
        self.removal.clone_from(&removal);
        self.note_problems(&senders, now);
        let lost = senders.iter().filter(|sender| self.shows_loss(sender, is_empty));
        let lost: Vec<String> = lost.map(|sender| sender.name.clone()).collect();
        let has_lost_data = !lost.is_empty();
        let is_stale = senders.iter().any(|sender| self.shows_missed_outage(sender, now));
        self.recovering_from.extend(lost);
        self.reachable = senders.iter().map(|one| (one.name.clone(), one.is_reachable)).collect();

        if let Some(why) = removal.or(obstacle) {
            self.phase = Phase::Away { why };
        } else if is_health_pending && self.waits_for_health(now) {
            let why = "it is not yet known whether all objects in this region can be read";
            self.phase = Phase::Away { why: why.to_owned() };
        } else if has_lost_data || is_stale || matches!(self.phase, Phase::Away { .. }) {
            self.decide(&senders, now);
        } else {
            let lagging = senders.iter().flat_map(|sender| &sender.lagging);
            let lagging: BTreeSet<_> = lagging.map(|one| &one.bucket).collect();
            self.held.retain(|bucket, _| lagging.contains(bucket));
        }

        let pause = if !self.held.is_empty() || senders.iter().any(|one| !one.is_reachable) {
            LOOK_ALERT
        } else if senders.iter().any(|sender| sender.is_from_notes) {
            LOOK_OLDER
        } else {
            LOOK_CALM
        };
        self.next_look = Some(now + pause);
    }

    /// Unknown health prolongs an absence, but does not begin one.
    fn waits_for_health(&mut self, now: Instant) -> bool {
        matches!(self.phase, Phase::Away { .. })
            && now - *self.health_pending_since.get_or_insert(now) < HEALTH_WAIT_MAX
    }

    fn note_problems(&mut self, senders: &[Sender], now: Instant) {
        let former = std::mem::take(&mut self.problems_since);
        for sender in senders {
            for lagging in sender.lagging.iter().filter(|one| !one.problem.is_empty()) {
                let name = (sender.name.clone(), lagging.bucket.clone());
                let since = former.get(&name).copied().unwrap_or(now);
                self.problems_since.insert(name, since);
            }
        }
    }

    /// Whether this region has lost data that a sender had delivered. That the sender is resending versions may only
    /// mean one re-created bucket, unless the remote is being added to a running cluster, as after a rebuild.
    fn shows_loss(&self, sender: &Sender, is_empty: bool) -> bool {
        let is_new = self.next_look.is_some() && !self.reachable.contains_key(&sender.name);
        let is_refilling = sender.lagging.iter().any(|one| one.is_refilling);

        sender.awaits_refill && !sender.is_caught_up()
            || sender.has_lost_data && !sender.lagging.is_empty()
            || is_refilling && (is_new || is_empty)
    }

    /// Whether a sender has writes that this region has missed, and the clients were there. A backlog counts when its
    /// sender is reachable again, which detects an outage during which health checks from within the site continued.
    /// The writes of a third site count at every observation, because no backlog will deliver them.
    fn shows_missed_outage(&self, sender: &Sender, now: Instant) -> bool {
        let was_unreachable = self.reachable.get(&sender.name) == Some(&false);
        let were_clients_there = self.idle_ms(now) >= UNUSED_AFTER_MS.max(sender.idle_ms);

        // A backlog with a problem, such as that of a restored region, is not due to the outage.
        let has_backlog = sender.lagging.iter().any(|one| one.problem.is_empty());
        were_clients_there && (was_unreachable && has_backlog || sender.missed_writes.is_some())
    }

    /// Ends the absence if only stalled buckets are behind.
    fn decide(&mut self, senders: &[Sender], now: Instant) {
        let mut reasons: Vec<String> = senders.iter().flat_map(Sender::doubts).collect();
        let mut held = BTreeMap::new();
        for sender in senders {
            let behind_at = self.behind_at.get(&sender.name);
            if !sender.is_reachable && behind_at.is_some_and(|at| now - *at < RESTART_WAIT) {
                reasons.push(format!(
                    "{} has writes for this region, and has stopped responding: waiting up to {} \
                     seconds for it",
                    sender.name,
                    RESTART_WAIT.as_secs()
                ));
            }

            if sender.missed_writes.is_some() {
                self.behind_at.insert(sender.name.clone(), now);
            }

            let is_recovering = self.is_recovering(&sender.name);
            for lagging in &sender.lagging {
                let since = self.problems_since.get(&(sender.name.clone(), lagging.bucket.clone()));
                let is_stalled = since.is_some_and(|since| now - *since >= STALLED_AFTER);
                if is_recovering || !is_stalled {
                    reasons.push(lagging.reason(sender));
                    self.behind_at.insert(sender.name.clone(), now);
                } else {
                    held.insert(lagging.bucket.clone(), lagging.problem_while_held(sender));
                }
            }
        }

        if !reasons.is_empty() {
            reasons.dedup();
            let others = reasons.len().saturating_sub(NAMED_MAX);
            reasons.truncate(NAMED_MAX);
            reasons.extend((others > 0).then(|| format!("and {others} more")));
            if senders.iter().flat_map(|sender| &sender.lagging).any(|one| one.exists) {
                let command = "vaultaire replication allow-stale-reads BUCKET";
                reasons.push(format!("`{command}` stops waiting for a bucket"));
            }
            self.phase = Phase::Away { why: reasons.join("; ") };
            return;
        }

        for problem in held.values() {
            tracing::warn!(problem, "failback does not wait for a stalled bucket");
        }
        let regions =
            senders.iter().filter_map(|one| Some((one.name.clone(), one.region.clone()?)));
        let senders = Mutex::new(regions.collect());
        self.phase = Phase::CaughtUp(Arc::new(Return { senders, ..Return::default() }));
        self.recovering_from.clear();
        self.behind_at.clear();
        self.health_pending_since = None;
        self.held = held;
    }
}

impl Lagging {
    pub fn reason(&self, sender: &Sender) -> String {
        let Self { bucket, problem, .. } = self;
        let region = &sender.name;
        if !self.exists {
            format!(
                "{region} replicates to the bucket {bucket}, which does not exist here: create it, \
                 or stop that replication"
            )
        } else if sender.has_lost_data {
            format!(
                "bucket {bucket} has lost data, and {region} has not begun to send it again: \
                 `vaultaire replication status` there shows why"
            )
        } else if problem.is_empty() {
            format!("bucket {bucket} lacks writes that were made in {region}")
        } else {
            format!("bucket {bucket} lacks writes that were made in {region}: {problem}")
        }
    }

    fn problem_while_held(&self, sender: &Sender) -> String {
        let reason = self.reason(sender);
        if !self.can_be_held {
            return reason;
        }

        format!(
            "{reason}; this node refuses to read the bucket until it has caught up, or until \
             `vaultaire replication allow-stale-reads {}`",
            self.bucket
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// A node whose load balancer checks it every second.
    struct Node {
        state: State,
        now: Instant,
    }

    impl Node {
        fn ready() -> Self {
            let mut node = Self { state: State::default(), now: Instant::now() };
            node.second(current()).unwrap();
            node
        }

        fn second(&mut self, sender: Sender) -> Result<(), String> {
            self.now += Duration::from_secs(1);
            self.state.record_check(self.now);
            let observation = Observation { senders: vec![sender], ..Observation::default() };
            self.state.observe(self.state.absence(), observation, self.now);
            self.state.answer(self.now)
        }
    }

    fn photos() -> BucketName {
        BucketName::parse("photos").unwrap()
    }

    fn current() -> Sender {
        Sender { name: "us".to_owned(), is_reachable: true, ..Sender::default() }
    }

    fn unreachable() -> Sender {
        Sender { is_reachable: false, ..current() }
    }

    fn behind(problem: &str) -> Sender {
        let lagging = Lagging {
            bucket: photos(),
            exists: true,
            can_be_held: true,
            is_refilling: false,
            problem: problem.to_owned(),
        };
        Sender { lagging: vec![lagging], ..current() }
    }

    fn with_missed_writes() -> Sender {
        Sender { missed_writes: Some("missed".to_owned()), ..current() }
    }

    #[test]
    fn a_restart_of_the_site_with_the_writes_of_a_third_does_not_end_the_wait() {
        let mut node = Node { state: State::default(), now: Instant::now() };

        node.second(with_missed_writes()).unwrap_err();
        node.second(unreachable()).unwrap_err();
        node.second(current()).unwrap();
    }

    #[test]
    fn a_node_without_clients_leaves_whenever_it_learns_of_missed_writes() {
        let mut node = Node::ready();
        node.second(current()).unwrap();

        assert_eq!(node.second(with_missed_writes()).unwrap_err(), "missed");
        assert!(node.state.is_degraded());

        node.second(current()).unwrap();
        assert!(!node.state.is_degraded());
    }

    #[test]
    fn a_node_with_clients_reports_missed_writes_and_leaves_after_its_clients() {
        let mut node = Node::ready();
        node.state.record_request(&photos(), node.now);

        for _ in 1..UNUSED_AFTER_MS / 1000 {
            node.second(with_missed_writes()).unwrap();
            assert_eq!(node.state.problems(node.now), ["missed"]);
            assert!(!node.state.is_degraded());
        }
        node.second(with_missed_writes()).unwrap_err();
    }

    #[test]
    fn after_a_partition_only_a_node_with_clients_stays_ready() {
        for has_clients in [true, false] {
            let mut node = Node::ready();
            for _ in 0..30 {
                node.second(unreachable()).unwrap();
                if has_clients {
                    node.state.record_request(&photos(), node.now);
                }
            }

            assert_eq!(node.second(behind("")).is_ok(), has_clients);
            node.second(current()).unwrap();
        }
    }

    #[test]
    fn an_idle_survivor_stays_ready_beside_a_region_that_has_been_idle_for_longer() {
        for (idle_ms, problem, is_ready) in
            [(u64::MAX, "", true), (60_000, "", true), (15_000, "", false), (0, "paused", true)]
        {
            let mut node = Node::ready();
            node.state.record_request(&photos(), node.now);
            for _ in 0..30 {
                node.second(unreachable()).unwrap();
            }

            let returned = Sender { idle_ms, ..behind(problem) };
            assert_eq!(node.second(returned).is_ok(), is_ready, "{idle_ms} {problem}");
        }
    }

    #[test]
    fn a_region_that_is_away_reports_no_clients() {
        let mut node = Node::ready();
        node.state.record_request(&photos(), node.now);
        assert_eq!(node.state.reported_idle_ms(node.now), 0);

        node.state.leave();
        assert_eq!(node.state.reported_idle_ms(node.now), u64::MAX);
    }

    #[test]
    fn a_stalled_bucket_is_held_until_it_catches_up_or_its_sender_is_gone() {
        for end in [current(), unreachable()] {
            let mut node = Node::ready();
            node.state.leave();
            for _ in 0..STALLED_AFTER.as_secs() {
                assert!(node.second(behind("quota")).unwrap_err().contains("photos"));
            }
            node.second(behind("quota")).unwrap();
            assert!(node.state.is_held(&photos(), node.now));

            node.second(end).unwrap();
            assert!(!node.state.is_held(&photos(), node.now));
        }
    }

    #[test]
    fn a_region_that_lost_data_waits_for_stalled_buckets_too() {
        let mut node = Node::ready();
        node.second(Sender { has_lost_data: true, ..behind("") }).unwrap_err();
        for _ in 0..60 {
            node.second(behind("no such bucket")).unwrap_err();
        }
        node.second(current()).unwrap();
    }

    #[test]
    fn a_refill_is_recorded_until_its_sender_has_caught_up() {
        let node = Node::ready();
        let changes = |sender| {
            let observation = Observation { senders: vec![sender], ..Observation::default() };
            node.state.refill_changes(&observation)
        };

        assert_eq!(changes(behind("")), []);
        assert_eq!(changes(Sender { has_lost_data: true, ..behind("") }), [("us".into(), true)]);
        assert_eq!(changes(Sender { awaits_refill: true, ..behind("quota") }), []);
        assert_eq!(changes(Sender { awaits_refill: true, ..current() }), [("us".into(), false)]);
    }

    #[test]
    fn a_region_that_is_behind_waits_for_the_restart_of_its_sender_but_not_for_longer() {
        let mut node = Node::ready();
        node.state.leave();
        node.second(behind("")).unwrap_err();

        for _ in 1..RESTART_WAIT.as_secs() {
            assert!(node.second(unreachable()).unwrap_err().contains("stopped responding"));
        }
        node.second(unreachable()).unwrap();
    }

    #[test]
    fn unknown_health_prolongs_an_absence_for_a_limited_time() {
        let mut node = Node::ready();
        let answer = |node: &mut Node, elapsed| {
            let observation = Observation { is_health_pending: true, ..Observation::default() };
            node.state.observe(node.state.absence(), observation, node.now + elapsed);
            node.state.answer(node.now + elapsed)
        };
        answer(&mut node, Duration::ZERO).unwrap();

        node.state.leave();
        answer(&mut node, Duration::ZERO).unwrap_err();
        answer(&mut node, HEALTH_WAIT_MAX / 2).unwrap_err();
        answer(&mut node, HEALTH_WAIT_MAX).unwrap();
    }

    #[test]
    fn an_answer_from_before_an_absence_does_not_end_it() {
        let mut node = Node::ready();
        let absence = node.state.absence();
        node.state.leave();

        node.state.observe(absence, Observation::default(), node.now);
        node.state.answer(node.now).unwrap_err();
    }
}
