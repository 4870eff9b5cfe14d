//! Small objects share files on disks, and are repaired, taken out and erased one by one.

use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::console::refused;
use crate::disk::{blobs_below, damage};
use crate::objects::{assert_verified, body, get, put};
use crate::successions::text;

const OBJECTS: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn members_of_damaged_cut_and_lost_packs_are_mended_and_deleted_ones_erased() {
    let cluster = Cluster::start(2);
    cluster.wait_until_settled();
    let disk = cluster.node(2).config.with_file_name("disk-2");
    let find = |number| blobs_below(&disk).into_iter().find(|blob| blob.bytes == body(number));
    let has_all = |_: &Cluster| (0..OBJECTS).all(|number| find(number).is_some());
    for number in 0..OBJECTS {
        put(&cluster, 2, &number.to_string(), body(number)).await;
    }
    cluster.wait_until("each has its copies", has_all);

    let pack = find(OBJECTS - 1).expect("a copy").file;
    let folder = disk.with_file_name("unpacked");
    let unpacked =
        cluster.run_cli(1, &["backend", "unpack", text(&pack), "--output", text(&folder)]);
    let mut members = unpacked["blobs"].as_array().expect("a list").iter();
    let last = members.find(|blob| blob["object"] == format!("s3://{BUCKET}/{}", OBJECTS - 1));
    let file = folder.join(last.expect("its name")["file"].as_str().expect("a name"));
    assert_eq!(std::fs::read(&file).expect("a file"), body(OBJECTS - 1));
    refused(&cluster.try_run_cli(1, &["backend", "unpack", text(&file)]), "no intact blob");

    damage(&disk, &body(3));
    let found = cluster.try_run_cli(1, &["verify"]).stdout;
    let found: serde_json::Value = serde_json::from_slice(&found).expect("JSON");
    assert_eq!(found["checksum_mismatches"], 1, "{found}");
    cluster.wait_until("the damaged member is mended", has_all);
    let other =
        (0..OBJECTS).filter_map(find).find(|blob| blob.file != pack).expect("another shard's");
    std::fs::remove_file(other.file).expect("a file can be removed");
    std::fs::File::options()
        .write(true)
        .open(&pack)
        .and_then(|file| file.set_len(5000))
        .expect("a cut");
    for number in 0..OBJECTS {
        assert_eq!(get(&cluster, 2, &number.to_string()).await, body(number));
    }
    cluster.try_run_cli(1, &["verify"]);
    cluster.wait_until("all are mended", has_all);

    cluster.client(1).delete_object().bucket(BUCKET).key("7").send().await.expect("DELETE");
    cluster.wait_until("it is erased", |_| find(7).is_none());
    tokio::task::block_in_place(|| assert_verified(&cluster, 1));
}
