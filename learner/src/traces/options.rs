//! The options of a synthetic access log: its size, its kinds of workload, and the scenario that disturbs them.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::traces::classes::Class;

/// Names of the scenarios, in the order of `Scenario`.
pub const SCENARIOS: [&str; 6] =
    ["plain", "regime-change", "crawler", "cold-turns-hot", "adversarial", "shuffled"];

/// 2025-01-01T00:00Z.
pub const START_S: u64 = 20_089 * DAY_S;

/// Which part of the log to generate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldOut {
    All,
    /// For tuning: without `prefixes::HELD_OUT_CLASS` and the last fifth of the other prefixes.
    Exclude,
    /// Only what `Exclude` leaves out.
    Only,
}

#[derive(Clone, Debug)]
pub struct Options {
    /// Duplicates are ignored.
    pub classes: Vec<Class>,
    /// The approximate number for all classes together, before parts are held out.
    pub objects: u64,
    pub days: u32,
    /// A midnight (UTC), in seconds since 1970.
    pub start_s: u64,
    pub seed: u64,
    pub scenario: Scenario,
    pub hold_out: HoldOut,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            classes: Class::ALL.to_vec(),
            objects: 100_000,
            days: 400,
            start_s: START_S,
            seed: 1,
            scenario: Scenario::Plain,
            hold_out: HoldOut::All,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    Plain,
    /// After 55 % of the days many prefixes change: cold ones are read often, hot ones rarely.
    RegimeChange,
    /// Once or twice, everything is read within a day.
    Crawler,
    /// A large cold prefix is read often for some weeks: one held-out prefix and one other.
    ColdTurnsHot,
    /// Reads come just after policies have moved an object to a colder tier.
    Adversarial,
    /// The reads of a prefix keep their times but go to random objects.
    Shuffled,
}

impl Scenario {
    /// In the order of `SCENARIOS`.
    pub const ALL: [Self; SCENARIOS.len()] = [
        Self::Plain,
        Self::RegimeChange,
        Self::Crawler,
        Self::ColdTurnsHot,
        Self::Adversarial,
        Self::Shuffled,
    ];

    pub fn named(name: &str) -> Result<Self, Error> {
        // Another name for `Plain`.
        if name == "none" {
            return Ok(Self::Plain);
        }
        let mut known = Self::ALL.into_iter();
        known.find(|scenario| scenario.name() == name).ok_or_else(|| Error::NoSuchScenario {
            name: name.to_owned(),
            known: SCENARIOS.join(", "),
        })
    }

    pub fn name(self) -> &'static str {
        SCENARIOS[self as usize]
    }
}
