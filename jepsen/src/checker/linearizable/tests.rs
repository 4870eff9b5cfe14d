//! Compares the search with a brute-force check that tries every order of small histories.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::checker::sample::{self, Shape, get, op, put, swap};

const SMALL: Shape = Shape {
    ops: 7,
    clients: 4,
    unknown_percent: 20,
    delete_percent: 15,
    conditional_percent: 40,
    repeated_percent: 0,
};

fn is_right(ops: &[Op]) -> bool {
    match check(ops, CONFIGURATIONS_MAX) {
        Verdict::Linearizable => true,
        Verdict::Violation => false,
        Verdict::Unknown(reason) => panic!("{reason:?}"),
    }
}

/// The definition of linearizability, without optimizations.
fn some_order_exists(ops: &[Op], holds: Content) -> bool {
    let known: Vec<&Op> = ops.iter().filter(|op| !op.is_unknown).collect();
    if known.is_empty() {
        return true;
    }
    let first_end_ns = ops.iter().map(|op| op.end_ns).min().unwrap_or(NEVER_NS);
    ops.iter().enumerate().filter(|(_, op)| op.start_ns <= first_end_ns).any(|(at, op)| {
        let next = match op.kind {
            OpKind::Write { content, needs } => {
                needs.is_none_or(|constraint| constraint.holds(holds)).then_some(content)
            }
            OpKind::Read(constraint) => constraint.holds(holds).then_some(holds),
        };
        let mut rest = ops.to_vec();
        rest.remove(at);
        next.is_some_and(|next| some_order_exists(&rest, next))
            || (op.is_unknown && some_order_exists(&rest, holds))
    })
}

#[test]
fn plain_cases() {
    assert!(is_right(&[]));
    assert!(is_right(&[op(1, 2, get(0)), op(3, 4, put(1)), op(5, 6, get(1))]));
    // A read concurrent with a write may return either content, a later one only the new one.
    assert!(is_right(&[op(1, 9, put(1)), op(2, 3, get(0)), op(4, 5, get(1))]));
    assert!(!is_right(&[op(1, 9, put(1)), op(2, 3, get(1)), op(4, 5, get(0))]));
    assert!(!is_right(&[op(1, 2, put(1)), op(3, 4, get(0))]));
    // Nobody wrote this value.
    assert!(!is_right(&[op(1, 2, get(7))]));
    // Exactly one of two creates may win.
    assert!(!is_right(&[op(1, 9, swap(1, 0)), op(1, 9, swap(2, 0))]));
    assert!(is_right(&[op(1, 9, swap(1, 0)), op(1, 9, OpKind::Read(Constraint::Not(ABSENT)))]));
    assert!(!is_right(&[op(1, 9, OpKind::Read(Constraint::Not(ABSENT)))]));
    // Of two conditional writes over the same content, one must fail.
    assert!(!is_right(&[op(1, 2, put(1)), op(3, 9, swap(2, 1)), op(3, 9, swap(3, 1))]));
}

#[test]
fn what_is_unknown_may_happen_late_or_never_but_once() {
    let unknown = op(1, NEVER_NS, put(1));
    assert!(is_right(&[unknown, op(5, 6, get(0)), op(7, 8, get(1))]));
    assert!(is_right(&[unknown, op(5, 6, put(2)), op(7, 8, get(2)), op(9, 10, get(1))]));
    let twice =
        [unknown, op(5, 6, get(1)), op(7, 8, put(2)), op(9, 10, get(2)), op(11, 12, get(1))];
    assert!(!is_right(&twice));
    // A write has no effect before its call.
    assert!(!is_right(&[op(1, 2, get(1)), op(3, NEVER_NS, put(1))]));
}

#[test]
fn a_content_returns_once_for_each_attempt() {
    let first = op(1, NEVER_NS, put(1));
    let retry = op(9, 10, put(1));
    let twice = [first, op(5, 6, get(1)), op(7, 8, put(2)), retry, op(11, 12, get(1))];
    assert!(is_right(&twice));

    let third_time = [op(13, 14, put(3)), op(15, 16, get(1))];
    assert!(!is_right(&[&twice[..], &third_time].concat()));
}

#[test]
fn what_has_a_deadline_happens_before_it_or_never() {
    let until = |end_ns, kind| Op { is_unknown: true, ..op(3, end_ns, kind) };
    let late = |kind| [op(1, 2, put(1)), until(10, kind), op(11, 12, get(1)), op(13, 14, get(2))];
    assert!(!is_right(&late(put(2))));
    let deleted = [op(1, 2, put(1)), until(10, put(0)), op(11, 12, get(0)), op(13, 14, get(0))];
    assert!(is_right(&deleted));
    let back = [op(1, 2, put(1)), until(10, put(0)), op(11, 12, get(1)), op(13, 14, get(0))];
    assert!(!is_right(&back));
    assert!(!is_right(&[until(10, put(0)), op(11, 12, put(1)), op(13, 14, get(0))]));
}

#[test]
fn the_search_agrees_with_the_definition() {
    let (mut right, mut wrong) = (0, 0);
    for seed in 0..9_000 {
        let repeated_percent = if seed % 3 == 0 { 60 } else { 0 };
        let mut ops = sample::history(seed, Shape { repeated_percent, ..SMALL }).ops;
        assert!(is_right(&ops), "seed {seed}: {ops:?}");
        let mut rng = StdRng::seed_from_u64(seed);
        let at = rng.random_range(0..ops.len());
        let other = Content(rng.random_range(0..4));
        match &mut ops[at].kind {
            OpKind::Write { needs, content } if *content == ABSENT => {
                *needs = Some(Constraint::IsOrAbsent(other));
            }
            OpKind::Write { needs, .. } => *needs = Some(Constraint::Is(other)),
            OpKind::Read(
                Constraint::Is(content)
                | Constraint::Not(content)
                | Constraint::IsOrAbsent(content),
            ) => {
                *content = other;
            }
        }
        // In half of the histories, what is unknown has a deadline.
        for op in ops.iter_mut().filter(|op| op.is_unknown && seed % 2 == 0) {
            op.end_ns = op.start_ns + rng.random_range(1..200);
        }
        let expected = some_order_exists(&ops, ABSENT);
        assert_eq!(is_right(&ops), expected, "seed {seed}: {ops:?}");
        if expected { right += 1 } else { wrong += 1 }
    }
    assert!(right > 1_000 && wrong > 1_000, "{right} right, {wrong} wrong");
}

#[test]
fn a_search_that_is_abandoned_is_no_pass() {
    let ops = sample::history(1, Shape { ops: 200, ..SMALL }).ops;
    assert_eq!(check(&ops, 3), Verdict::Unknown(Reason::TooManyConfigurations));
    let open: Vec<Op> = (1..200).map(|number| op(1, 9, put(number))).collect();
    assert_eq!(check(&open, CONFIGURATIONS_MAX), Verdict::Unknown(Reason::TooManyOpen));
}

#[test]
fn long_histories_of_right_registers_pass() {
    for seed in 0..6 {
        let shape = Shape { ops: 2_000, clients: 5, unknown_percent: 1, ..SMALL };
        assert!(is_right(&sample::history(seed, shape).ops), "seed {seed}");
    }
}
