//! Moves objects between tiers. The command `SendToTier` only queues a move, as a *transition* row. The shard's leader
//! then copies the data, oldest request first. All pending work is in the catalog, so the worker can restart, and two
//! can overlap.
//!
//! `placement` copies each blob to as many backends of the tier as it needs there. One command then gives the blobs
//! their new copies and turns the former ones into garbage, for many parts at once. So a blob is never in two tiers,
//! and never has too few copies. Reads of the former copies can finish, since garbage stays readable for a while. In
//! some buckets, small objects are moved together in `packs`.

pub mod lane;
pub mod version_move;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_router::migration::Migrator;
use vaultaire_router::pack_tiers::PackTiers;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::metrics::GaugeShare;
use vaultaire_storage::backoff::Backoff;

use crate::data::DataContext;
use crate::data::limits::MoveLimits;
use crate::data::suspension::{self, AttemptError};
use crate::garbage::successors::track_sources;
use crate::packs::gathering::{Gathering, PlannedPack};
use crate::tiers::mover::lane::{Lane, LaneFilter};
use crate::tiers::mover::version_move::{MoveOutcome, ObjectMove};

pub const PAUSE: Duration = Duration::from_secs(1);

const PAGE: usize = 256;

/// How long a round lasts at most. The next round takes up shards that were idle, or are newly led.
const ROUND_MAX: Duration = Duration::from_secs(5);

/// Rounds follow each other without the worker's pause while a shard has more to move.
const ROUNDS_MAX: usize = 12;

const OBJECTS_IN_FLIGHT: usize = 8;

/// Small objects mostly wait for round trips and for the log, which commits many at once.
const SMALL_OBJECTS_IN_FLIGHT: usize = 32;
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// Pause before objects that could not be moved are tried again, doubled each time.
const REST_MIN: Duration = Duration::from_secs(5);
const REST_MAX: Duration = Duration::from_secs(300);
const BACKOFF: Backoff = Backoff::new(REST_MIN, REST_MAX);

/// Moves objects in every shard that this node leads.
#[derive(Debug)]
pub struct Mover {
    limits: Arc<MoveLimits>,
    /// `None`: objects that are still in the source bucket of a migration are not moved.
    migrator: Option<Migrator>,
    lane: Lane,
    /// The filter with which each shard's queue was read up to its current position.
    filter: Option<LaneFilter>,
    shards: BTreeMap<GroupId, ShardProgress>,
}

/// The position in a shard's queue of transitions.
#[derive(Debug)]
struct ShardProgress {
    after: u64,
    /// Why an object before this position could not be moved.
    blocked: Option<String>,
    /// The tiers to which a move before this position cannot go without an operator, each with the reason.
    blocked_tiers: BTreeMap<String, String>,
    /// The same for the previous pass over the queue, so that a problem does not disappear during each retry.
    formerly_blocked_tiers: BTreeMap<String, String>,
    /// When the queue is read from its start again, to retry those objects.
    retry_at: Option<Instant>,
    retry_pause: Duration,
    gathering: Gathering,
    suspended: u64,
    /// None: the mover of another lane reports the shard's suspended moves.
    suspended_gauge: Option<GaugeShare>,
}

impl ShardProgress {
    fn new(context: &DataContext, lane: Lane) -> Self {
        Self {
            after: 0,
            blocked: None,
            blocked_tiers: BTreeMap::new(),
            formerly_blocked_tiers: BTreeMap::new(),
            retry_at: None,
            retry_pause: REST_MIN,
            gathering: Gathering::default(),
            suspended: 0,
            suspended_gauge: (!lane.is_for_returns()).then(|| context.metrics.suspended_moves()),
        }
    }
}

impl Mover {
    pub fn new(limits: Arc<MoveLimits>) -> Self {
        Self { limits, migrator: None, lane: Lane::All, filter: None, shards: BTreeMap::new() }
    }

    pub fn in_lane(self, lane: Lane) -> Self {
        Self { lane, ..self }
    }

    pub fn with_origins(self, migrator: Migrator) -> Self {
        Self { migrator: Some(migrator), ..self }
    }

