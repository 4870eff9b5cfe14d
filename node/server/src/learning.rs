//! Learning from the cluster's own access log. Once a day a plan works out what tiers have saved
//! and where objects should be. In buckets whose tiering is live it also sends them there, as far
//! as the state machine finds room in the budget. The learner's `live` does the computing; this
//! module gathers its input and carries out the result.
//!
//! In reading order: `book` (prices of the cluster's tiers), `budgets` (what moves may lose),
//! `stock` (objects and their tiers), `moves` (where they went, and when), `gather` (all input of
//! a plan), `planner` (makes, stores and carries out a plan), `records` (why objects were moved),
//! `renewals` (keeps restored copies), `schedule` (when to plan, and on which node).

pub mod book;
pub mod budgets;
pub mod gather;
pub mod moves;
pub mod planner;
pub mod records;
pub mod renewals;
pub mod schedule;
pub mod stock;
