//! Judges a whole history. It reads each line once, matches results with their calls, passes them
//! to all checkers, and keeps only what these need.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::coverage::Coverage;
use super::listing::{self, Listing};
use super::registers::Registers;
use super::uploads::Uploads;
use super::versioned::Versioned;
use super::{Violation, ViolationKind};
use crate::history::{CoverageGoal, Line};
use crate::operation::{Answer, Attempt, Call, End, Operation, Request};
use crate::verified::SelfCheck;

/// How many violations to print.
const SHOWN_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Pass,
    Fail,
    /// No violation was found, but too little was done or decided. The texts say what is missing.
    Unknown(Vec<String>),
}

#[derive(Debug, Serialize)]
pub struct Judgement {
    pub verdict: Verdict,
    pub seed: u64,
    pub workload: String,
    pub operations: u64,
    pub keys: usize,
    pub register_operations: usize,
    pub coverage: Coverage,
    pub violations: Vec<Violation>,
    /// The result of the server's own checks. Absent when a recorded history is judged again.
    pub verified: Option<SelfCheck>,
}

#[derive(Debug)]
struct OpenCall {
    node: u32,
    start_ns: u64,
    call: Call,
    attempt: Option<Attempt>,
}

#[derive(Debug, Default)]
pub struct Judge {
    goal: CoverageGoal,
    open: BTreeMap<u32, OpenCall>,
    registers: Registers,
    listings: Vec<Listing>,
    uploads: Uploads,
    versioned: Versioned,
    coverage: Coverage,
    /// When nodes were started again.
    starts: Vec<u64>,
    operations: u64,
    violations: Vec<Violation>,
}

impl Judge {
    pub fn line(&mut self, line: Line) {
        match line {
            Line::Wanted(goal) => self.goal = goal,
            Line::Invoke { process, node, at_ns, call, attempt } => {
                if let Some(body) = call.request.body() {
                    self.registers.declare(&call.bucket, &call.key, body.number, &body.etag);
                }
                let open = OpenCall { node, start_ns: at_ns, call, attempt };
                let before = self.open.insert(process, open);
                if let Some(before) = before {
                    let end = End::Info("another followed".to_owned());
                    self.close(process, before.start_ns, before, end);
                }
            }
            Line::Ok { process, at_ns, answer } => self.end(process, at_ns, End::Ok(answer)),
            Line::Fail { process, at_ns, status, code } => {
                self.end(process, at_ns, End::Fail { status, code });
            }
            Line::Info { process, at_ns, why } => self.end(process, at_ns, End::Info(why)),
            Line::Nemesis { kind, node, phase, .. } => self.coverage.fault(&kind, node, phase),
            Line::Start { at_ns, ready_ns, .. } => {
                self.starts.push(at_ns);
                self.coverage.start(ready_ns);
            }
            Line::Format { .. } => {}
        }
    }

    fn end(&mut self, process: u32, at_ns: u64, end: End) {
        match self.open.remove(&process) {
            Some(open) => self.close(process, at_ns, open, end),
            None => {
                let detail = format!("process {process} ended what it had not begun");
                self.violations.push(Violation::new(ViolationKind::Refused, "", detail));
            }
        }
    }

    fn close(&mut self, process: u32, end_ns: u64, open: OpenCall, end: End) {
        let OpenCall { node, start_ns, call, attempt } = open;
        let operation = Operation { process, node, start_ns, end_ns, call, attempt, end };
        self.operations += 1;
        self.coverage.record(&operation);
        self.violations.extend(refused(&operation));
        self.violations.extend(unlocked(&operation));
        self.registers.record(&operation);
        self.uploads.record(&operation);
        self.versioned.record(&operation);
        let Operation { call, end, .. } = operation;
        if let (Request::List { delimiter, .. }, End::Ok(Answer::Listed { keys, prefixes })) =
            (call.request, end)
        {
            let keys = keys.into_iter().map(|listed| (listed.key, listed.etag)).collect();
            let (bucket, prefix) = (call.bucket, call.key);
            let listing = Listing { start_ns, end_ns, bucket, prefix, delimiter, keys, prefixes };
            self.listings.push(listing);
        }
    }

