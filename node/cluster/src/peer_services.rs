//! The services that a node offers to the other nodes, and the checks that use them.
//!
//! `port` serves all calls. `join` admits a new member, `about` reports a node's state, and `command_level`
//! finds which commands all nodes can apply. `clones` detects a node that runs twice, and `wall_clocks` a
//! wrong clock.

pub mod port;
pub mod about;
pub mod clones;
pub mod command_level;
pub mod join;
pub mod wall_clocks;
