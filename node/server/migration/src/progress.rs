//! The result of one step of a migration.

/// The outcome of a step that did not fail.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Made,
    Idle,
    /// The step must wait for the given reason, and checking again costs nothing.
    Held(String),
}
