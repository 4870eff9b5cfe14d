//! The context in which one command is applied: the group's tables, the time, and the log position from which new IDs
//! are derived.

use std::collections::BTreeSet;

use crate::id::order::Writer;
use crate::id::{ClusterId, GroupId, VersionId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Settings;
use crate::site::subject::Subject;
use crate::state::cause::Cause;
use crate::state::generation;
use crate::tables::Tables;
use crate::time::TimeMs;

/// More positions than the log of one generation ever has.
const POSITIONS: u64 = 1 << 50;

/// The position of a command in its group's log, and the timestamp of its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub index: u64,
    /// The place of the command in its entry, from 0.
    pub sub: u32,
    /// Stamped by the leader. `apply` uses the later of this and the last stamp it saw.
    pub stamped_at: TimeMs,
}

/// The answer to a command, or why it is refused.
pub(crate) type ApplyResult = Result<Response, Rejection>;

/// The inputs for applying one command: the tables, the time, and IDs for new rows.
pub(crate) struct Context<'a> {
    pub tables: &'a mut dyn Tables,
    pub group: GroupId,
    pub now: TimeMs,
    pub generation: u32,
    pub cluster: ClusterId,
    pub shards: u16,
    pub settings: Settings,
    /// The level that the command requires. Every replica that applies it knows the rows of this level.
    pub level: u32,
    /// The cause that event notifications state. None: the command sends none.
    pub cause: Option<Cause>,
    /// When an imported change was made in its own region.
    pub origin_time: Option<TimeMs>,
    /// The subjects of site replication that the command has changed so far.
    pub touched: BTreeSet<Subject>,
    pub(super) position: LogPosition,
}

impl Context<'_> {
    /// The version id that belongs to this command: its position in the log, so it is unique and
    /// ordered without a clock or randomness.
    pub fn version_id(&self) -> VersionId {
        let LogPosition { index, sub, .. } = self.position;
        VersionId { generation: self.generation, index, sub }
    }

    /// The inputs for a timestamped version ID, which has the same order in all regions.
    pub fn writer(&self) -> Writer {
        Writer {
            cluster: self.cluster,
            shard: self.group,
            position: self.version_id(),
            now: self.now,
        }
    }

    /// The command's position as one number. Ten bits are enough for the place in the entry, which
    /// has at most 512 commands.
    pub fn position_number(&self) -> u64 {
        let place = self.position.index.saturating_mul(1024);
        let place = place.saturating_add(u64::from(self.position.sub));
        generation::first(self.generation, POSITIONS).saturating_add(place)
    }
}
