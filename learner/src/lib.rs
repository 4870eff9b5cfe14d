//! The tiering planner and simulator. It computes the cost of an access log under any tiering policy and price book,
//! and the lowest possible cost. The crate moves nothing and contacts no cluster: its caller supplies the log.
//!
//! ```text
//! logs      log files -> accesses                      traces    a seed -> a generated log
//! spill     sorting and storage of records that do not fit into memory
//! digest    the days of a log -> one file, sorted by object, that plans read as a stream
//! objects   accesses -> versions of objects, and when a policy decides about them
//! model     accesses before a time -> a network that predicts reads
//! planner   a forecast and prices -> the best tier, in integer arithmetic
//! policies  a version, step by step -> decisions       optimum   a whole version -> decisions
//! lifecycle a provider's lifecycle rules -> their effect on a version
//! advice    a log or an inventory -> the current bill, recommended rules, and a list of actions
//! guard     the planner's moves in time order -> those that a cluster's risk budget covers
//! pricing   a version and decisions -> charges         bill      charges -> what they cost
//! simulator all policies over a whole log -> a `report`
//! hosting   a log and price books -> the whole cost of each place for the data, and its setup
//! invoice   a provider's real bill -> how it differs from the computed costs
//! page      results -> HTML pages
//! live      a growing log and recorded moves -> savings so far, and what should move next
//! metering  measured requests and stored bytes -> what a cluster's cloud backends have cost
//! ```

pub mod advice;
pub mod bill;
pub mod digest;
pub mod error;
pub mod guard;
pub mod hosting;
pub mod invoice;
pub mod lifecycle;
pub mod live;
pub mod logs;
pub mod metering;
pub mod model;
pub mod objects;
pub mod optimum;
pub mod page;
pub mod planner;
pub mod policies;
pub mod progress;
pub mod shares;
pub mod spill;
pub mod traces;
pub mod simulator;
pub mod provider;
pub mod text;
pub mod profiles;
pub mod pricing;
pub mod report;
pub mod stock;
pub mod default_tiers;
pub mod one_zone;
pub mod options;
pub mod stake;
pub mod risk;

#[cfg(test)]
mod tests;
