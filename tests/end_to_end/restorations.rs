//! What a restore brings back beside the rows of a backup: what has moved since, what the cluster has stored
//! since, and bytes that only say what they are called.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use aws_sdk_s3::types::ServerSideEncryption;
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::disk::blobs_below;
use crate::objects::{assert_verified, get, put, put_parts};
use crate::successions::{end_reconciliation, passphrase, text};

/// All files below a folder of a disk.
fn files(cluster: &Cluster, folder: &str) -> Vec<PathBuf> {
    let disk = cluster.node(1).config.with_file_name("disk-1").join("blobs").join(folder);
    let mut folders = vec![disk];
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        let Ok(entries) = std::fs::read_dir(folder) else { continue };
        for path in entries.map(|entry| entry.expect("an entry").path()) {
            match path.is_dir() {
                true => folders.push(path),
                false => files.push(path),
            }
        }
    }
    files
}

/// The names of all files below a folder of a disk, without the mark that they begin with.
fn stored(cluster: &Cluster, folder: &str) -> Vec<String> {
    files(cluster, folder).iter().filter_map(|path| name(path)).collect()
}

fn name(path: &Path) -> Option<String> {
    Some(path.file_name()?.to_str()?.trim_start_matches('@').to_owned())
}

/// Waits until the cluster has stored what changed until now.
fn wait_for_changes(cluster: &Cluster) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_millis();
    cluster.run_worker_until("backups", "the changes are stored", |cluster| {
        stored(cluster, "l").iter().any(|name| name.parse::<u128>().is_ok_and(|at| at > now))
    });
}

/// Loses the data directory and restores it from a file.
pub fn restore(cluster: &mut Cluster, backup: &Path, encrypted: &Path) -> serde_json::Value {
    cluster.stop(1);
    std::fs::remove_dir_all(&cluster.node(1).data_dir).expect("a folder can be removed");
    let config = cluster.node(1).config.clone();
    let restore = ["cluster", "restore", text(backup), "--config", text(&config)];
    let restored =
        cluster.run_cli(1, &[&restore[..], &["--passphrase-file", text(encrypted)]].concat());
    cluster.start_node(1);
    restored
}