    pub fn finish(mut self, configurations_max: usize) -> Judgement {
        for (process, open) in std::mem::take(&mut self.open) {
            self.close(process, open.start_ns, open, End::Info("the history ends".to_owned()));
        }
        let starts = if self.goal.is_sole { self.starts.as_slice() } else { &[] };
        self.registers.set_deadlines(starts);
        let mut violations = self.violations;
        violations.extend(self.uploads.check());
        violations.extend(self.versioned.check());
        violations.extend(listing::check(&self.listings, &self.registers.keys));
        let judged = self.registers.check(configurations_max);
        violations.extend(judged.violations);
        let mut lacking = self.coverage.lacking(&self.goal);
        lacking.extend(judged.undecided.into_iter().map(|key| format!("undecided: {key}")));
        let verdict = match (violations.is_empty(), lacking.is_empty()) {
            (false, _) => Verdict::Fail,
            (true, false) => Verdict::Unknown(lacking),
            (true, true) => Verdict::Pass,
        };
        Judgement {
            verdict,
            seed: self.goal.seed,
            workload: self.goal.workload,
            operations: self.operations,
            keys: judged.keys,
            register_operations: judged.ops,
            coverage: self.coverage,
            violations,
            verified: None,
        }
    }
}

/// A violation if a valid request got a client error.
fn refused(operation: &Operation) -> Option<Violation> {
    let End::Fail { status, code } = &operation.end else { return None };
    let is_lawful = match operation.call.request {
        // The condition does not hold, another write is in progress, or the upload has ended.
        Request::Put { .. } | Request::Delete { .. } => matches!(status, 404 | 409 | 412),
        Request::Part { .. } | Request::Complete { .. } | Request::Abort { .. } => {
            matches!(status, 404 | 409) || code == "InvalidPart"
        }
        Request::DeleteVersion { .. } => code == "AccessDenied",
        _ => false,
    };
    // Status 0 stands for a read without an answer, and 429 asks the client to slow down.
    let is_busy = *status >= 500 || *status == 429 || *status == 0;
    (!is_lawful && !is_busy).then(|| {
        let (kind, process) = (operation.call.request.kind(), operation.process);
        let detail = format!("{kind:?} of process {process} was answered {status} {code}");
        Violation::new(ViolationKind::Refused, &operation.call.key, detail)
    })
}

/// A violation if a version was deleted although it is locked.
fn unlocked(operation: &Operation) -> Option<Violation> {
    let Request::DeleteVersion { version } = &operation.call.request else { return None };
    matches!(operation.end, End::Ok(_)).then(|| {
        let detail = format!("the deletion of version {version} was acknowledged");
        Violation::new(ViolationKind::Unlocked, &operation.call.key, detail)
    })
}

impl fmt::Display for Judgement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match &self.verdict {
            Verdict::Pass => "pass",
            Verdict::Fail => "FAIL",
            Verdict::Unknown(_) => "UNKNOWN",
        };
        let Coverage { acknowledged, failed, unknown, faults, overlaps, .. } = &self.coverage;
        let done: u64 = acknowledged.values().sum();
        let hurt: u64 = faults.values().sum();
        write!(
            out,
            "{word}: {} operations on {} keys ({done} acknowledged, {failed} refused, {unknown} of unknown outcome), \
             {} violations; {hurt} faults of {} kinds, {overlaps} while another was active: {faults:?}; workload {:?}, seed {}",
            self.operations,
            self.keys,
            self.violations.len(),
            faults.len(),
            self.workload,
            self.seed,
        )?;
        if let [.., longest_ns] = self.coverage.ready_ns.as_slice() {
            let median_ns = self.coverage.ready_ns[self.coverage.ready_ns.len() / 2];
            let [median, longest] = [median_ns, *longest_ns].map(|ns| ns / 1_000_000);
            let restarts = self.coverage.restarts;
            write!(
                out,
                "; {restarts} restarts, ready in {median} ms (median), {longest} ms (longest)"
            )?;
        }
        if let Some(verified) = &self.verified {
            write!(out, "; verify: {verified}")?;
        }
        if let Verdict::Unknown(lacking) = &self.verdict {
            for text in lacking.iter().take(SHOWN_MAX) {
                write!(out, "\n  lacks: {text}")?;
            }
        }
        for violation in self.violations.iter().take(SHOWN_MAX) {
            write!(out, "\n{violation}")?;
        }
        Ok(())
    }
}
