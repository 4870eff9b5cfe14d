//! Judges the history of a `--changes` run by what clients see. Version IDs are names without an order:
//! all clocks agree in such a run, so real time says which of two changes is the later one.

mod key;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use self::key::KeyHistory;
use super::history::{
    Class, DaysPassed, Difference, Event, Loss, Operation, Request, Switchover, View,
};
use crate::checker::judge::Verdict;
use crate::checker::{Violation, ViolationKind};
use crate::regions::history::Goal;
use crate::regions::judge::ACKNOWLEDGED_MIN;
use crate::regions::region::name;

/// How many violations of one kind to print.
const SHOWN_MAX: usize = 5;

#[derive(Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    pub seed: u64,
    pub regions: usize,
    pub acknowledged: BTreeMap<&'static str, u64>,
    pub scenarios: BTreeMap<String, u64>,
    /// How many succeeded, and were compared.
    pub switchovers: u64,
    /// How many keys the last comparison of all regions covered.
    pub keys: usize,
    pub violations: Vec<Violation>,
}

/// The events of a history up to some point.
#[derive(Debug, Default)]
struct Facts<'a> {
    operations: BTreeMap<&'a str, Vec<&'a Operation>>,
    are_sites: bool,
    losses: Vec<Loss>,
    days: Vec<&'a DaysPassed>,
}

pub fn judge(events: &[Event]) -> Report {
    let mut facts = Facts::default();
    let mut goal = &Goal::default();
    let mut report = Report {
        verdict: Verdict::Fail,
        seed: 0,
        regions: 0,
        acknowledged: BTreeMap::from(Request::NAMES.map(|name| (name, 0))),
        scenarios: BTreeMap::new(),
        switchovers: 0,
        keys: 0,
        violations: Vec::new(),
    };

    for event in events {
        match event {
            Event::Wanted(wanted) => goal = wanted,
            Event::Operation(operation) => {
                facts.operations.entry(&operation.key).or_default().push(operation);
                if operation.outcome.is_acknowledged() {
                    *report.acknowledged.entry(operation.request.name()).or_default() += 1;
                }
            }
            Event::Scenario { name, .. } => *report.scenarios.entry(name.clone()).or_default() += 1,
            Event::Joined => facts.are_sites = true,
            Event::Loss(loss) => facts.losses.push(*loss),
            Event::DaysPassed(days) => facts.days.push(days),
            Event::Switchover(switchover) => {
                report.switchovers += u64::from(switchover.keys_compared > 0);
                report.violations.extend(facts.check_switchover(switchover));
            }
            Event::Settled { prefixes, views, .. } => {
                let keys = facts.keys(prefixes, views);
                report.keys = keys.len();
                for key in keys {
                    report.violations.extend(KeyHistory::new(&facts, key).check_views(views));
                }
            }
            Event::Trouble(what) => {
                report.violations.push(Violation::new(ViolationKind::Server, "", what));
            }
        }
    }
    for key in facts.operations.keys() {
        report.violations.extend(KeyHistory::new(&facts, key).check_answers());
    }

    // The last comparison finds again what the one at the end of a round has found.
    let mut reported = BTreeSet::new();
    report.violations.retain(|found| {
        found.key.is_empty() || reported.insert((found.key.clone(), found.kind as u8))
    });

    report.seed = goal.seed;
    report.regions = goal.regions;
    if report.violations.is_empty() {
        let lacking = report.lacking(goal);
        report.verdict = if lacking.is_empty() { Verdict::Pass } else { Verdict::Unknown(lacking) };
    }
    report
}

impl<'a> Facts<'a> {
    /// The keys that were used or listed. One that no region lists must be judged too.
    fn keys(&self, prefixes: &[String], views: &'a [View]) -> BTreeSet<&'a str> {
        let is_covered = |key: &&str| prefixes.iter().any(|prefix| key.starts_with(prefix));
        let listed = views.iter().flat_map(View::keys).map(String::as_str);

        self.operations.keys().copied().filter(is_covered).chain(listed).collect()
    }

    fn check_switchover(&self, switchover: &Switchover) -> Vec<Violation> {
        // Each region expires such an object by its own rule, at its own time.
        let is_due = |key: &str| {
            Class::of(key) == Class::Temporary && KeyHistory::new(self, key).aged_at().is_some()
        };
        let violation = |Difference { key, source, destination }: &Difference| {
            let detail = format!(
                "the switchover at {} succeeded, but {} has {source:?} and {} has {destination:?}",
                seconds(switchover.at_ns),
                name(switchover.from),
                name(switchover.to),
            );
            Violation::new(ViolationKind::Switchover, key, detail)
        };

        switchover.differences.iter().filter(|found| !is_due(&found.key)).map(violation).collect()
    }
}

fn seconds(at_ns: u64) -> String {
    format!("{:.3} s", std::time::Duration::from_nanos(at_ns).as_secs_f64())
}

impl Report {
    fn lacking(&self, goal: &Goal) -> Vec<String> {
        let mut lacking = Vec::new();

        for (name, count) in self.acknowledged.iter().filter(|one| *one.1 < ACKNOWLEDGED_MIN) {
            lacking.push(format!("{name} was acknowledged {count} of {ACKNOWLEDGED_MIN} times"));
        }
        let total: u64 = self.acknowledged.values().sum();
        if total < goal.operations {
            lacking.push(format!("{total} of {} operations were acknowledged", goal.operations));
        }
        for scenario in goal.faults.iter().filter(|name| !self.scenarios.contains_key(*name)) {
            lacking.push(format!("the scenario {scenario} never happened"));
        }
        if self.switchovers == 0 {
            lacking.push("no switchover succeeded".to_owned());
        }
        if self.keys == 0 {
            lacking.push("the regions were never compared".to_owned());
        }
        lacking
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, regions, acknowledged, scenarios, switchovers, keys, .. } = self;
        let word = match &self.verdict {
            Verdict::Pass => "pass",
            Verdict::Fail => "FAIL",
            Verdict::Unknown(_) => "UNKNOWN",
        };
        write!(
            out,
            "{word}: {} operations acknowledged in {regions} regions: {acknowledged:?}; {} violations; \
             {keys} keys compared in the end; {switchovers} successful switchovers compared; \
             scenarios: {scenarios:?}; seed {seed}",
            acknowledged.values().sum::<u64>(),
            self.violations.len(),
        )?;

        if let Verdict::Unknown(lacking) = &self.verdict {
            lacking.iter().try_for_each(|text| write!(out, "\n  lacks: {text}"))?;
        }

        let mut shown: BTreeMap<u8, usize> = BTreeMap::new();
        for violation in &self.violations {
            let count = shown.entry(violation.kind as u8).or_default();
            *count += 1;
            if *count <= SHOWN_MAX {
                write!(out, "\n{violation}")?;
            }
        }
        Ok(())
    }
}
