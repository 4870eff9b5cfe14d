//! Prepares a stopped node's log for tables that were rebuilt from a backup or from another node.

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::RaftLogStorage;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{Entry, NodeId, TimeMs};

use super::codec;
use super::log_store::LogStore;
use super::types::Vote;
use crate::error::Error;
use crate::journal::handle::Journal;
use crate::tables::meta::Meta;
use crate::tables::table::{Table, WorkResult};

/// Makes the log of a group agree with tables that have applied up to a committed entry. The vote stays,
/// and so does every entry that can be committed. Only a sole voter may do this with a new journal.
pub async fn align_log(
    journal: &Arc<Journal>,
    table: &Arc<Table>,
    node: NodeId,
) -> Result<(), Error> {
    let Some(applied) = table.applied() else { return Ok(()) };
    let group = table.group();

    // As after a snapshot, the start then accepts a log that ends before the tables.
    let meta = Meta { installed: Some(applied), ..table.meta_of(&table.view())? };
    let marked = table.apply(Box::new(|_| WorkResult { meta, then: Box::new(|| ()) })).await;
    marked.map_err(|error| Error::engine("the new tables", error))?;

    let fail = |error: std::io::Error| Error::engine("the log", error);
    let mut log = LogStore::new(Arc::clone(journal), group);
    let state = journal.state(group.0);

    if state.vote.is_none() {
        log.save_vote(&Vote::new(applied.term, node.0)).await.map_err(fail)?;
    }

    // Another entry was committed at this index, so this one and its successors never will be.
    if journal.position(group.0, applied.index).is_some_and(|logged| logged != applied) {
        let last_kept = journal.position(group.0, applied.index.saturating_sub(1)).or(state.purged);
        log.truncate_after(last_kept.map(codec::log_id)).await.map_err(fail)?;
    }
    Ok(())
}

/// When the leader stamped a stored log entry. `None` for Raft's own entries.
pub fn stamp_of(payload: &bytes::Bytes) -> Option<TimeMs> {
    let EntryPayload::Normal(proposal) = codec::decode_payload(payload.clone()).ok()? else {
        return None;
    };
    Entry::decode(codec::entry_of(&proposal)).ok().map(|entry| entry.stamped_at)
}
