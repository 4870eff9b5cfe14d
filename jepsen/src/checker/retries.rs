//! Finds the attempts that a retry has superseded.
//!
//! Each attempt of a call is an operation of its own, and one without a response may take effect
//! at any later time, once. The exception: after a retry of a PUT or DELETE has been acknowledged,
//! the cluster rejects the attempts that were signed in an earlier second. They have taken effect
//! by then, or never will.

use std::collections::BTreeMap;

use super::register::full_name;
use crate::operation::{End, Operation, Request, RequestKind};

/// The resolution of `x-amz-date`.
const SECOND_NS: u64 = 1_000_000_000;

/// A key, a kind of request and an invocation ID.
type Invocation = (String, RequestKind, u64);

#[derive(Debug)]
struct UnansweredAttempt {
    number: u32,
    /// When the client gave up.
    end_ns: u64,
    /// Its index among the operations of its key.
    index: usize,
}

#[derive(Debug, Default)]
pub struct Retries {
    unanswered: BTreeMap<Invocation, Vec<UnansweredAttempt>>,
    /// When each superseded attempt stopped being able to take effect, by key and index.
    deadlines_ns: BTreeMap<(String, usize), u64>,
}

impl Retries {
    /// Records an operation that has this index among those of its key.
    pub fn record(&mut self, operation: &Operation, index: usize) {
        let Operation { call, attempt: Some(attempt), .. } = operation else { return };
        if !matches!(call.request, Request::Put { .. } | Request::Delete { .. }) {
            return;
        }

        let name = full_name(&call.bucket, &call.key);
        let invocation = (name.clone(), call.request.kind(), attempt.invocation);
        match operation.end {
            End::Info(_) => {
                let end_ns = operation.end_ns;
                let unanswered = UnansweredAttempt { number: attempt.number, end_ns, index };
                self.unanswered.entry(invocation).or_default().push(unanswered);
            }
            End::Ok(_) => {
                // Each request is signed at some time between its start and its end.
                let earlier = self.unanswered.get(&invocation).into_iter().flatten();
                let superseded = earlier.filter(|earlier| {
                    earlier.number < attempt.number
                        && earlier.end_ns + SECOND_NS <= operation.start_ns
                });
                for earlier in superseded {
                    let place = (name.clone(), earlier.index);
                    self.deadlines_ns.entry(place).or_insert(operation.end_ns);
                }
            }
            End::Fail { .. } => {}
        }
    }

    /// The time after which an operation cannot take effect, if a retry has superseded it.
    pub fn deadline_ns(&self, name: &str, index: usize) -> Option<u64> {
        self.deadlines_ns.get(&(name.to_owned(), index)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::linearizable::CONFIGURATIONS_MAX;
    use crate::checker::registers::Registers;
    use crate::checker::sample;
    use crate::operation::{Answer, Attempt, Body, Condition, WriteResult};

    /// Whether a DELETE without a response may remove an object that was written after `second`.
    fn may_take_effect_late(first: Attempt, second: Attempt, second_start_ns: u64) -> bool {
        let done = || End::Ok(Answer::Done(WriteResult::default()));
        let delete = || Request::Delete { etag: None };
        let body = Body { number: 1, etag: "x".to_owned() };
        let put = Request::Put { body, condition: Condition::None };

        let mut registers = Registers::default();
        for (start_ns, request, attempt, end) in [
            (10, delete(), Some(first), End::Info(String::new())),
            (second_start_ns, delete(), Some(second), done()),
            (3 * SECOND_NS, put, None, done()),
            (4 * SECOND_NS, Request::Get, None, End::Ok(Answer::Missing)),
        ] {
            registers.record(&Operation { attempt, ..sample::operation(start_ns, request, end) });
        }

        registers.set_deadlines(&[]);
        registers.check(CONFIGURATIONS_MAX).violations.is_empty()
    }

    #[test]
    fn only_a_later_attempt_of_the_same_invocation_supersedes() {
        let first = Attempt::first(7);
        let later_ns = 2 * SECOND_NS;

        assert!(!may_take_effect_late(first, first.next(), later_ns));
        assert!(may_take_effect_late(first, first.next(), 20), "signed in the same second");
        assert!(may_take_effect_late(first, first, later_ns));
        assert!(may_take_effect_late(first.next(), first, later_ns));
        assert!(may_take_effect_late(first, Attempt::first(8).next(), later_ns));
    }
}
