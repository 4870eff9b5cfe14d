//! The kinds of commands that may be proposed: those that every node can apply. During an upgrade,
//! new kinds stay off until all nodes have confirmed them. `command_level` keeps that in a row of
//! the control group, so neither a restart nor a node that is down later revokes it.

use std::sync::atomic::{AtomicU32, Ordering};

use vaultaire_proto::command::{DeleteMode, NewBucket};
use vaultaire_proto::level::COMMAND_LEVEL_MIN;
use vaultaire_proto::{CatalogError, Command, Operation};

/// The newest kind that this node knows to be allowed; at first, what every release can apply.
#[derive(Debug)]
pub struct AllowedCommands(AtomicU32);

impl Default for AllowedCommands {
    fn default() -> Self {
        Self(AtomicU32::new(COMMAND_LEVEL_MIN))
    }
}

impl AllowedCommands {
    /// Records what every node can apply. It never falls: a node that can apply less may not join.
    pub fn learn(&self, command_level: u32) {
        let former = self.0.fetch_max(command_level, Ordering::Relaxed);
        if former < command_level {
            tracing::info!(
                former,
                command_level,
                "the command level supported by all nodes has changed"
            );
        }
    }

    pub fn allow(&self, operation: &Operation) -> bool {
        self.allow_level(operation.profile().level)
    }

    pub fn allow_level(&self, level: u32) -> bool {
        level <= self.0.load(Ordering::Relaxed)
    }

    /// Returns a command that every node can apply: this one, or the older one that it refines.
    /// During an upgrade, requests are served as the older release does it.
    pub fn fit(&self, command: Command) -> Result<Command, CatalogError> {
        if self.allow(&command.operation) {
            return Ok(command);
        }

        let operation = command.operation.without_revision();
        if self.allow(&operation) {
            return Ok(Command { operation, ..command });
        }

        let operation = match operation.without_attribution() {
            plain if self.allow(&plain) => plain,
            Operation::DeleteVersion { delete, mode: DeleteMode::Existing } => {
                Operation::DeleteVersion { delete, mode: DeleteMode::Plain }
            }
            Operation::CreateBucket(new) if new.rules.is_none() => {
                Operation::CreateBucket(NewBucket { tags: Vec::new(), ..new })
            }
            _ => return Err(CatalogError::Unsupported),
        };
        Ok(Command { operation, ..command })
    }
}
