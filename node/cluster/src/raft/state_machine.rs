//! openraft's state machine for one group. Entries are decoded here, applied by proto's `apply` on
//! the thread of the tables, and answered once their rows are written.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use vaultaire_proto::level::{COMMAND_LEVEL_MIN, supported_command_level};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::state::{self, clock};
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{Clock as _, Command, Operation, RequestId, TimeMs};

use super::codec;
use super::log_store::LogStore;
use super::snapshot::{self, SnapshotBuilder, SnapshotData};
use super::types::{Entry, LogId, Replies, SnapshotMeta, StoredMembership, TypeConfig};
use crate::data_dir::recovery_hints;
use crate::raft::snapshot::Snapshot;
use crate::runtime::clock::NodeClock;
use crate::tables::meta::Meta;
use crate::tables::stream::Rows;
use crate::tables::table::{Table, Work, WorkResult};

/// Entries in one batch of rows: a restart may have millions to apply.
const ENTRIES_PER_BATCH_MAX: usize = 256;

pub struct StateMachine {
    table: Arc<Table>,
    log: LogStore,
    clock: Arc<NodeClock>,
    /// The tables' reserved row, with the applied position and membership. Only this state machine changes it.
    meta: Meta,
}

struct PreparedEntry {
    index: u64,
    /// `None` for Raft's own entries, which change no rows.
    commands: Option<vaultaire_proto::Entry>,
    responder: Option<ApplyResponder<TypeConfig>>,
}

impl StateMachine {
    pub fn new(
        table: Arc<Table>,
        log: LogStore,
        clock: Arc<NodeClock>,
    ) -> Result<Self, crate::error::Error> {
        let view = table.view();
        let meta = table.meta_of(&view)?;
        // Before the first command of this start is stamped.
        clock.applied(clock::get(&view).0);
        log.installs(meta.installed.map_or(0, |installed| installed.index));
        log.applies(meta.applied.map_or(0, |applied| applied.index));
        Ok(Self { table, log, clock, meta })
    }

    /// Decodes an entry and updates the reserved row.
    fn prepare(
        &mut self,
        entry: Entry,
        responder: Option<ApplyResponder<TypeConfig>>,
    ) -> io::Result<PreparedEntry> {
        let index = entry.log_id.index();
        let mut commands = decode_next(&mut self.meta, entry)?;
        if planted::is(PlantedFault::LocalClock)
            && let Some(commands) = &mut commands
        {
            commands.stamped_at = self.clock.now();
        }
        Ok(PreparedEntry { index, commands, responder })
    }

    async fn apply_batch(&mut self, batch: Vec<PreparedEntry>) -> io::Result<()> {
        let Some(last) = batch.last().map(|entry| entry.index) else { return Ok(()) };
        // A leader may commit an entry that a majority has synced before its own disk has. The rows must
        // not be ahead of the local log, or their content could not be verified after a power failure.
        self.log.wait_durable(last).await?;
        self.log.applies(last);
        let meta = self.meta.clone();
        let entries = batch.iter().filter_map(|ready| ready.commands.as_ref());
        let latest = entries.map(latest_time).max().unwrap_or_default();
        let group = self.table.group();
        let work: Work = Box::new(move |tables| {
            let mut answers = Vec::with_capacity(batch.len());
            for PreparedEntry { index, commands, responder } in batch {
                let replies = match commands {
                    Some(entry) => Replies(state::apply_entry(tables, group, index, &entry)),
                    None => Replies::default(),
                };
                answers.extend(responder.map(|responder| (responder, replies)));
            }
            let then = Box::new(move || {
                for (responder, replies) in answers {
                    responder.send(replies);
                }
            });
            WorkResult { meta, then }
        });
        // Before any client has its answer, so that the next command is not stamped earlier.
        self.clock.applied(latest);
        self.table.apply(work).await.map_err(io::Error::other)
    }
}

