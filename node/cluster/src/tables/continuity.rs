//! Detects write batches that are missing from the middle of the journals of fjall, the tables' LSM engine.
//!
//! fjall replays whichever journals it finds. If an older journal is deleted or shortened, the newer one
//! still records the latest log position, so the rows would look complete. Each batch therefore has a
//! *link* for every keyspace that it writes: the sequence number of the previous batch of that keyspace.
//! The previous batch must be in a journal or in the keyspace's sorted files.
//!
//! Links have their own keyspace, which earlier releases ignore.

use std::collections::{BTreeMap, BTreeSet};

use fjall::{AbstractTree, Keyspace};

pub const KEYSPACE: &str = "links";

/// No row of the state machine begins with this byte.
const KEY_PREFIX: u8 = 0;

/// The key and the value of the link for the next batch. `None`: the keyspace is empty.
pub fn link(keyspace: &Keyspace) -> Option<(Vec<u8>, [u8; 8])> {
    let in_memory = keyspace.tree.get_highest_memtable_seqno();
    let previous = in_memory.or_else(|| keyspace.tree.get_highest_persisted_seqno())?;
    Some((key_of(keyspace), previous.to_le_bytes()))
}

fn key_of(keyspace: &Keyspace) -> Vec<u8> {
    [&[KEY_PREFIX], keyspace.name().as_bytes()].concat()
}

/// The links in the journals.
#[derive(Debug, Default)]
pub struct Links {
    batches: BTreeSet<u64>,
    /// For each key, the latest linked batch that is in no journal.
    outside_journals: BTreeMap<Vec<u8>, u64>,
}

impl Links {
    /// Takes the items of the journals in their order.
    pub fn add(&mut self, sequence: u64, key: &[u8], value: &[u8]) {
        self.batches.insert(sequence);

        if key.first() == Some(&KEY_PREFIX)
            && let Ok(previous) = value.try_into().map(u64::from_le_bytes)
            && !self.batches.contains(&previous)
        {
            self.outside_journals.insert(key.to_vec(), previous);
        }
    }

    pub fn has_gap(&self, keyspace: &Keyspace) -> bool {
        let needed = self.outside_journals.get(&key_of(keyspace)).copied();
        needed > keyspace.tree.get_highest_persisted_seqno()
    }
}