    /// Moves objects of all shards for up to `ROUNDS_MAX` rounds.
    pub async fn step(&mut self, context: &DataContext) {
        for _ in 0..ROUNDS_MAX {
            let until = Instant::now() + ROUND_MAX;
            self.round(context, until).await;
            context.metrics.health.set(self.lane.name(), self.problems());

            if Instant::now() < until {
                return;
            }
        }
    }

    fn problems(&self) -> Vec<Problem> {
        let of_shards = self.shards.values().flat_map(|progress| {
            progress.formerly_blocked_tiers.iter().chain(&progress.blocked_tiers)
        });

        let problems = BTreeMap::from_iter(of_shards).into_iter().map(|(tier, why)| {
            let message = format!("objects cannot move to tier {tier}: {why}");
            Problem::with_next_step(Code::MovesBlocked, tier, &message)
        });
        problems.collect()
    }

    /// Runs one round. Returns before `until` only if no shard can make progress.
    async fn round(&mut self, context: &DataContext, until: Instant) {
        self.shards.retain(|shard, _| (context.leads)(*shard));
        for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
            self.shards.entry(shard).or_insert_with(|| ShardProgress::new(context, self.lane));
        }
        if self.shards.is_empty() {
            return;
        }

        match LaneFilter::read(self.lane, context).await {
            Ok(filter) => self.follow(filter),
            Err(error) => {
                tracing::warn!(%error, "moves between tiers could not be processed; will retry");
                return;
            }
        }
        let Some(filter) = self.filter.as_ref().filter(|filter| !filter.takes_nothing()) else {
            return;
        };

        let (limits, migrator) = (&self.limits, self.migrator.as_ref());
        let steps = self.shards.iter_mut().map(|(shard, progress)| async move {
            let advanced = progress.advance(context, limits, migrator, filter, *shard, until);
            if let Err(error) = advanced.await {
                tracing::warn!(%shard, %error, "moves between tiers could not be processed; will retry");
            }
        });
        join_all(steps).await;
    }

    /// Starts the queues over if the filter has changed, since skipped moves may now be in this lane.
    fn follow(&mut self, filter: LaneFilter) {
        if self.filter.as_ref() == Some(&filter) {
            return;
        }

        self.filter = Some(filter);
        for progress in self.shards.values_mut() {
            progress.after = 0;
            progress.blocked_tiers.clear();
            progress.formerly_blocked_tiers.clear();
        }
    }
}

