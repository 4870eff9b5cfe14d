//! A tier with several disks on one node: extending it, losing a disk, and adding one.

use crate::console::texts;
use crate::disk::{UNPACKED_BYTES, wait_until};
use crate::disk_node::{BUCKET, DiskNode, body, key};
use crate::objects::{read, write};

const OBJECT_BYTES: usize = 4 * UNPACKED_BYTES;

/// Without an access log, all blobs are those of the test.
fn list(paths: &[&str]) -> String {
    format!("paths = {paths:?}\n[access_log]\nenabled = false")
}

async fn write_all(node: &DiskNode, numbers: std::ops::Range<usize>) {
    for number in numbers {
        write(node.client(), BUCKET, &key(number), body(number, OBJECT_BYTES)).await;
    }
}

async fn assert_readable(node: &DiskNode, count: usize) {
    for number in 0..count {
        let bytes = read(node.client(), BUCKET, &key(number)).await;
        assert!(bytes == body(number, OBJECT_BYTES), "object {number}");
    }
}

fn wait_for_copies(node: &DiskNode, count: u64) {
    wait_until("two copies of everything", || {
        node.of_backends("live_blobs").iter().sum::<u64>() == count
    });
}

/// Waits until the live bytes of all disks are within five points, and returns them.
fn wait_until_even(node: &DiskNode) -> Vec<u64> {
    wait_until("even disks", || {
        let live = node.of_backends("live_bytes");
        let total = node.of_backends("total_bytes");
        let loads = || live.iter().zip(&total).map(|(live, total)| *live as f64 / *total as f64);

        !total.contains(&0) && loads().fold(0.0, f64::max) - loads().fold(1.0, f64::min) <= 0.05
    });
    node.of_backends("live_bytes")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_becomes_a_list_that_outlasts_the_loss_of_that_disk() {
    let mut node = DiskNode::new();
    node.start("path = \"a\"\n[access_log]\nenabled = false");
    write_all(&node, 0..10).await;

    let told = node.run(&["bucket", "copies", BUCKET, "2"]).done().stdout;
    assert!(told.contains("on 1 disk(s)") && told.contains("warning"), "{told}");
    let warnings = node.json(&["info"])["warnings"].to_string();
    assert!(warnings.contains("has only 1 disk(s)"), "{warnings}");

    node.stop();
    node.start(&list(&["b", "a", "c", "d"]));
    write_all(&node, 10..40).await;
    wait_for_copies(&node, 80);

    let backends = &node.json(&["backend", "list"])["backends"];
    assert_eq!(texts(backends, "name"), ["disk", "disk.2", "disk.3", "disk.4"]);
    assert_eq!(texts(backends, "tier"), ["disk"; 4]);
    assert!(texts(backends, "path")[0].ends_with("/a"), "{backends}");
    let warnings = node.json(&["info"])["warnings"].to_string();
    assert!(warnings.contains("count as one disk"), "{warnings}");

    node.stop();
    std::fs::remove_dir_all(node.path("a")).expect("the disk can be removed");
    node.start(&list(&["d", "c", "b", "a"]));
    assert_readable(&node, 40).await;
    write_all(&node, 40..45).await;
    let problems = node.json(&["info"])["nodes"][0]["problems"].to_string();
    assert!(problems.contains("remove disk@1 --lost"), "{problems}");

    node.run(&["backend", "remove", "disk", "--lost"]).done();
    wait_for_copies(&node, 90);
    wait_until("a healthy node", || node.run(&["info"]).code == 0);
    node.run(&["verify"]).done();
}

#[tokio::test(flavor = "multi_thread")]
async fn info_counts_the_disks_that_really_have_a_copy() {
    let Some(mut node) = DiskNode::with_mounts(&[("a", "32m"), ("b", "32m"), ("c", "32m")]) else {
        return;
    };
    let wait_for_counts = |node: &DiskNode, on_one: u64, on_two: u64| {
        wait_until("a count of all blobs", || {
            let counts = &node.json(&["info"])["redundancy"]["blobs_by_disks"];
            counts[1] == on_one && counts[2] == on_two
        });
    };

    node.start(&list(&["a", "b", "c"]));
    write_all(&node, 0..30).await;
    wait_for_counts(&node, 0, 30);
    let warnings = node.json(&["info"])["warnings"].take();
    assert!(
        warnings[0].to_string().contains("recovery secret") && warnings[1].is_null(),
        "{warnings}"
    );
    let on_last = node.of_backends("live_blobs")[2];

    node.stop();
    node.start(&list(&["a", "b"]));
    wait_for_counts(&node, on_last, 30 - on_last);
    let problems = node.json(&["info"])["nodes"][0]["problems"].to_string();
    assert!(problems.contains("has no path for it"), "{problems}");
    assert_readable(&node, 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unequal_disks_fill_evenly_and_an_added_one_gets_its_share() {
    const OBJECTS: usize = 350;

    // No copy moves to a fuller disk, so the log mirror must take much less than five points of the first.
    let mounts = [("a", "128m"), ("b", "64m"), ("c", "32m"), ("d", "64m")];
    let Some(mut node) = DiskNode::with_mounts(&mounts) else { return };

    node.start(&list(&["a", "b", "c"]));
    node.run(&["bucket", "copies", BUCKET, "1"]).done();
    write_all(&node, 0..OBJECTS).await;
    let before = wait_until_even(&node);

    node.stop();
    node.start(&list(&["a", "b", "c", "d"]));
    let after = wait_until_even(&node);

    // No former disk has gained anything, so all that moved is on the new one.
    assert!(before.iter().zip(&after).all(|(was, is)| is <= was), "{before:?} {after:?}");
    let share = before.iter().sum::<u64>() * 16 / 72;
    assert!(after[3] * 10 <= share * 12, "{before:?} {after:?}");

    assert_readable(&node, OBJECTS).await;
    assert_eq!(node.json(&["tier", "list"])["tiers"][0]["uneven_bytes"], 0);
}
