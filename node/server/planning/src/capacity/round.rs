//! One round of tiering by capacity: measures a tier that is above its watermark, selects its least-read versions, and
//! queues their moves to the watermark's destination tier. If nothing can move, the round reports why.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::objects::parse_key;
use vaultaire_data::buckets;
use vaultaire_data::data::DataContext;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_learner::stock::Stock;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{SendToTier, Target, shard_of};
use vaultaire_proto::row::watermark::Watermark;
use vaultaire_proto::row::{Bucket, ClusterStatus};
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, Response};

use super::ReadHistory;
use super::fill::Fill;
use super::ranking::{self, RankedVersion};
use super::scan::{Findings, Scanner};
use crate::learning::stock::PlannedVersion;

const SENDS_IN_FLIGHT: usize = 32;

/// If this many moves are failing, with twice the bytes that must leave, the cause is not in single objects. Queuing
/// other objects in their place would eventually queue the whole tier.
const STUCK_OBJECTS_MAX: u64 = 10;

pub struct Round<'step> {
    pub context: &'step DataContext,
    pub history: &'step ReadHistory,
    pub limits: &'step MoveLimits,
    pub watermark: &'step Watermark,
    /// The time that the round has spent reading the catalog and the access log.
    pub reading: Duration,
}

pub enum RoundOutcome {
    Queued,
    /// The round has queued its maximum number of versions, so another round must follow.
    QueuedPart,
    /// Earlier moves and garbage collection will free enough.
    Underway,
    /// Why the tier stays full, and what to do.
    Blocked(String),
}

