//! Which node a backend belongs to: pools of one name, and rows from when clusters had one node.
#![allow(
    clippy::unwrap_used,
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm,
    reason = "a test fails by panicking"
)]

use proptest::prelude::*;

use super::all;
use crate::command::Operation;
use crate::command::disks::PutDisk;
use crate::id::{BackendId, NodeId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::disk::ListedDisk;
use crate::row::watermark::Watermark;
use crate::row::{BackendRow, BackendState, Tier};
use crate::state::tests::control::Control;
use crate::state::{cluster_status, invariants};

const FIRST: Option<NodeId> = Some(NodeId(1));
const SECOND: Option<NodeId> = Some(NodeId(2));

/// The control group of a cluster of two nodes.
fn control() -> Control {
    let mut control = Control::new();
    control.member("two");
    control
}

impl Control {
    fn try_put(&mut self, name: &str, kind: &str, node: Option<NodeId>) -> Response {
        let (name, kind, state) = (name.to_owned(), kind.to_owned(), BackendState::Active);
        self.run(Operation::PutBackend { name, kind, state, node })
    }

    fn put(&mut self, name: &str, kind: &str, node: Option<NodeId>) -> BackendRow {
        match self.try_put(name, kind, node) {
            Response::Backend(row) => row,
            other => panic!("{other:?}"),
        }
    }

    /// Settles a row.
    fn settled(&mut self, row: &BackendRow) -> BackendRow {
        let (backend, generation) = (row.id, row.generation);
        match self.run(Operation::SettleBackend { backend, generation }) {
            Response::Backend(row) => row,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn every_node_has_its_own_backend_of_a_name() {
    let mut control = control();
    let first = control.put("hot", "disk", FIRST);
    let second = control.put("hot", "disk", SECOND);
    let shared = control.put("cloud", "s3", None);
    assert_eq!((first.node, second.node, shared.node), (FIRST, SECOND, None));
    assert_eq!(control.put("hot", "disk", FIRST), first, "a restart finds its own");
    assert_eq!(control.put("hot", "disk", SECOND), second);
    assert_eq!(control.put("cloud", "s3", None), shared);
    assert_eq!(all(&control.tables), [first, second, shared]);
}

#[test]
fn a_pool_is_of_one_kind() {
    let mut control = control();
    control.put("hot", "disk", FIRST);
    for node in [SECOND, FIRST, None] {
        let refused = Response::Rejected(Rejection::AlreadyExists);
        assert_eq!(control.try_put("hot", "memory", node), refused, "{node:?}");
    }
}

#[test]
fn a_row_of_a_release_that_knew_one_node_becomes_that_nodes() {
    let mut control = control();
    let former = control.put("hot", "disk", None);
    let former = control.settled(&former);
    // A settled disk was opened before. If its folder is empty now, the disk is lost, and must stay
    // so.
    let adopted = BackendRow { node: FIRST, ..former };
    assert_eq!(control.put("hot", "disk", FIRST), adopted);
    assert_eq!(all(&control.tables), [adopted]);
}

#[test]
fn a_node_that_joined_later_takes_no_row_over() {
    let mut control = control();
    let former = control.put("hot", "disk", None);
    let second = control.put("hot", "disk", SECOND);
    assert_ne!(second.id, former.id, "its disk was never that backend");
    let adopted = control.put("hot", "disk", FIRST);
    assert_eq!((adopted.id, adopted.node), (former.id, FIRST));
}

proptest! {
    #[test]
    fn backends_stay_told_apart(
        puts in prop::collection::vec((0..2_usize, 0..2_usize, prop::option::of(1..4_u64)), 1..40)
    ) {
        let mut control = control();
        for (name, kind, node) in puts {
            control.try_put(["hot", "cold"][name], ["disk", "memory"][kind], node.map(NodeId));
            prop_assert_eq!(invariants::backends_are_told_apart(&control.tables), Ok(()));
        }
    }
}

#[test]
fn a_backend_lives_forward_and_frees_its_name_when_it_is_gone() {
    use BackendState::{Active, Draining, Lost, Removed};
    let mut control = control();
    let first = control.put("hot", "disk", FIRST);
    let set = |control: &mut Control, state| {
        control.run(Operation::SetBackendState { backend: first.id, state })
    };
    let refused = Response::Rejected(Rejection::WrongBackendState);
    assert_eq!(set(&mut control, Removed), refused, "not before it is drained");
    for (generation, state) in [(2, Draining), (3, Active), (4, Lost)] {
        let row = BackendRow { generation, state, ..first.clone() };
        assert_eq!(set(&mut control, state), Response::Backend(row));
    }
    assert_eq!(set(&mut control, Lost), Response::Backend(all(&control.tables)[0].clone()));
    assert_eq!(set(&mut control, Active), refused, "its bytes are gone");
    let second = control.put("hot", "disk", FIRST);
    assert_ne!(second.id, first.id, "a new disk in the place of the lost one");
    assert_eq!(control.put("hot", "disk", FIRST), second);
    assert!(matches!(set(&mut control, Removed), Response::Backend(_)));
    assert_eq!(set(&mut control, Lost), refused);
    let unknown = Operation::SetBackendState { backend: BackendId(9), state: Active };
    assert_eq!(control.run(unknown), Response::Rejected(Rejection::NoSuchBackend));
    assert_eq!(invariants::backends_are_told_apart(&control.tables), Ok(()));
}

fn put_disk(name: &str, tier: &str, recovered: Option<BackendId>) -> Operation {
    let disk = ListedDisk { tier: tier.to_owned(), path: format!("/mnt/{name}"), device: 1 };
    Operation::PutDisk(PutDisk { name: name.to_owned(), node: NodeId(1), disk, recovered })
}

#[test]
fn a_listed_disk_keeps_its_row_and_its_tier() {
    let mut control = control();
    let first = control.put("hot", "disk", FIRST);
    control.put("cloud", "s3", None);

    control.run(put_disk("hot", "hot", None));
    control.run(put_disk("hot.2", "hot", None));
    control.run(put_disk("hot.3", "hot", Some(BackendId(40))));

    let rows = all(&control.tables);
    let hot: Vec<_> = rows.iter().filter(|row| row.tier() == "hot").map(|row| row.id).collect();
    assert_eq!((hot.len(), hot[0], hot[2]), (3, first.id, BackendId(40)));

    let refused = Response::Rejected(Rejection::AlreadyExists);
    assert_eq!(control.run(put_disk("hot.2", "cold", None)), refused);
    assert_eq!(control.run(put_disk("cloud.2", "cloud", None)), refused);
    assert_eq!(all(&control.tables), rows);
}

#[test]
fn a_watermark_leads_neither_into_an_archive_nor_back() {
    let mut control = control();
    for name in ["hot", "warm", "cold", "deep"] {
        control.put(name, "disk", FIRST);
    }
    control.run(Operation::PutTier(Tier {
        name: "deep".to_owned(),
        storage_class: "GLACIER".to_owned(),
        price: String::new(),
    }));

    let malformed = Response::Rejected(Rejection::Malformed);
    for (tier, percent, to, expected) in [
        ("hot", 70, "cold", &Response::Done),
        ("hot", 80, "warm", &Response::Done),
        ("warm", 90, "cold", &Response::Done),
        ("cold", 90, "hot", &malformed),
        ("cold", 90, "cold", &malformed),
        ("cold", 90, "deep", &malformed),
        ("hot", 100, "warm", &malformed),
        ("hot", 80, "tape", &Response::Rejected(Rejection::NoSuchBackend)),
    ] {
        let watermark = Watermark { tier: tier.to_owned(), percent, to: to.to_owned() };
        assert_eq!(&control.run(Operation::SetWatermark(watermark)), expected, "{tier} to {to}");
    }

    control.run(Operation::RemoveWatermark { tier: "warm".to_owned() });
    let left = Watermark { tier: "hot".to_owned(), percent: 80, to: "warm".to_owned() };
    assert_eq!(cluster_status::get(&control.tables).watermarks, [left]);
}
