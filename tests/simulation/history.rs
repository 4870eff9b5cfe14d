//! What clients asked and what they were answered, for each key, ordered by a common counter.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use vaultaire_proto::ObjectKey;

/// The content of an object. Every write has its own, except those of forked workers.
pub type Value = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Put(Value),
    /// Writes only if the key does not exist.
    Create(Value),
    /// Replaces only `old`.
    Swap {
        old: Value,
        new: Value,
    },
    Delete,
    Read,
}

impl Action {
    /// The value that it writes.
    pub fn value(self) -> Option<Value> {
        match self {
            Self::Put(value) | Self::Create(value) | Self::Swap { new: value, .. } => Some(value),
            Self::Delete | Self::Read => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A write took effect.
    Done,
    /// A condition did not hold, and nothing changed.
    Refused,
    /// The answer to a read.
    Found(Option<Value>),
    /// A write may take effect once, or never.
    Unknown,
}

/// One operation. Those that certainly had no effect are not recorded.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub client: u64,
    pub action: Action,
    pub outcome: Outcome,
    pub began: u64,
    /// None if the outcome is unknown, and no retry has superseded the write.
    pub ended: Option<u64>,
}

#[derive(Debug, Default)]
struct State {
    clock: u64,
    values: Value,
    events: BTreeMap<ObjectKey, Vec<Event>>,
    seen: BTreeMap<ObjectKey, Value>,
}

#[derive(Debug, Default)]
pub struct History(Mutex<State>);

impl History {
    /// A history that begins with these objects. Later values are none that the former one has.
    pub fn after(former: &Self, found: &BTreeMap<ObjectKey, Option<Value>>) -> Self {
        let history = Self::default();
        history.0.lock().values = former.0.lock().values;
        for (key, value) in found {
            if let Some(value) = value {
                let (began, ended) = (history.now(), Some(history.now()));
                let (action, outcome) = (Action::Put(*value), Outcome::Done);
                history.add(key, Event { client: 0, action, outcome, began, ended });
            }
        }
        history
    }

    /// Records what somebody has read by now.
    pub fn add_found(&self, found: &BTreeMap<ObjectKey, Option<Value>>) {
        for (key, found) in found {
            let (began, ended) = (self.now(), Some(self.now()));
            let (action, outcome) = (Action::Read, Outcome::Found(*found));
            self.add(key, Event { client: 0, action, outcome, began, ended });
        }
    }

    /// The next value of the counter.
    pub fn now(&self) -> u64 {
        let mut state = self.0.lock();
        state.clock += 1;
        state.clock
    }

    pub fn fresh_value(&self) -> Value {
        let mut state = self.0.lock();
        state.values += 1;
        state.values
    }

    pub fn add(&self, key: &ObjectKey, event: Event) {
        let mut state = self.0.lock();
        let seen = match (event.action, event.outcome) {
            (Action::Read, Outcome::Found(found)) => found,
            (action, Outcome::Done) => action.value(),
            _ => None,
        };
        if let Some(seen) = seen {
            state.seen.insert(key.clone(), seen);
        }
        state.events.entry(key.clone()).or_default().push(event);
    }

    /// The value that the key last had according to any answer.
    pub fn seen(&self, key: &ObjectKey) -> Option<Value> {
        self.0.lock().seen.get(key).copied()
    }

    pub fn events_of(&self, key: &ObjectKey) -> Vec<Event> {
        self.0.lock().events.get(key).cloned().unwrap_or_default()
    }

    pub fn events(&self) -> BTreeMap<ObjectKey, Vec<Event>> {
        self.0.lock().events.clone()
    }
}
