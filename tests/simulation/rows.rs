//! Rows in memory with the durability of those on disk. A batch is applied completely or not at
//! all. Rows are written without a sync, so a power failure removes any number of the last unsynced
//! batches, and the node must recover them from its log.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::engine::{Change, Engine, GroupRows, NewRows};
use vaultaire_cluster::tables::meta::{META_KEY, Meta};
use vaultaire_cluster::tables::view::{Snapshot, View};
use vaultaire_proto::GroupId;
use vaultaire_proto::tables::{TableRow, is_empty_range};

use super::dice::Dice;

pub type Map = BTreeMap<Vec<u8>, Bytes>;

/// The rows of all groups of a node.
pub type Groups = BTreeMap<GroupId, Arc<Map>>;

#[derive(Debug, Default)]
struct State {
    /// The number of the current process. Earlier ones can change nothing more.
    life: u64,
    current: Groups,
    durable: Groups,
    /// The batches since the last sync.
    unsynced: Vec<Vec<Change>>,
}

/// Called with the rows of a group after each batch.
pub type Witness = Arc<dyn Fn(GroupId, &View) + Send + Sync>;

/// The disk, which outlives processes.
#[derive(Clone)]
pub struct Disk {
    state: Arc<Mutex<State>>,
    witness: Witness,
}

impl Disk {
    pub fn new(groups: Groups, witness: Witness) -> Self {
        let state = State { current: groups.clone(), durable: groups, ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), witness }
    }

    pub fn groups(&self) -> Groups {
        self.state.lock().current.clone()
    }

    /// Ends the process. Its unsynced batches can still be lost later.
    pub fn kill(&self) {
        self.state.lock().life += 1;
    }

    /// Simulates a power failure, which removes some of the last unsynced batches.
    pub fn lose_power(&self, dice: &Dice) {
        let state = &mut *self.state.lock();
        state.life += 1;
        let kept = dice.below(state.unsynced.len() as u64 + 1) as usize;
        let mut groups = state.durable.clone();
        for batch in state.unsynced.drain(..).take(kept) {
            write(&mut groups, batch);
        }
        state.durable = groups.clone();
        state.current = groups;
    }

    /// Ends the process and puts other rows in the place of its own.
    pub fn replace(&self, groups: Groups) {
        let state = &mut *self.state.lock();
        let life = state.life + 1;
        *state = State { life, current: groups.clone(), durable: groups, ..State::default() };
    }

    pub fn open(&self) -> ProcessRows {
        ProcessRows { disk: self.clone(), life: self.state.lock().life }
    }
}

/// The rows of a group after a snapshot was installed.
pub fn installed(meta: &Meta, rows: NewRows<'_>) -> Result<Map, Error> {
    let mut map = Map::from([(META_KEY.to_vec(), Bytes::from(meta.encode()))]);
    for row in rows {
        let (key, value) = row?;
        map.insert(key.to_vec(), value);
    }
    Ok(map)
}

fn write(groups: &mut Groups, batch: Vec<Change>) {
    for (group, writes) in batch {
        let rows = Arc::make_mut(groups.entry(group).or_default());
        for (key, value) in writes {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }
}

/// A process's access to the rows.
#[derive(Clone)]
pub struct ProcessRows {
    disk: Disk,
    life: u64,
}

impl ProcessRows {
    /// Changes the rows, unless the process has ended.
    fn with(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.disk.state.lock();
        if state.life == self.life {
            change(&mut state);
        }
    }
}

impl Engine for ProcessRows {
    fn open(&self, group: GroupId) -> Result<Arc<dyn GroupRows>, Error> {
        self.with(|state| _ = state.current.entry(group).or_default());
        let seen = self.disk.state.lock().current.get(&group).cloned().unwrap_or_default();
        Ok(Arc::new(Rows { memory: self.clone(), group, seen: Mutex::new(seen) }))
    }

    fn write(&self, batch: Vec<Change>) {
        let groups: Vec<GroupId> = batch.iter().map(|(group, _)| *group).collect();
        self.with(|state| {
            write(&mut state.current, batch.clone());
            state.unsynced.push(batch);
            for group in groups {
                if let Some(rows) = state.current.get(&group) {
                    (self.disk.witness)(group, &view(rows));
                }
            }
        });
    }

    fn persist(&self) {
        self.with(|state| {
            state.durable = state.current.clone();
            state.unsynced.clear();
        });
    }
}

struct Rows {
    memory: ProcessRows,
    group: GroupId,
    /// The rows that a process still sees after its end.
    seen: Mutex<Arc<Map>>,
}

impl GroupRows for Rows {
    fn view(&self) -> View {
        let mut seen = self.seen.lock();
        self.memory.with(|state| {
            *seen = state.current.get(&self.group).cloned().unwrap_or_default();
        });
        view(&seen)
    }

    fn install(&self, meta: &Meta, rows: NewRows<'_>) -> Result<(), Error> {
        let map = installed(meta, rows)?;
        self.memory.with(|state| _ = state.current.insert(self.group, Arc::new(map)));
        self.memory.persist();
        Ok(())
    }
}

fn view(rows: &Arc<Map>) -> View {
    View::new(Arc::new(RowsSnapshot(Arc::clone(rows))))
}

struct RowsSnapshot(Arc<Map>);

impl Snapshot for RowsSnapshot {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).cloned()
    }

    fn range(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> Box<dyn DoubleEndedIterator<Item = TableRow> + Send> {
        let own = |bound: Bound<&[u8]>| bound.map(<[u8]>::to_vec);
        Box::new(Range { rows: Arc::clone(&self.0), from: own(from), to: own(to) })
    }
}

struct Range {
    rows: Arc<Map>,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
}

impl Range {
    fn rest(&self) -> Option<std::collections::btree_map::Range<'_, Vec<u8>, Bytes>> {
        let bounds = (self.from.as_ref().map(Vec::as_slice), self.to.as_ref().map(Vec::as_slice));
        (!is_empty_range(bounds.0, bounds.1)).then(|| self.rows.range::<[u8], _>(bounds))
    }
}

fn pair((key, value): (&Vec<u8>, &Bytes)) -> TableRow {
    (Bytes::copy_from_slice(key), value.clone())
}

impl Iterator for Range {
    type Item = TableRow;

    fn next(&mut self) -> Option<TableRow> {
        let row = self.rest()?.next().map(pair)?;
        self.from = Bound::Excluded(row.0.to_vec());
        Some(row)
    }
}

impl DoubleEndedIterator for Range {
    fn next_back(&mut self) -> Option<TableRow> {
        let row = self.rest()?.next_back().map(pair)?;
        self.to = Bound::Excluded(row.0.to_vec());
        Some(row)
    }
}
