//! Tests the search in `simulation::linear` with correct and wrong histories.

use vaultaire_simulation::history::{Action, Event, Outcome, Value};
use vaultaire_simulation::linear::{Verdict, check};

fn event(action: Action, outcome: Outcome, began: u64, ended: u64) -> Event {
    let ended = (outcome != Outcome::Unknown).then_some(ended);
    Event { client: 0, action, outcome, began, ended }
}

fn found(value: Option<Value>, began: u64, ended: u64) -> Event {
    event(Action::Read, Outcome::Found(value), began, ended)
}

#[test]
fn what_happens_at_the_same_time_has_any_order() {
    let one = event(Action::Put(1), Outcome::Done, 1, 9);
    let two = event(Action::Put(2), Outcome::Done, 2, 8);
    for last in [1, 2] {
        let events = [one, two, found(Some(last), 10, 11)];
        assert_eq!(check(&events), Verdict::Linearizable);
    }
    let events = [one, two, found(Some(1), 10, 11), found(Some(2), 12, 13)];
    assert_eq!(check(&events), Verdict::Violated, "nobody wrote in between");
}

#[test]
fn a_stale_read_and_a_lost_write_are_found() {
    let one = event(Action::Put(1), Outcome::Done, 1, 2);
    let two = event(Action::Put(2), Outcome::Done, 3, 4);
    assert_eq!(check(&[one, two, found(Some(1), 5, 6)]), Verdict::Violated);
    assert_eq!(check(&[one, found(None, 3, 4)]), Verdict::Violated);
    assert_eq!(check(&[one, two, found(Some(1), 2, 6)]), Verdict::Linearizable);
}

#[test]
fn what_is_unknown_happens_once_or_never() {
    let one = event(Action::Put(1), Outcome::Unknown, 1, 0);
    let two = event(Action::Put(2), Outcome::Done, 2, 3);
    for seen in [&[Some(2)][..], &[Some(1)], &[Some(2), Some(1)]] {
        let mut events = vec![one, two];
        for (at, value) in (10..).step_by(2).zip(seen) {
            events.push(found(*value, at, at + 1));
        }
        assert_eq!(check(&events), Verdict::Linearizable, "{seen:?}");
    }
    let events = [one, two, found(Some(1), 4, 5), found(Some(2), 6, 7)];
    assert_eq!(check(&events), Verdict::Violated);
    let events = [one, two, found(Some(1), 4, 5), found(Some(2), 6, 7), found(Some(1), 8, 9)];
    assert_eq!(check(&events), Verdict::Violated, "it would have happened twice");
}

#[test]
fn conditions_are_told_as_they_were() {
    let create = |value, outcome, began, ended| event(Action::Create(value), outcome, began, ended);
    let one = create(1, Outcome::Done, 1, 2);
    assert_eq!(check(&[one, create(2, Outcome::Refused, 3, 4)]), Verdict::Linearizable);
    assert_eq!(check(&[one, create(2, Outcome::Done, 3, 4)]), Verdict::Violated);
    assert_eq!(check(&[create(1, Outcome::Refused, 1, 2)]), Verdict::Violated);
    let swap = |old, outcome| event(Action::Swap { old, new: 9 }, outcome, 3, 4);
    assert_eq!(check(&[one, swap(1, Outcome::Done)]), Verdict::Linearizable);
    assert_eq!(check(&[one, swap(1, Outcome::Refused)]), Verdict::Violated);
    assert_eq!(check(&[one, swap(5, Outcome::Done)]), Verdict::Violated);
}
