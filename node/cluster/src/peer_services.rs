//! The services that a node offers to the other nodes, and the checks that use them.
//!
//! `port` serves all calls. `join` admits a new member, `about` reports a node's state, and `command_level`
//! finds what all nodes can apply. `clones` finds nodes that run twice, and `wall_clocks` those with a wrong clock.

pub mod port;
pub mod about;
pub mod clones;
pub mod command_level;
pub mod join;
pub mod wall_clocks;
