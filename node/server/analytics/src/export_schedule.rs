//! Schedules inventories and PostgreSQL loads: when they are configured, and then soon after midnight (UTC). They
//! run on the node that makes tiering plans, since it has the digest (the per-key summary) of the access log. The control
//! group's leader reports those that fail.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::history::{GRACE_S, first_learner};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::inventory::NightlyRun;
use vaultaire_proto::{Catalog, Consistency, GroupId};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::workers::WorkerContext;

use crate::inventory::context::AnalyticsContext;
use crate::inventory::{reads, run};
use crate::postgres::load;

pub const PAUSE: Duration = Duration::from_secs(2);

const RETRY_AFTER_S: u64 = 15 * 60;

/// The control group's leader takes over work that the non-voting member has left undone for this long.
const TAKEOVER_AFTER_S: u64 = 6 * 60 * 60;

/// The first Sunday of 1970. AWS writes weekly inventories on Sundays too.
const SUNDAY_S: u64 = 3 * DAY_S;

pub struct ExportScheduler {
    pub ctx: Arc<AnalyticsContext>,
    /// The day on which outdated read statistics were last removed.
    pub tidied_day: u64,
}

impl ExportScheduler {
    pub async fn step(&mut self, worker: &WorkerContext) {
        if !self.ctx.control.is_gateway
            && let Err(error) = self.try_step(worker).await
        {
            tracing::debug!(%error, "inventories could not be processed; will retry");
        }
    }

    async fn try_step(&mut self, worker: &WorkerContext) -> Result<(), Error> {
        let (ctx, catalog) = (&self.ctx, self.ctx.proposer.catalog());
        let is_leader = (worker.leads)(GroupId::CONTROL);
        let problems = if is_leader { failures(catalog).await? } else { Vec::new() };
        worker.metrics.health.set("exports", problems);

        let delay_s = match (first_learner(catalog).await?, is_leader) {
            (Some(learner), _) if learner == ctx.node => 0,
            (None, true) => 0,
            (Some(_), true) => TAKEOVER_AFTER_S,
            (_, false) => return Ok(()),
        };
        let now_s = ctx.proposer.clock().now().0 / 1000;
        let is_due = |run: &NightlyRun, days| due_s(run, days, now_s) + delay_s <= now_s;
        for row in queries::inventories(catalog, Consistency::Stale, None).await? {
            // The inventory may have been removed or written while the preceding ones ran.
            if row.is_enabled
                && is_due(&row.run, if row.is_weekly { 7 } else { 1 })
                && queries::inventories(catalog, Consistency::Linearizable, row.bucket)
                    .await?
                    .contains(&row)
            {
                run::attempt(ctx, &row).await?;
            }
        }
        for row in queries::webhooks(catalog, Consistency::Stale).await? {
            if row.database.as_ref().is_some_and(|database| is_due(&database.load, 1))
                && queries::webhooks(catalog, Consistency::Linearizable).await?.contains(&row)
            {
                load::attempt(ctx, &row).await?;
            }
        }
        if std::mem::replace(&mut self.tidied_day, now_s / DAY_S) != now_s / DAY_S {
            reads::remove_outdated(&ctx.history.objects, now_s).await?;
        }
        Ok(())
    }
}

/// The exports whose last run has failed, on whichever node.
async fn failures(catalog: &dyn Catalog) -> Result<Vec<Problem>, Error> {
    let mut problems = Vec::new();

    for row in queries::inventories(catalog, Consistency::Stale, None).await? {
        if !row.is_enabled || row.run.problem.is_empty() {
            continue;
        }

        let mut subject = format!("inventory {}", row.id);
        if let Some(id) = row.bucket
            && let Some(bucket) = queries::bucket_by_id(catalog, Consistency::Stale, id).await?
        {
            subject = format!("{subject} of bucket {}", bucket.name);
        }
        problems.push(failure(&subject, &row.run));
    }

    for row in queries::webhooks(catalog, Consistency::Stale).await? {
        if let Some(database) = row.database.filter(|database| !database.load.problem.is_empty()) {
            problems.push(failure(&format!("database {}", row.name), &database.load));
        }
    }
    Ok(problems)
}

fn failure(subject: &str, run: &NightlyRun) -> Problem {
    let why = run.problem.trim_end_matches('.');
    let message = format!("the last export for {subject} has failed: {why}");
    Problem::with_next_step(Code::ExportFailing, subject, &message)
}

/// The time at which work with an interval of `days` is due.
fn due_s(run: &NightlyRun, days: u64, now_s: u64) -> u64 {
    let (last, period_s) = (run.tried.unwrap_or(run.configured), days * DAY_S);
    match run.completed {
        // The last run was recorded with a wrong clock.
        _ if last.0 / 1000 > now_s + DAY_S => 0,
        _ if !run.problem.is_empty() => last.0 / 1000 + RETRY_AFTER_S,
        Some(completed) => {
            let offset_s = SUNDAY_S + GRACE_S;
            ((completed.0 / 1000).saturating_sub(offset_s) / period_s + 1) * period_s + offset_s
        }
        None => last.0 / 1000,
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::TimeMs;

    use super::*;

    #[test]
    fn work_is_due_at_once_then_after_midnight_and_soon_after_a_failure() {
        // Friday, 25 December 2026.
        let friday_s = 1_798_156_800;
        let (noon_s, at) = (friday_s + DAY_S / 2, |at_s| TimeMs(at_s * 1000));
        let done = |at_s| NightlyRun {
            tried: Some(at(at_s)),
            completed: Some(at(at_s)),
            ..NightlyRun::default()
        };
        for (run, days, expected_s) in [
            (NightlyRun::since(at(noon_s)), 7, noon_s),
            (done(noon_s), 1, friday_s + DAY_S + GRACE_S),
            (done(friday_s + GRACE_S), 1, friday_s + DAY_S + GRACE_S),
            (done(friday_s), 1, friday_s + GRACE_S),
            (done(noon_s), 7, friday_s + 2 * DAY_S + GRACE_S),
            (NightlyRun { problem: "full".into(), ..done(noon_s) }, 7, noon_s + RETRY_AFTER_S),
            (done(noon_s + 400 * DAY_S), 1, 0),
        ] {
            assert_eq!(due_s(&run, days, noon_s), expected_s, "{run:?}");
        }
    }
}
