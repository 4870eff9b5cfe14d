//! Tracks the command level, which says which kinds of commands every node's release can apply. During a
//! rolling upgrade, new kinds are downgraded or refused until all nodes have confirmed them. `command_level`
//! records the level in the control group, so neither a restart nor a node that is down later lowers it.

use std::sync::atomic::{AtomicU32, Ordering};

use vaultaire_proto::command::{DeleteMode, NewBucket};
use vaultaire_proto::level::COMMAND_LEVEL_MIN;
use vaultaire_proto::{CatalogError, Command, Operation};

/// The highest command level that this node knows to be allowed. At first, that of every release.
#[derive(Debug)]
pub struct AllowedCommands(AtomicU32);

impl Default for AllowedCommands {
    fn default() -> Self {
        Self(AtomicU32::new(COMMAND_LEVEL_MIN))
    }
}

impl AllowedCommands {
    /// Records the cluster's command level. It never falls: a node with a lower level may not join.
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

    /// Returns a command that every node can apply: this one, or its older equivalent. During an upgrade,
    /// requests are therefore served as the older release serves them.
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
