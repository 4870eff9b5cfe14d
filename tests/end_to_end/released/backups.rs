//! Full and incremental backups of former releases restore a cluster that has lost its data directory.

use std::path::{Path, PathBuf};

use serde_json::Value;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::Clock;
use vaultaire_tests::shown;

use super::identities::refusal;
use super::recording::assert_same;
use super::sites::{BACKUPS, Site, Sites};
use crate::console::{run, vaultaire};
use crate::disk::{files_below, wait_until};
use crate::objects::{read, write};

const BUCKET: &str = "documents";
const SCHEDULED: &str = "main/hot/blobs/b";
const INCREMENTAL: &str = "main/hot/blobs/l";

#[tokio::test(flavor = "multi_thread")]
async fn a_full_and_its_incremental_backups_restore_the_last_state() {
    for sites in BACKUPS.recordings() {
        let restored = restore(&sites, &scheduled_backup(&sites));
        assert_ne!(restored["replayed_entries"], 0, "{restored}");

        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.record);
        assert_only_key(&sites, &main, "added").await;

        main.run_cli(&["catalog", "reconcile", "--discard", "0"]);
        assert_eq!(shown::complete_uploads(&main.client).await.len(), 2);
        write(&main.client, BUCKET, "new", "new").await;
        assert_eq!(read(&main.client, BUCKET, "new").await, b"new");
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_on_demand_backup_alone_restores_objects_that_were_deleted_later() {
    for sites in BACKUPS.recordings() {
        std::fs::remove_dir_all(sites.path(INCREMENTAL)).expect("the incremental backups");
        let restored = restore(&sites, &sites.path("main/on-demand.backup"));
        assert_eq!(restored["replayed_entries"], 0, "{restored}");

        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.path("main/full.jsonl"));
        assert_only_key(&sites, &main, "revoked").await;

        // The blobs of later writes are unknown, so the command fails.
        let verified = main.try_run_cli(&["verify"]).json();
        assert_eq!(verified["dangling"], 0, "{verified}");
        assert_eq!(verified["checksum_mismatches"], 0, "{verified}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn incremental_backups_of_this_release_continue_the_recorded_ones() {
    for sites in BACKUPS.recordings() {
        let backup = scheduled_backup(&sites);

        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.record);
        write(&main.client, BUCKET, "new", "new").await;
        let expected = shown::everything(&main.client).await;
        store_incremental_backup(&sites, &main);
        drop(main);

        restore(&sites, &backup);
        let main = sites.start("main");
        assert_eq!(shown::everything(&main.client).await, expected);
    }
}

fn scheduled_backup(sites: &Sites) -> PathBuf {
    let mut backups = files_below(&sites.path(SCHEDULED));
    assert_eq!(backups.len(), 1, "{backups:?}");
    backups.remove(0).0
}

/// Replaces the data directory, with its keys, by what a backup has.
fn restore(sites: &Sites, backup: &Path) -> Value {
    std::fs::remove_dir_all(sites.path("main/data")).expect("the data directory");

    let mut command = vaultaire(&["--json", "cluster", "restore"]);
    command.arg(backup).arg("--config").arg(sites.path("main/node.toml"));
    command.arg("--passphrase-file").arg(sites.path("main/passphrase"));
    run(command).done().json()
}

/// The key `revoked` was replaced by `added` after the full backups.
async fn assert_only_key(sites: &Sites, site: &Site, working: &str) {
    let keys = sites.json("main/keys.json");

    for name in ["revoked", "added"] {
        let found = refusal(&site.client_of(&keys[name]), BUCKET, "full/replaced").await;
        assert_eq!(found.as_deref(), (name != working).then_some("InvalidAccessKeyId"), "{name}");
    }
}

/// Ends with a backup that began after all changes so far. Its name is `@` and that time.
fn store_incremental_backup(sites: &Sites, site: &Site) {
    let changed_ms = SystemClock.now().0;
    let time_ms = |file: &Path| file.file_name()?.to_str()?.strip_prefix('@')?.parse::<u64>().ok();

    wait_until("an incremental backup", || {
        site.run_cli(&["workers", "run", "backups", "--wait"]);
        let stored = files_below(&sites.path(INCREMENTAL));
        stored.iter().any(|(file, _)| time_ms(file) > Some(changed_ms))
    });
}
