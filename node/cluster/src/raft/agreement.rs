//! Checks at startup that a Raft group's log and its tables (the applied state) match. That detects data loss
//! that neither can detect alone.

use vaultaire_proto::GroupId;

use super::codec;
use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::handle::Journal;
use crate::tables::meta::{Applied, Meta};
use crate::tables::table::Table;

/// Refuses to start if the log no longer has entries that the tables lack, or if it has lost synced
/// entries that other voters rely on. Returns up to where the log must be purged before Raft runs,
/// if a crash came between the install of a snapshot and that purge.
pub fn check(group: GroupId, journal: &Journal, table: &Table) -> Result<Option<Applied>, Error> {
    let log = journal.state(group.0);
    let meta = table.meta_of(&table.view())?;
    let Some(applied) = meta.applied else {
        return match log.purged {
            None => Ok(None),
            Some(purged) => Err(older_tables(group, &meta, purged.index)),
        };
    };
    if log.vote.is_none() {
        return Err(Error::Engine {
            what: "this node's log is missing",
            why: format!(
                "group {group} has applied entries up to {} and its log is empty; {}",
                applied.index,
                advice(&meta)
            ),
        });
    }
    if let Some(purged) = log.purged
        && applied.index < purged.index
    {
        return Err(older_tables(group, &meta, purged.index));
    }
    if log.last.is_some_and(|last| last.index >= applied.index) {
        return Ok(None);
    }
    // Entries that came in a snapshot were never in this log.
    if meta.installed.is_some_and(|installed| applied <= installed) {
        return Ok(Some(applied));
    }
    shorter_log(group, &meta, applied, log.last.map_or(0, |last| last.index))?;
    // openraft purges the log up to the last applied entry, so the tables must be durable first.
    table.persist();
    Ok(None)
}

/// The number of voters. If there is only one, no other node has what is missing here. An
/// unreadable membership counts as none, since the advice to restore data does no harm.
pub fn voters(meta: &Meta) -> usize {
    codec::decode_stored(&meta.membership).map_or(0, |stored| stored.voter_ids().count())
}

fn advice(meta: &Meta) -> &'static str {
    if voters(meta) > 1 { recovery_hints::REJOIN } else { recovery_hints::RESTORE }
}

fn older_tables(group: GroupId, meta: &Meta, purged: u64) -> Error {
    let applied = meta
        .applied
        .map_or_else(|| "nothing".to_owned(), |applied| format!("entries up to {}", applied.index));
    Error::Engine {
        what: "this node's tables are older than its log",
        why: format!(
            "group {group} has applied {applied} and its log begins after {purged}; {}",
            advice(meta)
        ),
    }
}

/// Entries are applied only after a sync, so a log that ends before the tables has lost what the
/// disk called durable. The journal cannot see that if the bytes read as never written. A sole
/// voter has everything in its tables and starts; one of several broke its promises and must not
/// vote again.
fn shorter_log(group: GroupId, meta: &Meta, applied: Applied, last: u64) -> Result<(), Error> {
    let damage = format!(
        "group {group} has applied entries up to {} and its log ends at {last}: the disk has lost \
         writes that it had reported as durable",
        applied.index
    );
    if voters(meta) > 1 {
        return Err(Error::Engine {
            what: "this node's log is corrupt",
            why: format!("{damage}; {}", advice(meta)),
        });
    }
    tracing::error!(
        %group, applied = applied.index, last, lost = applied.index.saturating_sub(last),
        "{damage}. The tables have them: nothing up to entry {} is missing. It is not known \
         whether a later entry was lost. This disk loses acknowledged writes: back up the data \
         directory and move it to another disk",
        applied.index
    );
    Ok(())
}
