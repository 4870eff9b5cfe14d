//! openraft's own test suite for log stores and state machines, on our journal and tables.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::testing::{blank_ent, membership_ent};
use openraft::{OptionalSend, StorageError};
use tempfile::TempDir;

use super::apply::{Fixture, fixture_on};
use crate::journal::WriterMode;
use crate::journal::disk::RealDisk;
use crate::raft::log_store::LogStore;
use crate::raft::snapshot::{Snapshot, SnapshotBuilder, SnapshotData, SnapshotReceiver};
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::tables::Store;

struct SuiteBuilder;

/// Removes the files of one store when it is dropped.
type StoreFiles = (TempDir, Store);

fn build() -> (StoreFiles, LogStore, StateMachine) {
    let Fixture { folder, store, log, machine, .. } =
        fixture_on(Arc::new(RealDisk), WriterMode::Thread);
    ((folder, store), log, machine)
}

/// Fills the suite's gaps between entries with blanks, since our state machine refuses gaps.
struct GapFiller {
    machine: StateMachine,
    next: Option<u64>,
}

impl RaftStateMachine<TypeConfig> for GapFiller {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.machine.applied_state().await
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let (term, index) = (entry.log_id.committed_leader_id().term, entry.log_id.index());
            let missing = self.next.unwrap_or(index)..index;
            let blanks = missing.map(|index| Ok((blank_ent::<TypeConfig>(term, 0, index), None)));
            let all: Vec<_> = blanks.chain([Ok((entry, responder))]).collect();
            self.machine.apply(stream::iter(all)).await?;
            self.next = Some(index + 1);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        described: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        self.next = described.last_log_id.as_ref().map(|last| last.index() + 1);
        self.machine.install_snapshot(described, data).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.machine.get_current_snapshot().await
    }
}

impl StoreBuilder<TypeConfig, LogStore, GapFiller, StoreFiles> for SuiteBuilder {
    async fn build(&self) -> Result<(StoreFiles, LogStore, GapFiller), StorageError<TypeConfig>> {
        let (files, log, machine) = build();
        Ok((files, log, GapFiller { machine, next: None }))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openrafts_storage_suite_passes() {
    Suite::test_all(SuiteBuilder).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_came_as_a_file_is_installed() {
    let (_leader_files, _log, mut leader) = build();
    let (_follower_files, _log, mut follower) = build();
    let members = vec![[1, 2, 3].into_iter().collect()];
    let entries =
        [membership_ent::<TypeConfig>(1, 1, 0, members), blank_ent::<TypeConfig>(2, 1, 1)];
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    leader.apply(futures::stream::iter(entries)).await.unwrap();

    let snapshot = leader.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("arriving");
    let mut receiver = SnapshotReceiver::create(Arc::new(RealDisk), &path).unwrap();
    for chunk in snapshot.snapshot.chunks().unwrap() {
        receiver.write(&chunk.unwrap()).unwrap();
    }
    let received = SnapshotData::Received(receiver.finish(&snapshot.meta).unwrap());
    follower.install_snapshot(&snapshot.meta, received).await.unwrap();
    assert_eq!(follower.applied_state().await.unwrap(), leader.applied_state().await.unwrap());
    assert!(!path.exists(), "the file goes when it was installed");
}