impl ShardProgress {
    async fn advance(
        &mut self,
        context: &DataContext,
        limits: &MoveLimits,
        migrator: Option<&Migrator>,
        filter: &LaneFilter,
        shard: GroupId,
        until: Instant,
    ) -> Result<(), Error> {
        let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
        while Instant::now() < until && (context.leads)(shard) {
            let status = queries::cluster_status(catalog, stale).await?;
            let mut page = queries::transitions(catalog, stale, shard, self.after, PAGE).await?;
            context.metrics.transitions_left(shard, page.underway.objects);
            self.note_suspended(page.underway.suspended);

            if status.transitions_paused_at.is_some() {
                return Ok(());
            }
            let Some(&(last, _)) = page.rows.last() else {
                let quiet = self.gathering.take_quiet(limits.pack_quiet);
                self.send_packs(context, limits, shard, quiet).await;
                self.end(shard);
                return Ok(());
            };

            page.rows.retain(|(_, row)| filter.takes(row));
            if page.rows.is_empty() {
                self.after = last;
                continue;
            }

            track_sources(context, shard).await?;
            let (_, tiers) = queries::tiers(catalog, stale).await?;
            let archives = tiers.into_iter().filter_map(|tier| {
                let class = tier.archive_class()?;
                Some((tier.name, class))
            });
            let archives: BTreeMap<String, &str> = archives.collect();
            let backends = queries::backends(catalog, stale).await?;
            let ids = |has: &dyn Fn(&BackendRow) -> bool| -> BTreeSet<BackendId> {
                backends.iter().filter(|row| has(row)).map(|row| row.id).collect()
            };
            let emptied = ids(&|row| row.keeps_garbage);
            let archived = ids(&|row| archives.contains_key(row.tier()));
            let pack_tiers = &PackTiers::read(catalog, &context.targets).await?;
            let are_small = page.rows.iter().all(|(_, row)| row.size_bytes <= SMALL_BYTES_MAX);
            let in_flight = if are_small { SMALL_OBJECTS_IN_FLIGHT } else { OBJECTS_IN_FLIGHT };
            let moves = page.rows.into_iter().map(|(transition, row)| {
                let archive = archives.get(&row.tier).copied();
                let (emptied, archives) = (&emptied, &archived);
                ObjectMove {
                    context,
                    limits,
                    migrator,
                    shard,
                    transition,
                    row,
                    archive,
                    archives,
                    emptied,
                    pack_tiers,
                }
                .run()
                .map(move |outcome| (transition, outcome))
            });
            let moves: Vec<_> = moves.collect();
            let mut outcomes = stream::iter(moves).buffer_unordered(in_flight);
            let mut packs = self.gathering.take_overdue();
            let mut failed = Vec::new();
            while let Some((transition, outcome)) = outcomes.next().await {
                match outcome {
                    MoveOutcome::Finished => {}
                    MoveOutcome::Retry(why) => self.blocked = Some(why),
                    MoveOutcome::Blocked { tier, why } => {
                        self.blocked = Some(why.clone());
                        self.blocked_tiers.insert(tier, why);
                    }
                    MoveOutcome::Failed(failure) => failed.push((transition, failure)),
                    MoveOutcome::Joins(member, to) => {
                        packs.extend(self.gathering.add(transition, *member, to))
                    }
                }
            }

            let failed: Vec<_> =
                failed.iter().map(|(number, failure)| (*number, failure)).collect();
            self.record_failures(context, shard, &failed).await;
            self.send_packs(context, limits, shard, packs).await;
            self.after = last;
        }
        Ok(())
    }

    fn note_suspended(&mut self, suspended: u64) {
        if let Some(gauge) = &mut self.suspended_gauge {
            gauge.replace(suspended);
        }

        // Moves that were resumed do not wait for the rest of a pause.
        if std::mem::replace(&mut self.suspended, suspended) > suspended {
            self.retry_at = Some(Instant::now());
        }
    }

    async fn send_packs(
        &mut self,
        context: &DataContext,
        limits: &MoveLimits,
        shard: GroupId,
        packs: Vec<PlannedPack>,
    ) {
        for pack in packs {
            let transitions = pack.transitions();
            if let Err(failure) = pack.send(context, limits, shard).await {
                // The failure is counted only for members that did not move, since the others have no transition row
                // left.
                let failed: Vec<_> =
                    transitions.into_iter().map(|number| (number, &failure)).collect();
                self.record_failures(context, shard, &failed).await;
            }
        }
    }

    async fn record_failures(
        &mut self,
        context: &DataContext,
        shard: GroupId,
        failed: &[(u64, &AttemptError)],
    ) {
        let Some((_, last)) = failed.last() else { return };
        self.blocked = Some(last.error.to_string());

        // Returning the error would repeat the page at the next step, without a pause.
        if let Err(error) = suspension::record(&context.proposer, shard, failed).await {
            tracing::warn!(%shard, %error, "failed moves were not counted");
        }
    }

    /// Called at the end of the queue. New transitions are appended there. Those that failed are
    /// retried from the start of the queue after a pause.
    fn end(&mut self, shard: GroupId) {
        self.formerly_blocked_tiers.clear();

        if let Some(retry_at) = self.retry_at {
            if retry_at <= Instant::now() {
                self.formerly_blocked_tiers = std::mem::take(&mut self.blocked_tiers);
                (self.after, self.blocked, self.retry_at) = (0, None, None);
            }
            return;
        }
        match self.blocked.take() {
            None => self.retry_pause = REST_MIN,
            Some(why) => {
                tracing::warn!(%shard, why, "some objects cannot move to their tier yet; will retry");
                self.retry_at = Some(Instant::now() + self.retry_pause);
                self.retry_pause = BACKOFF.after(self.retry_pause);
            }
        }
    }
}
