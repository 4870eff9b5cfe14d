//! The result of one step of a migration.

/// What has come of a step that did not fail.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Made,
    Idle,
    /// Something else must happen first, and it costs nothing to look again.
    Held(String),
}