/// Decodes the entry after the last one that was applied, and notes in the reserved row that it is applied.
/// `None`: it changes no rows.
pub fn decode_next(meta: &mut Meta, entry: Entry) -> io::Result<Option<vaultaire_proto::Entry>> {
    check_order(meta, &entry.log_id)?;
    let commands = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(proposal) => {
            let commands = vaultaire_proto::Entry::decode(codec::entry_of(&proposal));
            let commands = commands.map_err(|error| unreadable(&entry.log_id, &error))?;
            let levels = commands.commands.iter().map(|command| command.operation.profile().level);
            let command_level = levels.max().unwrap_or_default();
            if command_level > COMMAND_LEVEL_MIN && command_level > supported_command_level() {
                return Err(unreadable(&entry.log_id, &"a command of an unknown kind"));
            }
            meta.command_level = meta.command_level.max(command_level);
            Some(commands)
        }
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            meta.membership = codec::encode_stored(&stored);
            None
        }
    };
    meta.applied = Some(codec::position(&entry.log_id));
    Ok(commands)
}

/// Checks that entries are applied once and in order. A group's first entry has none before it.
fn check_order(meta: &Meta, id: &LogId) -> io::Result<()> {
    let Some(applied) = meta.applied else { return Ok(()) };
    if applied.index.checked_add(1) == Some(id.index()) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "entry {} cannot be applied after entry {}; this is a bug, please report it",
        id.index(),
        applied.index
    )))
}

/// When an entry was stamped, or a later time that it confirms.
fn latest_time(entry: &vaultaire_proto::Entry) -> TimeMs {
    let confirmed =
        entry.commands.iter().filter_map(|command| match *command.operation.innermost() {
            Operation::ConfirmTime { now, .. } => Some(now),
            _ => None,
        });
    confirmed.fold(entry.stamped_at, TimeMs::max)
}

/// The request id of a command that asks for a comparison of the rows.
fn comparison_request(entry: &vaultaire_proto::Entry) -> Option<RequestId> {
    let asks = |command: &&Command| matches!(command.operation, Operation::CompareRows);
    entry.commands.iter().find(asks).map(|command| command.request)
}

fn unreadable(id: &LogId, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "log entry {} cannot be applied: {error}; if a newer release wrote it, start that one; else {}",
        id.index(),
        recovery_hints::RESTORE
    ))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let described = snapshot::describe(&self.meta)?;
        Ok((described.last_log_id, described.last_membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let ready = self.prepare(entry, responder)?;
            let index = ready.index;
            let comparison_request = ready.commands.as_ref().and_then(comparison_request);
            batch.push(ready);
            if batch.len() >= ENTRIES_PER_BATCH_MAX || comparison_request.is_some() {
                self.apply_batch(std::mem::take(&mut batch)).await?;
            }
            // Nothing else is applied meanwhile, so these are the rows right after this entry.
            if let Some(request) = comparison_request {
                self.table.digest(request, index);
            }
        }
        self.apply_batch(batch).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder::new(&self.table)
    }

    async fn install_snapshot(
        &mut self,
        described: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let table = Arc::clone(&self.table);
        let described = described.clone();
        let install = move || {
            let (meta, rows) =
                Rows::open(data.chunks().map_err(io::Error::other)?).map_err(io::Error::other)?;
            if snapshot::describe(&meta)? != described {
                // `SnapshotReceiver::finish` has compared them, so the file has changed since.
                return Err(io::Error::other(
                    "a received snapshot has changed on this node's disk; check the disk, then start the node again",
                ));
            }
            let meta = Meta { installed: meta.applied, ..meta };
            table.install(&meta, rows).map_err(io::Error::other)?;
            Ok(meta)
        };
        self.meta = self.table.place().run_aside(install).await.map_err(io::Error::other)??;
        self.clock.applied(clock::get(&self.table.view()).0);
        self.log.installs(self.meta.applied.map_or(0, |applied| applied.index));
        Ok(())
    }

    /// The tables are a snapshot at any time, so only one that is being sent is kept. An unused
    /// view would only hold back the compaction.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if self.meta.applied.is_none() {
            return Ok(None);
        }
        let pinned = self.table.pins().resumable(self.log.purged());
        let (view, meta) = match pinned {
            Some(pinned) => pinned,
            None => {
                let view = self.table.view();
                let meta = self.table.meta_of(&view).map_err(io::Error::other)?;
                (view, meta)
            }
        };
        snapshot::of_view(&self.table, view, meta).map(Some)
    }
}

pub type Raft = openraft::Raft<TypeConfig, StateMachine>;
