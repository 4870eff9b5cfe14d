//! Simulates the policy `guarded`, which real clusters follow. New objects go to the hot tier. Each midnight it plans
//! as the policy `learned` does, and makes the moves that save most for their risk (their worst-case loss), while the
//! total risk stays within the bucket's risk budget plus the savings so far. Moves are valued and ranked by the same
//! code as in `live`, which plans for real clusters.
//!
//! ```text
//! event_log   object versions -> events, to be read back in time order
//! replay      the events of a bucket -> its moves
//! tracked     one object: what it costs with its moves and without any
//! ```

pub mod event_log;
pub mod replay;
pub mod tracked;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::decisions::{DecisionBatch, DecisionLog};
use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::guard::event_log::EventLog;
use crate::guard::replay::{BucketReplay, ReplayConfig};
use crate::logs::Names;
use crate::policies::learned;
use crate::pricing::ChargeKind;
use crate::progress::Progress;
use crate::spill::sorter::Sorter;

pub const NAME: &str = learned::GUARDED_NAME;

/// How many events of a window are sorted in memory. An event takes 40 bytes, and 80 more if it has a
/// forecast.
pub const EVENTS_MAX: usize = 1 << 20;

/// A cluster's default budget is what three months of hot storage cost.
const BUDGET_DAYS: i128 = 91;

pub struct GuardOutcome<'a> {
    pub ledger: Ledger<'a>,
    /// For each bucket: its budget in nano-dollars, and the losses that exceeded the risks of its moves.
    pub accounts: Vec<(i128, ExactAmount)>,
}

#[derive(Clone, Copy, Debug)]
pub struct GuardResources<'a> {
    /// How many events of a window to sort in memory. The usual value is `EVENTS_MAX`.
    pub events_max: usize,
    pub progress: &'a Progress,
}

/// The default budget of each bucket, as if it were set on the day on which the bucket held most.
pub fn budgets(all_hot: &Ledger<'_>, names: &Names) -> Result<Vec<i128>, Error> {
    let mut budgets = vec![0; names.buckets.len()];
    all_hot.lines(|line| {
        let budget = &mut budgets[line.bucket as usize];
        if line.kind == ChargeKind::Storage {
            *budget = line.amount.0.saturating_mul(BUDGET_DAYS).max(*budget);
        }
    })?;
    Ok(budgets)
}

/// Replays all events in time order.
pub fn run<'a>(
    config: ReplayConfig<'a>,
    (empty, budgets): (&Ledger<'a>, &[i128]),
    logs: &mut [EventLog],
    (resources, decision_log): (GuardResources<'_>, &DecisionLog<'_>),
) -> Result<GuardOutcome<'a>, Error> {
    let mut buckets: BTreeMap<u32, BucketReplay<'a>> = BTreeMap::new();
    let progress = resources.progress;
    progress.events.store(0, Ordering::Relaxed);
    progress.events_of.store(logs.iter().map(|log| log.events).sum(), Ordering::Relaxed);
    for window in 0..logs.iter().map(EventLog::windows).max().unwrap_or(0) {
        let mut sorter = Sorter::new(resources.events_max);
        logs.iter_mut().try_for_each(|log| log.read_window(window, |event| sorter.push(event)))?;
        for event in sorter.finish()? {
            let event = event?;
            let number = config.names.bucket_of(event.object);
            let new = || BucketReplay::new(number, config, empty.clone(), budgets[number as usize]);
            let bucket = buckets.entry(number).or_insert_with(new);
            bucket.replay(event)?;
            if !bucket.decisions.is_empty() {
                let decisions = std::mem::take(&mut bucket.decisions);
                decision_log.add(DecisionBatch { decisions, ..DecisionBatch::default() })?;
            }
            progress.events.fetch_add(1, Ordering::Relaxed);
        }
    }
    let accounts = budgets.iter().map(|budget| (*budget, ExactAmount::ZERO)).collect();
    let mut outcome = GuardOutcome { ledger: empty.clone(), accounts };
    for (number, bucket) in buckets {
        outcome.accounts[number as usize].1 = bucket.excess;
        outcome.ledger.merge(bucket.ledger);
    }
    Ok(outcome)
}
