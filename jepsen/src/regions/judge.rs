//! Judges the history of several regions. It takes version ids for names without an order: only the
//! final lists say which version is newer.

mod contents;
mod recovery_points;
mod order;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::history::{
    Ending, Event, Goal, Look, Operation, Outcome, Request, Rollback, Span, Teller,
};
use super::region::name;
use crate::checker::judge::Verdict;
use crate::checker::{Violation, ViolationKind};

/// How often each kind of request must be acknowledged for a pass.
pub const ACKNOWLEDGED_MIN: u64 = 20;

/// How many violations of one kind to print.
const SHOWN_MAX: usize = 5;

#[derive(Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    pub seed: u64,
    pub regions: usize,
    pub operations: usize,
    pub acknowledged: BTreeMap<&'static str, u64>,
    /// In the first region, in the end.
    pub versions: usize,
    /// How many marks were held against some write.
    pub recovery_points: BTreeMap<Teller, u64>,
    pub faults: BTreeMap<String, u64>,
    /// Acknowledged writes that no region has, since theirs was rolled back before it had sent them.
    pub forgotten: usize,
    pub was_offered_again: bool,
    pub violations: Vec<Violation>,
}

/// The events of a history by their kind.
#[derive(Debug, Default)]
struct Facts<'a> {
    operations: Vec<&'a Operation>,
    looks: Vec<&'a Look>,
    rollbacks: Vec<Rollback>,
    endings: Vec<&'a Ending>,
}

/// A region has shown that it has a version: by acknowledging it, in a GET or in a list.
#[derive(Clone, Copy, Debug)]
struct Observation<'a> {
    region: usize,
    span: Span,
    key: &'a str,
    version: &'a str,
}

pub fn judge(events: &[Event]) -> Report {
    let (mut facts, mut goal) = (Facts::default(), &Goal::default());
    let (mut faults, mut violations) = (BTreeMap::new(), Vec::new());
    for event in events {
        match event {
            Event::Wanted(wanted) => goal = wanted,
            Event::Operation(operation) => facts.operations.push(operation),
            Event::Look(look) => facts.looks.push(look),
            Event::Fault { kind, .. } => *faults.entry(kind.clone()).or_default() += 1,
            Event::Rollback(rollback) => facts.rollbacks.push(*rollback),
            Event::OfferedAgain => {}
            Event::Trouble(what) => {
                violations.push(Violation::new(ViolationKind::Server, "", what))
            }
            Event::Ending(ending) => facts.endings.push(ending),
        }
    }
    let recovery_points = recovery_points::check(&facts, &mut violations);
    violations.extend(facts.operations.iter().filter_map(|operation| refused(&facts, operation)));
    violations.extend(contents::check(&facts));
    violations.extend(order::check(&facts));
    let mut acknowledged = BTreeMap::from(Request::NAMES.map(|name| (name, 0)));
    for operation in facts.operations.iter().filter(|one| one.outcome.is_acknowledged()) {
        *acknowledged.entry(operation.request.name()).or_default() += 1;
    }
    let stacks = facts.endings.iter().take(1).flat_map(|ending| ending.keys.values());
    let mut report = Report {
        verdict: Verdict::Fail,
        seed: goal.seed,
        regions: facts.endings.len(),
        operations: facts.operations.len(),
        acknowledged,
        versions: stacks.map(|stack| stack.versions.len()).sum(),
        recovery_points,
        faults,
        forgotten: contents::forgotten(&facts),
        was_offered_again: events.contains(&Event::OfferedAgain),
        violations,
    };
    if report.violations.is_empty() {
        let lacking = report.lacking(goal);
        report.verdict = if lacking.is_empty() { Verdict::Pass } else { Verdict::Unknown(lacking) };
    }
    report
}

