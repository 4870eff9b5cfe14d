//! Which entries may be applied, and what a start makes of a log and tables that do not match.

use std::sync::Arc;

use futures::stream;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::{blank_ent, membership_ent};
use tempfile::TempDir;
use vaultaire_proto::GroupId;

use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::disk::simulated::SimulatedDisk;
use crate::journal::disk::{Disk, RealDisk};
use crate::journal::handle::Journal;
use crate::journal::{Completion, Entry as Record, Identity, Options, WriterMode};
use crate::raft::log_store::LogStore;
use crate::raft::snapshot::{SnapshotData, SnapshotReceiver};
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Entry, SnapshotMeta, TypeConfig};
use crate::raft::{agreement, codec};
use crate::runtime::clock::NodeClock;
use crate::tables::Store;
use crate::tables::meta::{Applied, Meta};
use crate::tables::table::{Table, WorkResult};

const GROUP: GroupId = GroupId(3);

/// The log and the tables of one group.
pub struct Fixture {
    pub folder: TempDir,
    pub store: Store,
    pub journal: Arc<Journal>,
    pub table: Arc<Table>,
    pub log: LogStore,
    pub machine: StateMachine,
}

fn fixture(drive: WriterMode) -> Fixture {
    fixture_on(Arc::new(SimulatedDisk::new(1)), drive)
}

pub fn fixture_on(disk: Arc<dyn Disk>, drive: WriterMode) -> Fixture {
    let folder = tempfile::tempdir().unwrap();
    let identity = Identity { cluster: [1; 16], node: 1 };
    // Small, so that many journals are made quickly.
    let options = Options { segment_bytes: 1 << 20, drive, ..Options::new(identity) };
    let (journal, _) = Journal::open(disk, &folder.path().join("journal"), options).unwrap();
    let journal = Arc::new(journal);
    let store = Store::open(&folder.path().join("tables")).unwrap();
    let table = store.table(GROUP).unwrap();
    let log = LogStore::new(Arc::clone(&journal), GROUP);
    let machine = StateMachine::new(Arc::clone(&table), log.clone(), NodeClock::system()).unwrap();
    Fixture { folder, store, journal, table, log, machine }
}

fn must() -> Completion {
    Box::new(|result| result.unwrap())
}

fn blank(term: u64, index: u64) -> Entry {
    blank_ent::<TypeConfig>(term, 1, index)
}

fn three_voters() -> Entry {
    membership_ent::<TypeConfig>(1, 1, 0, vec![[1, 2, 3].into_iter().collect()])
}

fn append(journal: &Journal, entry: &Entry) {
    let position = codec::position(&entry.log_id);
    let payload = codec::encode_payload(entry.payload.clone());
    journal.append(GROUP.0, vec![Record { position, payload }], must());
}

async fn apply(machine: &mut StateMachine, entry: Entry) -> std::io::Result<()> {
    machine.apply(stream::iter([Ok((entry, None))])).await
}

fn at(term: u64, index: u64) -> Option<Applied> {
    Some(Applied { term, index })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_is_applied_only_after_it_was_synced_here() {
    let Fixture { folder: _folder, store, journal, table, mut machine, .. } =
        fixture(WriterMode::Manual);
    append(&journal, &three_voters());
    let mut applying = std::pin::pin!(apply(&mut machine, three_voters()));
    assert!(futures::poll!(&mut applying).is_pending());
    // The tables have one writer, so what was queued before this is done when this is.
    let nothing = |_: &mut crate::tables::overlay::Overlay<'_>| WorkResult {
        meta: Meta::default(),
        then: Box::new(|| {}),
    };
    store.table(GroupId(4)).unwrap().apply(Box::new(nothing)).await.unwrap();
    assert_eq!(table.applied(), None, "the journal has not synced it yet");
    journal.turn();
    applying.await.unwrap();
    assert_eq!(table.applied(), at(1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_applied_in_order_and_once() {
    let mut fixture = fixture(WriterMode::Inline);
    apply(&mut fixture.machine, three_voters()).await.unwrap();
    apply(&mut fixture.machine, blank(1, 1)).await.unwrap();
    for index in [0, 1, 3, u64::MAX] {
        let error = apply(&mut fixture.machine, blank(1, index)).await.unwrap_err().to_string();
        assert!(error.contains("cannot be applied after entry 1"), "{error}");
    }
    assert_eq!(fixture.table.applied(), at(1, 1));
    apply(&mut fixture.machine, blank(2, 2)).await.unwrap();
}

/// A leader's snapshot, with its rows as they come over the network.
async fn snapshot() -> (Vec<bytes::Bytes>, SnapshotMeta) {
    let mut leader = fixture(WriterMode::Inline);
    apply(&mut leader.machine, three_voters()).await.unwrap();
    for index in 1..=40 {
        apply(&mut leader.machine, blank(2, index)).await.unwrap();
    }
    let mut builder = leader.machine.get_snapshot_builder().await;
    let snapshot = builder.build_snapshot().await.unwrap();
    let chunks = snapshot.snapshot.chunks().unwrap().map(Result::unwrap).collect();
    (chunks, snapshot.meta)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_between_an_install_and_its_purge_is_no_damage() {
    let mut follower = fixture(WriterMode::Inline);
    let (chunks, described) = snapshot().await;
    let vote = codec::encode_vote(&openraft::impls::Vote::new_committed(2, 1));
    follower.journal.save_vote(GROUP.0, vote, must());
    append(&follower.journal, &three_voters());
    append(&follower.journal, &blank(1, 1));

    let path = follower.folder.path().join("arriving");
    let mut receiver = SnapshotReceiver::create(Arc::new(RealDisk), &path).unwrap();
    chunks.iter().for_each(|chunk| receiver.write(chunk).unwrap());
    let received = SnapshotData::Received(receiver.finish(&described).unwrap());
    follower.machine.install_snapshot(&described, received).await.unwrap();
    let check = || agreement::check(GROUP, &follower.journal, &follower.table);
    let upto = Applied { term: 2, index: 40 };
    assert_eq!(check().unwrap(), Some(upto));

    follower.log.purge(codec::log_id(upto)).await.unwrap();
    assert_eq!(check().unwrap(), None);
    append(&follower.journal, &blank(2, 41));
    apply(&mut follower.machine, blank(2, 41)).await.unwrap();
    assert_eq!(check().unwrap(), None);

    // From here on the log must hold what is applied.
    apply(&mut follower.machine, blank(2, 42)).await.unwrap();
    let error = check().unwrap_err().to_string();
    assert!(error.contains("log is corrupt") && error.contains(recovery_hints::REJOIN), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_arrived_broken_never_gets_to_raft() {
    let (chunks, described) = snapshot().await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("arriving");
    let receive = |chunks: &[bytes::Bytes], described: &SnapshotMeta| -> Result<(), Error> {
        let mut receiver = SnapshotReceiver::create(Arc::new(RealDisk), &path).unwrap();
        chunks.iter().for_each(|chunk| receiver.write(chunk).unwrap());
        receiver.finish(described).map(|_| ())
    };
    receive(&chunks, &described).unwrap();
    let other = SnapshotMeta { last_log_id: None, ..described.clone() };
    let mut twice = chunks.clone();
    twice.extend(chunks.last().cloned());
    let without_end = &chunks[..chunks.len() - 1];
    for (chunks, described) in [
        (without_end, &described),
        (&twice, &described),
        (&chunks[..0], &described),
        (&chunks, &other),
    ] {
        let error = receive(chunks, described).unwrap_err().to_string();
        assert!(error.contains("fetch it again"), "{error}");
        assert!(!path.exists(), "a broken file does not stay");
    }
}
