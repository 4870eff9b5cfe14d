//! Runs the model checker on one world and collects the results.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::Hash;
use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model};

use crate::model::Protocol;
use crate::regions::Regions;
use crate::regions::changes::Changes;

/// The longest counterexample to look for.
const STEPS_MAX: usize = 40;

/// What the checker asks of a model.
pub trait Searched:
    Model<State: Clone + Hash + PartialEq + Send + Sync, Action: Clone + PartialEq + fmt::Debug>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl Searched for Protocol {}

impl Searched for Regions {}

impl Searched for Changes {}

#[derive(Debug)]
pub struct Outcome<Action> {
    /// The number of distinct worlds, and of steps between them.
    pub worlds: usize,
    pub steps: usize,
    /// The number of worlds on the longest path.
    pub depth: usize,
    pub took: Duration,
    /// Violated properties, each with the steps that lead there.
    pub broken: BTreeMap<&'static str, Vec<Action>>,
    /// Situations that were reached, each with the steps that lead there.
    pub reached: BTreeMap<&'static str, Vec<Action>>,
    /// Situations that were not reached. This means something only if no property is violated.
    pub missed: BTreeSet<&'static str>,
}

/// When a search ends.
#[derive(Clone, Copy, Debug)]
pub enum SearchGoal<'a> {
    /// Every world was checked, or some property is violated.
    Exhausted,
    /// All of these properties are violated.
    Broken(&'a [&'static str]),
}

/// Searches the worlds breadth-first.
pub fn search<M: Searched>(
    protocol: &M,
    goal: SearchGoal<'_>,
    threads: usize,
) -> Outcome<M::Action> {
    search_to(protocol, goal, threads, None)
}

/// The shortest steps that violate a property, or none within [`STEPS_MAX`].
pub fn shortest<M: Searched>(protocol: &M, name: &'static str) -> Option<Vec<M::Action>> {
    // After a discovery, the checker continues for a while and keeps the last one it finds. So the
    // depth is limited and raised step by step.
    (1..=STEPS_MAX).find_map(|steps| {
        let mut outcome = search_to(protocol, SearchGoal::Broken(&[name]), 1, Some(steps));
        outcome.broken.remove(name)
    })
}

fn search_to<M: Searched>(
    protocol: &M,
    goal: SearchGoal<'_>,
    threads: usize,
    steps_max: Option<usize>,
) -> Outcome<M::Action> {
    let started = Instant::now();
    let finish = match goal {
        SearchGoal::Exhausted => HasDiscoveries::AnyFailures,
        SearchGoal::Broken(names) => HasDiscoveries::AllOf(names.iter().copied().collect()),
    };
    let mut builder = protocol.clone().checker().threads(threads).finish_when(finish);
    if let Some(steps) = steps_max {
        // The limit counts worlds including the first one, and excludes the last depth.
        builder = builder.target_max_depth(steps + 2);
    }
    let checker = builder.spawn_bfs().join();
    let mut outcome = Outcome {
        worlds: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        took: started.elapsed(),
        broken: BTreeMap::new(),
        reached: BTreeMap::new(),
        missed: BTreeSet::new(),
    };
    let mut found = checker.discoveries();
    for property in protocol.properties() {
        let path = found.remove(property.name).map(stateright::Path::into_actions);
        match (property.expectation, path) {
            (Expectation::Sometimes, Some(path)) => {
                outcome.reached.insert(property.name, path);
            }
            (Expectation::Sometimes, None) => {
                outcome.missed.insert(property.name);
            }
            (Expectation::Always | Expectation::Eventually, Some(path)) => {
                outcome.broken.insert(property.name, path);
            }
            (Expectation::Always | Expectation::Eventually, None) => {}
        }
    }
    outcome
}

impl<Action> fmt::Display for Outcome<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { worlds, steps, depth, took, .. } = self;
        writeln!(f, "{worlds} worlds, {steps} steps, depth {depth}, {:.1} s", took.as_secs_f64())?;
        for (name, path) in &self.broken {
            writeln!(f, "  BROKEN in {} steps: {name}", path.len())?;
        }
        for (name, path) in &self.reached {
            writeln!(f, "  reached in {} steps: {name}", path.len())?;
        }
        for name in &self.missed {
            writeln!(f, "  NOT REACHED: {name}")?;
        }
        Ok(())
    }
}
