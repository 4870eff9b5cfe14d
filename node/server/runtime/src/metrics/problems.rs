//! The figures of workers that can amount to a problem, and the metrics of the cluster's health.

use std::collections::BTreeMap;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;

use super::{BackendLabel, LinkGauges, Metrics, SiteLabel, TierLabel, WebhookLabel};
use crate::admin;
use crate::health::code::Code;
use crate::health::repair::RepairCounts;
use crate::health::{CLUSTER, Problem};

/// Above these, there is a problem.
const WAITING_EVENTS_MAX: u64 = 1000;
const EVENT_AGE_MS_MAX: u64 = 5 * 60 * 1000;
const SITE_LAG_MS_MAX: u64 = 60 * 1000;
const REPLICATION_LAG_MS_MAX: u64 = 5 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct ProblemLabel {
    code: &'static str,
    severity: &'static str,
    subject: String,
    cause: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct FailureLabel {
    failure: String,
}

/// The undelivered events of a webhook or database, in the shards that this node leads.
#[derive(Clone, Copy, Debug, Default)]
pub struct EventBacklog {
    pub count: u64,
    pub oldest_age_ms: u64,
}

/// A subject can be a path. Released labels have an underscore for these characters, instead of an escape.
pub(super) fn label_text(text: &str) -> String {
    text.replace(['"', '\\', '\n'], "_")
}

impl Metrics {
    /// The problems of this node's workers.
    pub fn problems(&self) -> Vec<Problem> {
        let gauges = [
            (
                Code::MovesSuspended,
                &self.suspended_moves,
                "move(s) between tiers are suspended after repeated failures",
            ),
            (
                Code::ErasureOverdue,
                &self.overdue_packs,
                "pack(s) retain deleted data for longer than their buckets allow",
            ),
            (
                Code::ReplicasDiffer,
                &self.differing_groups,
                "Raft group(s) have replicas with different metadata",
            ),
            (Code::MigrationBlocked, &self.owned_held, "bucket migration(s) are blocked"),
            (Code::QuotaNearlyUsed, &self.full_quotas, "quota(s) are at least 80% used"),
        ];
        let counted = gauges
            .map(|(code, gauge, things)| Problem::counted(code, CLUSTER, gauge.get(), things));
        counted.into_iter().flatten().chain(self.health.all()).collect()
    }

    /// Copies the cluster's health into the gauges, whenever metrics are read.
    pub fn observe_health(&self, problems: &[Problem], tolerance: &[admin::FailureTolerance]) {
        self.problem.clear();
        for problem in problems {
            let label = ProblemLabel {
                code: problem.code.name(),
                severity: problem.code.severity().name(),
                subject: label_text(&problem.subject),
                cause: problem.cause.map_or("", Code::name),
            };
            self.problem.get_or_create(&label).set(1);
        }

        self.survives.clear();
        for one in tolerance {
            if let Some(survives) = one.survives {
                self.survives
                    .get_or_create(&FailureLabel { failure: one.failure.clone() })
                    .set(survives.into());
            }
        }
    }

    pub fn repair_counted(&self, counts: RepairCounts) {
        self.short_blobs.set(
            counts.without_backend + counts.degraded + counts.in_repair + counts.damaged_copies,
        );
        self.unreadable_blobs.set(counts.lost + counts.corrupt + counts.undecryptable);
        self.health.set("repair", counts.describe());
    }

    /// Sets for each backend whether the mass-deletion guard blocks its deletions.
    pub fn deletions_held(&self, backends: Vec<(&str, bool)>) {
        let mut problems = Vec::new();
        for (name, is_held) in backends {
            self.gc_held
                .get_or_create(&BackendLabel { backend: name.to_owned() })
                .set(is_held.into());

            let message = format!("the mass-deletion guard blocks deletions on backend {name}");
            problems.extend(
                is_held.then(|| Problem::with_next_step(Code::DeletionsHeld, CLUSTER, &message)),
            );
        }
        self.health.set("garbage", problems);
    }

    /// Sets the tiers whose watermarks this node watches, each with why it cannot be relieved.
    pub fn watermarks(&self, tiers: Vec<(String, Option<String>)>) {
        self.watermark_blocked.clear();

        let mut problems = Vec::new();
        for (tier, why) in tiers {
            self.watermark_blocked
                .get_or_create(&TierLabel { tier: tier.clone() })
                .set(why.is_some().into());
            problems.extend(why.map(|why| Problem::new(Code::WatermarkBlocked, &tier, why)));
        }
        self.health.set("watermarks", problems);
    }

    pub fn events_waiting(&self, by_webhook: &BTreeMap<String, EventBacklog>) {
        let mut problems = Vec::new();
        for (webhook, &EventBacklog { count, oldest_age_ms }) in by_webhook {
            self.waiting_events
                .get_or_create(&WebhookLabel { webhook: webhook.clone() })
                .set(count);

            if count > WAITING_EVENTS_MAX || oldest_age_ms > EVENT_AGE_MS_MAX {
                let minutes = oldest_age_ms / 60_000;
                let things =
                    format!("events wait for webhook {webhook}, the oldest for {minutes} minutes");
                problems.extend(Problem::counted(Code::EventsWaiting, webhook, count, &things));
            }
        }
        self.health.set("webhooks", problems);
    }

    /// Replaces the lags of all sites, given in milliseconds.
    pub fn site_lags(&self, lags: Vec<(String, u64)>) {
        self.site_lag.clear();

        let mut problems = Vec::new();
        for (site, lag_ms) in lags {
            if lag_ms > SITE_LAG_MS_MAX {
                let message =
                    format!("site {site} lacks changes from {} seconds ago", lag_ms / 1000);
                problems.push(Problem::with_next_step(Code::SiteLags, &site, &message));
            }
            self.site_lag
                .get_or_create(&SiteLabel { site })
                .set(Duration::from_millis(lag_ms).as_secs_f64());
        }
        self.health.set("site-lags", problems);
    }
}

impl LinkGauges {
    /// The subject is the remote, whose outage affects all its buckets.
    pub(super) fn problems(self, bucket: &str, remote: &str) -> Vec<Problem> {
        let conditions = [
            (Code::ReplicationBlocked, self.is_blocked, "is blocked"),
            (
                Code::ReplicationLags,
                self.lag_ms > REPLICATION_LAG_MS_MAX,
                "lags by more than five minutes",
            ),
            (Code::ReplicationStuck, self.failed + self.held > 0, "has failed or blocked versions"),
            (Code::ReplicationSkipped, self.skipped > 0, "has skipped versions"),
            (
                Code::ReplicationSkipped,
                self.may_have_lost_writes,
                "may have left objects there that a restore has lost here",
            ),
        ];

        let problems =
            conditions.into_iter().filter(|(_, holds, _)| *holds).map(|(code, _, state)| {
                Problem::with_next_step(
                    code,
                    remote,
                    &format!("replication of bucket {bucket} to {remote} {state}"),
                )
            });
        problems.collect()
    }
}
