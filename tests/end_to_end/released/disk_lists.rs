//! The disks that a former release has registered from `paths` are recognised, and hold two copies.

use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::{assert_same, rows, text};
use super::sites::{DISKS, Site, Sites};
use crate::disk::wait_until;
use crate::objects::{read, write};

const BUCKET: &str = "spread";
const RECORDED_PATHS: &str = r#"["second", "hot", "third"]"#;

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_recognised_in_another_order_and_at_other_mount_points() {
    for sites in DISKS.recordings() {
        let recorded = sites.json("main/disks.json");
        let recorded = recorded.as_object().expect("the directory of each disk");
        for directory in recorded.values().filter_map(Value::as_str) {
            let moved = sites.path(&format!("main/moved-{directory}"));
            std::fs::rename(sites.path("main").join(directory), moved).expect("a disk can move");
        }
        set_paths(&sites, r#"["moved-third", "moved-second", "moved-hot"]"#);

        let main = sites.start("main");
        let disks = backends(&main);
        assert_eq!(disks.len(), recorded.len(), "{disks:?}");
        for disk in &disks {
            let directory = recorded[text(disk, "name")].as_str().expect("a directory");
            assert!(text(disk, "path").ends_with(&format!("/moved-{directory}")), "{disk}");
            assert_ne!(disk["live_blobs"], 0, "{disk}");
        }
        assert_same(&shown::everything(&main.client).await, &sites.record);

        let before = count_copies(&main);
        write(&main.client, BUCKET, "new", "new").await;
        assert_eq!(read(&main.client, BUCKET, "new").await, b"new");
        assert_eq!(count_copies(&main), before + 2);
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_outlast_the_first_disk_and_get_their_second_copy_again() {
    for sites in DISKS.recordings() {
        std::fs::remove_dir_all(sites.path("main/hot")).expect("the disk can be removed");

        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.record);

        let copies = count_copies(&main);
        main.run_cli(&["backend", "remove", "hot", "--lost"]);
        wait_until("a copy of each blob on both other disks", || {
            let has_all = |disk: &&Value| disk["name"] != "hot" && disk["live_blobs"] == copies / 2;
            backends(&main).iter().filter(has_all).count() == 2
        });
        main.run_cli(&["verify"]);
    }
}

fn set_paths(sites: &Sites, paths: &str) {
    let file = sites.path("main/node.toml");
    let config = std::fs::read_to_string(&file).expect("a configuration");
    assert!(config.contains(RECORDED_PATHS), "{config}");

    std::fs::write(file, config.replace(RECORDED_PATHS, paths)).expect("it is writable");
}

fn backends(site: &Site) -> Vec<Value> {
    rows(&site.run_cli(&["backend", "list"])["backends"]).to_vec()
}

fn count_copies(site: &Site) -> u64 {
    backends(site).iter().map(|disk| disk["live_blobs"].as_u64().expect("a number")).sum()
}
