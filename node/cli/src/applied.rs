//! Tracks the changes that a command has made so far, so that a failure or signal never hides a change.
//!
//! The admin client records every call that changes something, so a command needs no code for that.
//! A command adds only what the client cannot know: the files that it wrote, and the steps that an
//! error prevented. `main` prints the report below the error, and `interruption` after a signal.
//!
//! The record is global because a process runs one command, which may open many connections.

mod interruption;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

const DEFAULT_ADVICE: &str =
    "applied changes stay in effect; review them before you repeat the command";

const UNCERTAIN_ADVICE: &str = "check the current state before you repeat the command";

/// Signals keep their default effect until there is something to report.
static AWAITS_FIRST_CHANGE: AtomicBool = AtomicBool::new(false);

/// Runs on the thread that receives a signal.
type Cleanup = Box<dyn FnOnce() + Send>;

static CLEANUP: Mutex<Option<Cleanup>> = Mutex::new(None);

static RECORD: Mutex<Record> = Mutex::new(Record::new());

/// Changes are imperative phrases, such as "import key 3".
#[derive(Debug)]
struct Record {
    applied: Vec<String>,
    uncertain: Vec<String>,
    remaining: Vec<String>,
    advice: Option<String>,
}

/// Records a change that is in effect.
pub fn record(change: String) {
    lock().add(change);
    watch_signals();
}

/// A change that has been sent. Its outcome is unknown unless it is confirmed or refused.
#[derive(Clone)]
pub struct SentChange {
    change: String,
    /// The refusal of a retry says nothing about the attempt before it.
    is_first_attempt: bool,
}

impl SentChange {
    pub fn new(change: String) -> Self {
        let is_first_attempt = lock().add_uncertain(change.clone());
        watch_signals();
        Self { change, is_first_attempt }
    }

    pub fn confirm(self) {
        record(self.change);
    }

    pub fn withdraw(self) {
        if self.is_first_attempt {
            lock().uncertain.retain(|other| *other != self.change);
        }
    }
}

/// For a command without signal handlers of its own.
pub fn report_on_interruption() {
    AWAITS_FIRST_CHANGE.store(true, Ordering::Relaxed);
}

/// For work in the cluster that a signal must stop too.
pub fn on_interruption(cleanup: impl FnOnce() + Send + 'static) {
    *CLEANUP.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(cleanup));
    watch_signals();
}

fn clean_up_and_report() -> Option<String> {
    let report = lock().report();

    let mut guard = CLEANUP.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(cleanup) = guard.take() {
        cleanup();
        // The command may now fail. It waits in `report`, so that the signal is what ends it.
        std::mem::forget(guard);
    }
    report
}

fn watch_signals() {
    if AWAITS_FIRST_CHANGE.swap(false, Ordering::Relaxed) {
        // Without the handlers, a signal still ends the command.
        let _ = interruption::watch(clean_up_and_report);
    }
}

/// Names the steps that an error prevented, and what the operator should do next.
pub fn stopped_before(steps: impl IntoIterator<Item = String>, advice: &str) {
    let remaining = Vec::from_iter(steps);

    let mut record = lock();
    record.remaining = remaining;
    record.advice = Some(advice.to_owned());
}

/// For a command that has printed its own account of its changes.
pub fn clear() {
    *lock() = Record::new();
}

/// The lines that follow an error. `None` if nothing was changed.
pub fn report() -> Option<String> {
    drop(CLEANUP.lock());
    lock().report()
}

fn lock() -> MutexGuard<'static, Record> {
    RECORD.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Record {
    const fn new() -> Self {
        Self { applied: Vec::new(), uncertain: Vec::new(), remaining: Vec::new(), advice: None }
    }

    /// Retries and batches repeat a change. It is listed once, at its latest position.
    fn add(&mut self, change: String) {
        self.uncertain.retain(|other| *other != change);
        self.applied.retain(|other| *other != change);
        self.applied.push(change);
    }

    /// Returns whether the change is new.
    fn add_uncertain(&mut self, change: String) -> bool {
        let is_new = !self.uncertain.contains(&change);
        if is_new {
            self.uncertain.push(change);
        }
        is_new
    }

    fn report(&self) -> Option<String> {
        if self.applied.is_empty() && self.uncertain.is_empty() {
            return None;
        }

        let mut remaining = self.remaining.clone();
        remaining.retain(|step| !self.uncertain.contains(step));

        let sections = [
            ("applied", &self.applied),
            ("outcome unknown", &self.uncertain),
            ("not completed", &remaining),
        ];
        let mut lines = Vec::new();
        for (label, changes) in sections {
            lines.extend(changes.iter().map(|change| format!("  {label}: {change}")));
        }

        let default = if self.applied.is_empty() { UNCERTAIN_ADVICE } else { DEFAULT_ADVICE };
        lines.push(format!("  next: {}", self.advice.as_deref().unwrap_or(default)));
        Some(lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_changed_nothing_has_no_report() {
        let record = Record { remaining: vec!["import key 1".to_owned()], ..Record::new() };

        assert_eq!(record.report(), None);
    }

    #[test]
    fn a_retry_that_succeeds_settles_an_unknown_outcome() {
        let mut record = Record::new();
        record.add_uncertain("import key 1".to_owned());
        record.add("import key 1".to_owned());
        record.add("import key 1".to_owned());
        record.add_uncertain("import key 2".to_owned());

        let expected = format!(
            "  applied: import key 1\n  outcome unknown: import key 2\n  next: {DEFAULT_ADVICE}"
        );
        assert_eq!(record.report(), Some(expected));
    }
}