#[tokio::test(flavor = "multi_thread")]
async fn what_moved_after_a_backup_is_rollback_and_what_came_later_on_request() {
    let mut cluster = Cluster::start(1);
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    let disk = "[backends.cold]\nkind = \"disk\"\npath = \"cold-1\"\n";
    cluster.reconfigure(1, |text| format!("write_to = [\"hot\"]\n{text}{disk}"));
    let client = cluster.client(1);
    let secret = client.put_object().bucket(BUCKET).key("moved/secret").body(vec![7; 9000].into());
    let secret = secret.server_side_encryption(ServerSideEncryption::Aes256).send().await;
    secret.expect("a put");
    put(&cluster, 1, "moved/plain", &[8; 9000]).await;
    // As large, and with the same name as the other, but for its folder.
    put(&cluster, 1, "moved/other", &[9; 9000]).await;
    let parts = vec![vec![1; 5 << 20], vec![2; 5 << 20], vec![3; 100]];
    put_parts(&client, "moved/parts", parts.clone()).await;
    let backup = encrypted.with_file_name("backup");
    cluster.run_cli(1, &["backup", "create", text(&backup), "--passphrase-file", text(&encrypted)]);

    let all = format!("s3://{BUCKET}/moved/");
    cluster.run_cli(1, &["transition", &all, "--prefix", "--to", "cold", "--wait"]);
    put(&cluster, 1, "later/report.txt", b"of today").await;
    put(&cluster, 1, "later/gone.txt", b"nobody wants it").await;
    cluster.wait_until("the former copies are deleted", |cluster| {
        let left = blobs_below(&cluster.node(1).config.with_file_name("disk-1"));
        left.iter().all(|blob| blob.bytes.len() < 9000 && blob.bytes != parts[2])
    });

    restore(&mut cluster, &backup, &encrypted);
    cluster.expect_failure(1, r#""path":"/data/moved/plain""#);
    let lost = cluster.client(1).get_object().bucket(BUCKET).key("moved/plain").send().await;
    assert!(lost.is_err(), "its bytes are elsewhere");
    let found = cluster.run_cli(1, &["catalog", "reconcile"]);
    assert_eq!((&found["found_again"], &found["missing"]), (&6.into(), &0.into()), "{found}");
    assert_eq!(get(&cluster, 1, "moved/secret").await, vec![7; 9000]);
    assert_eq!(get(&cluster, 1, "moved/plain").await, vec![8; 9000]);
    assert_eq!(get(&cluster, 1, "moved/other").await, vec![9; 9000]);
    assert_eq!(get(&cluster, 1, "moved/parts").await, parts.concat());

    let later = format!("s3://{BUCKET}/later/r");
    let listed = cluster.run_cli(1, &["catalog", "take-back", &later, "--dry-run"]);
    assert_eq!(listed["listed"][0]["key"], "later/report.txt", "{listed}");
    assert_eq!(cluster.run_cli(1, &["catalog", "take-back", &later])["objects"], 1);
    assert_eq!(get(&cluster, 1, "later/report.txt").await, b"of today");
    put(&cluster, 1, "later/report.txt", b"of tomorrow").await;
    let again = cluster.run_cli(1, &["catalog", "take-back", &later]);
    assert_eq!((&again["objects"], &again["left_out"]), (&0.into(), &1.into()), "{again}");
    assert_eq!(get(&cluster, 1, "later/report.txt").await, b"of tomorrow");
    end_reconciliation(&cluster);
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_applies_what_the_cluster_has_stored_since_the_backup() {
    let mut cluster = Cluster::start(1);
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    put(&cluster, 1, "deleted", b"since").await;
    cluster.reconfigure(1, |text| {
        format!(
            "{text}[backup]\nto = [\"hot\"]\npassphrase_file = \"passphrase\"\nchanges_every = \"1s\"\n"
        )
    });
    cluster.run_worker_until("backups", "a backup is stored", |cluster| {
        !stored(cluster, "b").is_empty()
    });
    put(&cluster, 1, "written", b"since").await;
    let deleted = cluster.client(1).delete_object().bucket(BUCKET).key("deleted").send().await;
    deleted.expect("DELETE");
    wait_for_changes(&cluster);
    // The next leader finds the newest changes damaged, and stores once more what they had.
    cluster.stop(1);
    let newest = files(&cluster, "l").into_iter().max_by_key(|path| name(path));
    std::fs::write(newest.expect("changes"), b"damaged").expect("a file can be written");
    cluster.start_node(1);
    put(&cluster, 1, "at last", b"since").await;
    wait_for_changes(&cluster);

    let listed = cluster.run_cli(1, &["backup", "list"]);
    let key = listed["backups"][0]["key"].as_str().and_then(|key| key.rsplit_once('/'));
    let (folder, name) = key.expect("a key");
    let backup: PathBuf = encrypted.with_file_name(format!("disk-1/blobs/{folder}/@{name}"));
    assert!(File::open(&backup).is_ok(), "{listed}");

    // The damage can cause a new full backup, which then has the earlier changes already.
    let later = ["later", "latest"];
    for key in later {
        put(&cluster, 1, key, b"since").await;
    }
    wait_for_changes(&cluster);

    let restored = restore(&mut cluster, &backup, &encrypted);
    assert!(restored["replayed_entries"].as_u64() >= Some(2), "{restored}");
    for key in later {
        assert_eq!(get(&cluster, 1, key).await, b"since");
    }
    assert_eq!(get(&cluster, 1, "written").await, b"since");
    assert_eq!(get(&cluster, 1, "at last").await, b"since");
    let deleted = cluster.client(1).get_object().bucket(BUCKET).key("deleted").send().await;
    assert!(deleted.is_err(), "a deletion holds too");
    // The restored cluster is of another generation, and begins with a backup of its own.
    cluster.run_worker_until("backups", "a new backup is stored", |cluster| {
        stored(cluster, "b").len() > 1
    });
}