impl Round<'_> {
    pub async fn run(&mut self) -> Result<RoundOutcome, Error> {
        let began = Instant::now();
        let selected = self.select().await;
        self.reading = began.elapsed();

        let (buckets, versions) = match selected? {
            Ok(selected) => selected,
            Err(outcome) => return Ok(outcome),
        };

        let Watermark { tier, to, .. } = self.watermark;
        tracing::info!(
            tier,
            to,
            objects = versions.len(),
            "a tier is above its watermark; moving its least-read objects"
        );

        let sends: Vec<_> = versions.iter().map(|version| self.send(&buckets, version)).collect();
        stream::iter(sends).buffer_unordered(SENDS_IN_FLIGHT).try_collect::<()>().await?;
        let is_full = versions.len() >= ranking::VERSIONS_MAX;
        Ok(if is_full { RoundOutcome::QueuedPart } else { RoundOutcome::Queued })
    }

    /// The versions to send, or why there are none.
    async fn select(
        &self,
    ) -> Result<Result<(Vec<Bucket>, Vec<RankedVersion>), RoundOutcome>, Error> {
        let Self { context, history, watermark, .. } = *self;
        let status =
            queries::cluster_status(context.proposer.catalog(), Consistency::Stale).await?;

        let fill = Fill::measure(context, &watermark.tier).await?;
        if fill.excess_bytes(watermark, 0) == 0 {
            return Ok(Err(awaiting_garbage(context, &status, &fill, watermark).await?));
        }
        if let Some(obstacle) = self.obstacle(&status).await? {
            return Ok(Err(RoundOutcome::Blocked(obstacle)));
        }

        let mut buckets = buckets::all(&context.proposer).await?;
        buckets.retain(|row| Some(row.id) != status.log_bucket);
        let backends = &fill.usage.backends;
        let clock = history.clock;
        let scanner = Scanner { context, watermark, backends, buckets: &buckets, clock };
        let (stock, findings) = scanner.run().await?;

        // Measured again, since moves that ended during the scan have left garbage.
        let fill = Fill::measure(context, &watermark.tier).await?;
        let excess_bytes = fill.excess_bytes(watermark, findings.leaving_bytes);
        if excess_bytes == 0 {
            return Ok(Err(RoundOutcome::Underway));
        }

        let is_failing =
            findings.stuck_objects >= STUCK_OBJECTS_MAX && findings.stuck_bytes / 2 >= excess_bytes;
        let has_none = stock.records().next().is_none();
        if is_failing || has_none {
            return Ok(Err(RoundOutcome::Blocked(explain(findings, &watermark.to))));
        }

        let versions = self.rank(stock, &buckets, excess_bytes).await?;
        Ok(Ok((buckets, versions)))
    }

    /// Returns the reason why no object can move at all, if there is one.
    async fn obstacle(&self, status: &ClusterStatus) -> Result<Option<String>, Error> {
        if status.transitions_paused_at.is_some() {
            return Ok(Some("moves are paused; run `vaultaire tier resume`".to_owned()));
        }

        // The name of a tier whose backends were removed can be given to an archive.
        let to = &self.watermark.to;
        let (_, tiers) =
            queries::tiers(self.context.proposer.catalog(), Consistency::Stale).await?;
        let is_archive =
            tiers.iter().any(|tier| tier.name == *to && tier.archive_class().is_some());
        Ok(is_archive.then(|| {
            format!("{to} is an archive; choose another tier with `vaultaire tier watermark`")
        }))
    }

    async fn rank(
        &self,
        stock: Stock,
        buckets: &[Bucket],
        wanted_bytes: u64,
    ) -> Result<Vec<RankedVersion>, Error> {
        let ReadHistory { objects, digests, clock, lock } = self.history;
        let digest = {
            let _not_while_the_log_changes = lock.lock().await;
            digests.of_cluster(objects).await?
        };

        let names: Vec<String> = buckets.iter().map(|row| row.name.to_string()).collect();
        let now_s = clock.of(objects.proposer.clock().now()).0 / 1000;
        blocking::run(move || ranking::least_used(&stock, &digest, &names, now_s, wanted_bytes))
            .await
    }

    async fn send(&self, buckets: &[Bucket], ranked: &RankedVersion) -> Result<(), Error> {
        self.limits.commands.take(1).await;
        if !(self.context.leads)(GroupId::CONTROL) {
            return Ok(());
        }

        let proposer = &self.context.proposer;
        let bucket = &buckets[ranked.bucket as usize];
        let key = parse_key(&ranked.key)?;
        let shard = shard_of(bucket.id, &key, proposer.catalog().cluster().shards);
        let PlannedVersion { version, transition, .. } = PlannedVersion::of(ranked.handle);

        let send = SendToTier {
            target: Target { bucket: bucket.id, bucket_generation: bucket.generation, key },
            version,
            tier: self.watermark.to.clone(),
            after: transition,
            risk_nano_usd: None,
        };
        match proposer.commit(shard, Operation::SendToTier { send, rule: None }).await? {
            Response::SentToTier { .. } => {
                self.context.metrics.queued_by_watermark(ranked.size_bytes)
            }
            // The object or its bucket has changed. The next round sees the new state.
            Response::Rejected(
                Rejection::Superseded
                | Rejection::NoSuchVersion
                | Rejection::NoSuchBucket
                | Rejection::StaleConfig
                | Rejection::ConfigAhead,
            ) => {}
            other => return Err(unexpected(&ranked.key, "send to tier", other)),
        }
        Ok(())
    }
}

/// The outcome for a tier that is above its watermark only because of garbage. More moves would free nothing sooner.
async fn awaiting_garbage(
    context: &DataContext,
    status: &ClusterStatus,
    fill: &Fill,
    watermark: &Watermark,
) -> Result<RoundOutcome, Error> {
    let why = if !fill.usage.is_above(watermark.percent) {
        return Ok(RoundOutcome::Underway);
    } else if status.deletions_wait_since().is_some() {
        "garbage collection is paused, so moved and deleted objects keep their space; resume it with `vaultaire cluster gc resume`"
    } else if status.kept_for_backups_ms > 0 && fill.is_held_by_backups(context, watermark).await? {
        "deleted objects keep their space while backups refer to them; lower the watermark or `backup.keep`, or run `vaultaire backup release`"
    } else {
        return Ok(RoundOutcome::Underway);
    };
    Ok(RoundOutcome::Blocked(why.to_owned()))
}

/// Explains to the operator why no further version can be moved.
fn explain(findings: Findings, to: &str) -> String {
    if let Some(reason) = findings.stuck_reason {
        return format!(
            "{} move(s) to {to} have failed, the last with \"{reason}\"; fix the cause, then run \
             `vaultaire tier resume`",
            findings.stuck_objects
        );
    }

    findings.refusal.unwrap_or_else(|| {
        "no further object can move. The space is taken by other files, packs, incomplete uploads \
         or objects that wait for another move; free some space, or add a disk"
            .to_owned()
    })
}
