//! Checks all small sizes and all mutants, and the simplifications of the model.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use stateright::Model;

use crate::bounds::{BASE, Bounds, RequestKind, SMALL, named};
use crate::check::{SearchGoal, search, shortest};
use crate::fault::{Fault, mutants};
use crate::model::Protocol;
use crate::properties;
use crate::regions::changes::{Changes, sizes};
use crate::regions::{self, Regions};

/// In each size, no property is violated, and every interesting situation is reached.
#[test]
fn small_sizes_break_nothing() {
    std::thread::scope(|scope| {
        for bounds in SMALL {
            scope.spawn(move || {
                let name = bounds.name;
                let outcome = search(&Protocol::new(bounds, None), SearchGoal::Exhausted, 1);
                assert!(outcome.broken.is_empty(), "{name}: {outcome}{:#?}", outcome.broken);
                assert!(outcome.missed.is_empty(), "{name}: {outcome}");
            });
        }
    });
}

#[test]
fn every_mutant_is_found_by_the_right_property() {
    for mutant in mutants() {
        let protocol = Protocol::new(mutant.bounds.clone(), Some(mutant.fault));
        let outcome = search(&protocol, SearchGoal::Broken(mutant.found_by), 1);
        for name in mutant.found_by {
            assert!(outcome.broken.contains_key(name), "{:?}: {name}: {outcome}", mutant.fault);
        }
    }
}

/// The answer to a command with new bytes expires long before the command does.
#[test]
fn a_put_takes_effect_once_without_its_stored_answer() {
    let requests = &[RequestKind::Put, RequestKind::Create];
    let bounds = Bounds { requests, attempts: 2, repeats: 1, ..BASE };

    let outcome = search(&Protocol::new(bounds, Some(Fault::DedupeOff)), SearchGoal::Exhausted, 1);
    assert!(outcome.broken.is_empty(), "{outcome}{:#?}", outcome.broken);
}

#[test]
fn a_counterexample_is_as_short_as_it_can_be() {
    let mutant = mutants().into_iter().find(|mutant| mutant.fault == Fault::NoFence).unwrap();
    let protocol = Protocol::new(mutant.bounds, Some(mutant.fault));
    let steps = shortest(&protocol, properties::I7).unwrap();
    // Open, begin, arrive, close and apply.
    assert_eq!(steps.len(), 5, "{steps:#?}");
}

#[test]
fn what_the_log_remembers_is_what_apply_makes() {
    let protocol = Protocol::new(named("deletes").unwrap(), None);
    let outcome = search(&protocol, SearchGoal::Exhausted, 1);
    assert!(!outcome.reached.is_empty());
    for path in outcome.reached.values() {
        let mut remembered = protocol.init_states().pop().unwrap();
        let mut anew = remembered.clone();
        for action in path {
            remembered = protocol.next_state(&remembered, *action).unwrap();
            // A new log has an empty cache.
            let fresh = Protocol::new(protocol.bounds.clone(), None);
            anew = fresh.next_state(&anew, *action).unwrap();
            assert_eq!(remembered, anew, "after {action:?}");
        }
    }
}

#[test]
fn small_regions_break_nothing() {
    for size in regions::SMALL {
        let outcome = search(&Regions::new(size, None), SearchGoal::Exhausted, 1);
        assert!(outcome.broken.is_empty(), "{}: {outcome}{:#?}", size.name, outcome.broken);
        assert!(outcome.missed.is_empty(), "{}: {outcome}", size.name);
    }
}

#[test]
fn changes_and_disasters_between_regions_break_nothing() {
    for size in sizes::SMALL {
        let outcome = search(&Changes::new(size), SearchGoal::Exhausted, 1);
        assert!(outcome.broken.is_empty(), "{}: {outcome}{:#?}", size.name, outcome.broken);
        assert!(outcome.missed.is_empty(), "{}: {outcome}", size.name);
    }
}

#[test]
fn what_is_planted_in_regions_is_found_by_the_right_property() {
    for (planted, name) in regions::MUTANTS {
        let model = Regions::new(regions::SMALL[0], Some(planted));
        let outcome = search(&model, SearchGoal::Broken(&[name]), 1);
        assert!(outcome.broken.contains_key(name), "{planted}: {outcome}");
    }
}