impl<'a> Facts<'a> {
    fn observations(&self) -> impl Iterator<Item = Observation<'a>> {
        let answered = self.operations.iter().copied().filter_map(|operation| {
            let Operation { region, span, key, outcome, .. } = operation;
            let version = if let Outcome::Read(read) = outcome {
                read.version()
            } else {
                operation.written()
            };
            Some(Observation { region: *region, span: *span, key, version: version? })
        });
        let listed =
            self.looks.iter().copied().flat_map(|Look { region, span, folders, .. }| {
                folders.values().flat_map(|change| &change.new).map(|line| Observation {
                    region: *region,
                    span: *span,
                    key: &line.key,
                    version: &line.version,
                })
            });
        answered.chain(listed)
    }

    /// Whether what a region did in this span may have been undone by that time.
    fn may_be_undone(&self, region: usize, span: Span, by_ns: u64) -> bool {
        self.rollbacks.iter().any(|back| back.at_ns <= by_ns && back.may_undo(region, span))
    }

    /// When a region was last put back, until that time.
    fn last_rollback_ns(&self, region: usize, by_ns: u64) -> Option<u64> {
        let own = self.rollbacks.iter().filter(|back| back.region == region);
        own.map(|back| back.at_ns).filter(|at_ns| *at_ns <= by_ns).max()
    }
}

/// A violation if a valid request got a client error. A region that was rolled back may have forgotten the
/// upload, the part or the version that it names.
fn refused(facts: &Facts<'_>, operation: &Operation) -> Option<Violation> {
    let Operation { region, span, key, request, outcome } = operation;
    let Outcome::Refused { status, code } = outcome else { return None };
    let is_lawful = match (request, facts.last_rollback_ns(*region, span.ended_ns)) {
        (Request::Upload(_), Some(at_ns)) => {
            at_ns >= span.began_ns && (*status == 404 || code == "InvalidPart")
        }
        (Request::Tag { version, .. }, Some(_)) => {
            let is_certain = |shown: Observation<'_>| {
                (shown.region, shown.version) == (*region, version.as_str())
                    && shown.span.ended_ns < span.began_ns
                    && !facts.may_be_undone(*region, shown.span, span.ended_ns)
            };
            *status == 404 && !facts.observations().any(is_certain)
        }
        _ => false,
    };
    (!is_lawful).then(|| {
        let detail =
            format!("{} answered a {} with {status} {code}", name(*region), request.name());
        Violation::new(ViolationKind::Refused, key, detail)
    })
}

/// The time of a history, for people.
fn seconds(at_ns: u64) -> String {
    format!("{:.3} s", std::time::Duration::from_nanos(at_ns).as_secs_f64())
}

impl Report {
    fn lacking(&self, goal: &Goal) -> Vec<String> {
        let rare = self.acknowledged.iter().filter(|(_, count)| **count < ACKNOWLEDGED_MIN);
        let mut lacking: Vec<String> = rare
            .map(|(name, count)| {
                format!("{name} was acknowledged {count} of {ACKNOWLEDGED_MIN} times")
            })
            .collect();
        let total: u64 = self.acknowledged.values().sum();
        if total < goal.operations {
            lacking.push(format!("{total} of {} operations were acknowledged", goal.operations));
        }
        let absent = goal.faults.iter().filter(|fault| !self.faults.contains_key(*fault));
        lacking.extend(absent.map(|fault| format!("the fault {fault} never came")));
        for teller in [Teller::Header, Teller::Receiver, Teller::Sender, Teller::Wait] {
            if !self.recovery_points.contains_key(&teller) {
                lacking.push(format!("no mark of the kind {teller:?} covered any write"));
            }
        }
        if self.regions < goal.regions {
            lacking
                .push(format!("{} of {} regions were read in the end", self.regions, goal.regions));
        }
        lacking
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed, regions, operations, acknowledged, versions, recovery_points, faults, ..
        } = self;
        let word = match &self.verdict {
            Verdict::Pass => "pass",
            Verdict::Fail => "FAIL",
            Verdict::Unknown(_) => "UNKNOWN",
        };
        write!(
            out,
            "{word}: {operations} operations in {regions} regions, {} acknowledged: {acknowledged:?}; {} violations; \
             {versions} versions in the end, {} forgotten by regions that were put back; marks checked: {recovery_points:?}; \
             faults: {faults:?}; seed {seed}",
            acknowledged.values().sum::<u64>(),
            self.violations.len(),
            self.forgotten,
        )?;
        if self.was_offered_again {
            write!(out, "; existing objects were offered again")?;
        }
        if let Verdict::Unknown(lacking) = &self.verdict {
            lacking.iter().try_for_each(|text| write!(out, "\n  lacks: {text}"))?;
        }
        let mut shown: Vec<ViolationKind> = Vec::new();
        for violation in &self.violations {
            if shown.iter().filter(|kind| **kind == violation.kind).count() < SHOWN_MAX {
                shown.push(violation.kind);
                write!(out, "\n{violation}")?;
            }
        }
        Ok(())
    }
}
