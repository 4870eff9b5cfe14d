//! Which backend each directory of a list is.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_proto::row::disk::ListedDisk;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{BackendId, NodeId};

use super::assignment::{Assigned, Assigner};
use super::survey::{Content, Device, Directory};

const NODE: NodeId = NodeId(1);
const REMOVED: NodeId = NodeId(9);

fn row(id: u32, name: &str, path: &str) -> BackendRow {
    BackendRow {
        id: BackendId(id),
        name: name.to_owned(),
        kind: "disk".to_owned(),
        generation: 1,
        state: BackendState::Active,
        settled: true,
        node: Some(NODE),
        keeps_garbage: false,
        is_failing: false,
        damage_reported_at: None,
        disk: Some(ListedDisk { tier: "hot".to_owned(), path: path.to_owned(), device: id }),
    }
}

/// The kernel's number 0 is the root file system.
fn device(number: u64) -> Device {
    Device { number, is_root: number == 0 }
}

fn holding(id: u32, number: u64) -> Content {
    Content::Backend(BackendId(id), device(number))
}

fn empty(number: u64) -> Content {
    Content::Empty(device(number))
}

fn broken() -> Content {
    Content::Unusable("input/output error".to_owned())
}

fn assign<'all>(
    rows: &'all [BackendRow],
    found: &[(&str, Content)],
) -> Result<Assigned<'all>, Error> {
    let directory = |(path, content): &(&str, Content)| Directory {
        tier: "hot".to_owned(),
        path: (*path).to_owned(),
        content: content.clone(),
    };
    let assigner = Assigner {
        node: NODE,
        rows,
        removed_nodes: BTreeSet::from([REMOVED]),
        sections: BTreeSet::from(["hot"]),
        taken_over: &[],
    };
    assigner.assign(&found.iter().map(directory).collect::<Vec<_>>())
}

/// Each directory as its name and device.
fn outcome(rows: &[BackendRow], found: &[(&str, Content)]) -> Vec<String> {
    let disks = assign(rows, found).unwrap().disks.into_iter();
    let described = disks.map(|disk| match disk.map(|disk| (disk.name, disk.record)) {
        None => "ignored".to_owned(),
        Some((name, None)) => format!("{name} missing"),
        Some((name, Some(record))) => format!("{name} on {}", record.disk.device),
    });
    described.collect()
}

#[test]
fn a_single_disk_keeps_its_name_wherever_the_list_has_it() {
    let rows = [BackendRow { disk: None, ..row(1, "hot", "") }];
    let found = [("/b", empty(8)), ("/a", holding(1, 7)), ("/c", empty(8))];

    assert_eq!(outcome(&rows, &found), ["hot.2 on 1", "hot on 2", "hot.3 on 1"]);
}

#[test]
fn order_mount_points_and_device_numbers_may_change() {
    let rows = [row(1, "hot", "/a"), row(2, "hot.2", "/b")];
    let found = [("/a", holding(2, 30)), ("/b", holding(1, 20))];

    assert_eq!(outcome(&rows, &found), ["hot.2 on 2", "hot on 1"]);
}

#[test]
fn a_disk_that_is_not_mounted_is_not_taken_for_a_new_one() {
    let rows = [row(1, "hot", "/a"), row(2, "hot.2", "/b")];

    for content in [empty(0), broken()] {
        let found = [("/c", empty(9)), ("/a", content), ("/b", holding(2, 8))];
        assert_eq!(outcome(&rows, &found), ["hot.3 on 3", "hot missing", "hot.2 on 2"]);
    }

    let swapped = [("/a", holding(2, 8)), ("/b", empty(0))];
    assert_eq!(outcome(&rows, &swapped), ["hot.2 on 2", "hot missing"]);
    assert_eq!(assign(&rows, &swapped[..1]).unwrap().unlisted, [&rows[0]]);
}

#[test]
fn only_an_empty_disk_replaces_a_lost_one() {
    let lost = BackendRow { state: BackendState::Lost, ..row(1, "hot", "/a") };
    let rows = [lost, row(2, "hot.2", "/b")];

    for (content, expected) in [
        (empty(7), "hot on 3"),
        (empty(0), "ignored"),
        (broken(), "ignored"),
        (holding(1, 7), "ignored"),
    ] {
        let found = [("/a", content), ("/b", holding(2, 8))];
        assert_eq!(outcome(&rows, &found), [expected, "hot.2 on 2"]);
        assert_eq!(assign(&rows, &found).unwrap().ignored == [0], expected == "ignored");
    }
}

#[test]
fn a_disk_that_a_restored_catalog_lacks_keeps_its_id() {
    let assigned = assign(&[], &[("/a", holding(5, 7))]).unwrap();
    let record = assigned.disks[0].as_ref().and_then(|disk| disk.record.as_ref());

    assert_eq!(record.unwrap().recovered, Some(BackendId(5)));
}

#[test]
fn mistakes_are_refused_with_the_path_and_the_next_step() {
    let rows = [row(1, "hot", "/a"), BackendRow { disk: None, ..row(2, "cold", "") }];

    for (content, advice) in
        [(holding(1, 8), "mount the correct disk"), (holding(2, 8), "leave it in [backends.cold]")]
    {
        let error = assign(&rows, &[("/a", holding(1, 7)), ("/b", content)]).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("/b") && error.contains(advice), "{error}");
    }
}

#[test]
fn an_unusable_new_directory_stops_only_the_first_start() {
    let error = assign(&[], &[("/b", broken())]).unwrap_err().to_string();
    assert!(error.contains("/b") && error.contains("correct the path"), "{error}");

    let rows = [row(1, "hot", "/a")];
    let assigned = assign(&rows, &[("/a", holding(1, 7)), ("/b", broken())]).unwrap();
    assert_eq!(assigned.unusable, [1]);
}

#[test]
fn a_failed_disk_does_not_keep_its_machine_from_joining_again() {
    let rows = [row(1, "hot", "/a"), row(2, "hot.2", "/b")];
    let rows = rows.map(|row| BackendRow { node: Some(REMOVED), ..row });

    let assigned = assign(&rows, &[("/a", holding(1, 7)), ("/b", broken())]).unwrap();
    assert_eq!(assigned.unusable, [1]);
    assert!(assign(&rows, &[("/a", holding(1, 7)), ("/misspelled", broken())]).is_err());
}
