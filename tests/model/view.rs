//! The rows of a shard, read through the queries that workers and `verify` use. A view is computed
//! once per state of the tables, since properties and steps use it often.

use std::collections::BTreeMap;

use vaultaire_proto::catalog::Answer;
use vaultaire_proto::object::{Body, Location, VersionEntry};
use vaultaire_proto::row::{BlobState, EpochState, Sweep};
use vaultaire_proto::state::{invariants, query};
use vaultaire_proto::tables::MemTables;
use vaultaire_proto::{BackendId, EpochId, NodeId, Query, VersionId};

use crate::shard::{self, SHARD};

/// The rows that matter to the model.
#[derive(Clone, Debug)]
pub struct View {
    pub epochs: Vec<EpochView>,
    pub blobs: BTreeMap<Location, BlobPhase>,
    /// The current version of the key.
    pub head: Option<Head>,
    /// The first violated invariant of the rows.
    pub violation: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochView {
    pub node: NodeId,
    pub id: EpochId,
    pub phase: EpochPhase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochPhase {
    Open,
    /// The number of sweeps done on each backend.
    Closed([u32; shard::BACKENDS_MAX]),
    Swept,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobPhase {
    Live,
    Garbage,
    Spent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    pub version: VersionId,
    /// Identifies the bytes, since every request has its own.
    pub etag: [u8; 16],
    pub place_epoch: u64,
    pub copies: Vec<Location>,
}

impl View {
    pub fn of(tables: &MemTables) -> Self {
        Self {
            epochs: epochs(tables),
            blobs: blobs(tables),
            head: head(tables),
            violation: invariants::check(tables).into_iter().next(),
        }
    }

    /// The phase of an epoch, or none if it has no row.
    pub fn phase(&self, node: NodeId, id: EpochId) -> Option<EpochPhase> {
        let of = |epoch: &&EpochView| (epoch.node, epoch.id) == (node, id);
        self.epochs.iter().find(of).map(|epoch| epoch.phase)
    }

    /// The id of the visible version.
    pub fn visible(&self) -> Option<VersionId> {
        self.head.as_ref().map(|head| head.version)
    }

    /// The copies of the visible version.
    pub fn copies(&self) -> &[Location] {
        self.head.as_ref().map_or(&[], |head| &head.copies)
    }
}

fn epochs(tables: &MemTables) -> Vec<EpochView> {
    let Answer::Epochs(rows) = query::answer(tables, &Query::Epochs { shard: SHARD }) else {
        unreachable!("epochs were asked for")
    };
    let view = |row: vaultaire_proto::row::Epoch| EpochView {
        node: row.node,
        id: row.id,
        phase: match row.state {
            EpochState::Open => EpochPhase::Open,
            EpochState::Closed { sweeps, .. } => EpochPhase::Closed(done(&sweeps)),
            EpochState::Swept => EpochPhase::Swept,
        },
    };
    rows.into_iter().map(view).collect()
}

fn done(sweeps: &[Sweep]) -> [u32; shard::BACKENDS_MAX] {
    let of = |backend: BackendId| sweeps.iter().find(|sweep| sweep.backend == backend);
    shard::BACKENDS.map(|backend| of(backend).map_or(0, |sweep| sweep.done))
}

fn blobs(tables: &MemTables) -> BTreeMap<Location, BlobPhase> {
    let all = Query::Blobs { shard: SHARD, after: None, limit: usize::MAX };
    let Answer::Blobs(rows) = query::answer(tables, &all) else {
        unreachable!("blobs were asked for")
    };
    let life = |state| match state {
        BlobState::Pack(_) => panic!("the model makes no packs"),
        BlobState::Live(_) => BlobPhase::Live,
        BlobState::Garbage { .. } => BlobPhase::Garbage,
        BlobState::Spent => BlobPhase::Spent,
    };
    rows.into_iter().map(|(location, row)| (location, life(row.state))).collect()
}

fn head(tables: &MemTables) -> Option<Head> {
    let all = Query::Versions { shard: SHARD, after: None, limit: 2 };
    let Answer::Versions(rows) = query::answer(tables, &all) else {
        unreachable!("versions were asked for")
    };
    assert!(rows.len() <= 1, "one key without versions has one version");
    let Some((_, VersionEntry::Object(version))) = rows.into_iter().next() else { return None };
    let Body::Whole(blob) = version.body else { unreachable!("nothing is put in parts") };
    let (etag, place_epoch) = (version.etag.md5, version.place_epoch);
    Some(Head { version: version.id, etag, place_epoch, copies: blob.copies })
}
