//! Encrypted objects on a cluster: on disks, through every node, after an upgrade, and when the
//! cluster's secrets are lost.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::ServerSideEncryption;
use serde_json::Value;
use vaultaire_storage::pipeline::encrypt::Header;
use vaultaire_tests::cluster::{BUCKET, Cluster, Role};

use crate::disk::{StoredBlob, blobs_below};
use crate::objects::{assert_verified, get, put, put_parts};

const SECRET: &[u8] = b"the plan for next year ";

/// Bytes that can be searched for, long enough for several frames.
fn plan() -> Vec<u8> {
    SECRET.repeat(3_000)
}

/// All files below a folder.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries =
        std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let (folders, mut files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    files.extend(folders.iter().flat_map(|folder| self::files(folder)));
    files
}

/// The files on the disks of all nodes that have the plan in them.
fn open_files(cluster: &Cluster, nodes: usize) -> Vec<PathBuf> {
    let disk = |node| cluster.node(node).config.with_file_name(format!("disk-{node}"));
    let all = (1..=nodes).flat_map(|node| files(&disk(node)));
    let has_plan = |path: &PathBuf| {
        let bytes = std::fs::read(path).unwrap_or_default();
        bytes.windows(SECRET.len()).any(|window| window == SECRET)
    };
    all.filter(has_plan).collect()
}

/// The blobs on the disk of a node.
fn blobs(cluster: &Cluster, node: usize) -> Vec<StoredBlob> {
    blobs_below(&cluster.node(node).config.with_file_name(format!("disk-{node}")))
}

/// The blobs on the disks of all nodes that are not encrypted.
fn plain_blobs(cluster: &Cluster, nodes: usize) -> BTreeSet<StoredBlob> {
    (1..=nodes)
        .flat_map(|node| blobs(cluster, node))
        .filter(|blob| Header::read(&blob.bytes).is_none())
        .collect()
}

fn export(cluster: &Cluster, name: &str) -> PathBuf {
    let file = cluster.node(1).config.with_file_name(name);
    cluster.run_cli(1, &["keys", "export", file.to_str().expect("a path")]);
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_export_nothing_on_the_disks_can_be_read_and_every_node_serves_it() {
    let mut cluster = Cluster::start(3);
    let gateway = cluster.add(Role::Gateway);
    cluster.wait_until_settled();
    put(&cluster, 1, "before", plan()).await;
    // The second copy comes later if node 1 does not know the other new disks yet.
    cluster
        .wait_until("the open object has two copies", |cluster| open_files(cluster, 3).len() == 2);
    let file = export(&cluster, "keys.json");
    let mode = std::fs::metadata(&file).expect("an export").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(cluster.run_cli(1, &["status"])["exported_ring_key"], Value::from(1));
    // Within ten seconds, every node knows that new objects are encrypted.
    let head = |node| {
        let client = cluster.client(node);
        async move {
            client.put_object().bucket(BUCKET).key("probe").send().await.expect("a put");
            let head = client.head_object().bucket(BUCKET).key("probe").send().await;
            head.expect("a head").server_side_encryption
        }
    };
    for node in 1..=gateway {
        while head(node).await != Some(ServerSideEncryption::Aes256) {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    }
    let plain = plain_blobs(&cluster, 3);
    for node in 1..=gateway {
        put(&cluster, node, &format!("plan-{node}"), plan()).await;
    }
    let parts = vec![SECRET.repeat(240_000), plan()];
    put_parts(&cluster.client(gateway), "parts", parts.clone()).await;
    assert_eq!(open_files(&cluster, 3).len(), 2, "nothing new can be read");
    cluster.run_cli(2, &["keys", "rotate"]);
    for node in 1..=gateway {
        for other in 1..=gateway {
            assert_eq!(get(&cluster, node, &format!("plan-{other}")).await, plan());
        }
        assert_eq!(get(&cluster, node, "parts").await, parts.concat());
    }
    cluster.kill(2);
    assert_eq!(get(&cluster, gateway, "plan-3").await, plan());
    cluster.start_node(2);
    // Copies are compared without a key.
    assert_verified(&cluster, 1);
    // Disks take turns, so only with two of them is each sure to get a copy.
    cluster.stop(2);
    // A node that stops stores its part of the access log, which names buckets and keys.
    let before = blobs(&cluster, 1).len();
    cluster.stop(gateway);
    cluster.stop(3);
    assert!(blobs(&cluster, 1).len() > before);
    assert_eq!(&plain_blobs(&cluster, 3) - &plain, BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_brings_lost_secrets_and_single_blobs_back() {
    let mut cluster = Cluster::start(3);
    let keys = export(&cluster, "keys.json");
    let keys = keys.to_str().expect("a path");
    let client = cluster.client(1);
    let put = client.put_object().bucket(BUCKET).key("k").body(plan().into());
    let put = put.server_side_encryption(ServerSideEncryption::Aes256).send().await;
    put.expect("a put");
    let disk = cluster.node(1).config.parent().expect("a folder").to_owned();
    let mut blobs: Vec<PathBuf> =
        (1..=3).flat_map(|node| files(&disk.join(format!("disk-{node}")))).collect();
    blobs.retain(|path| std::fs::metadata(path).is_ok_and(|file| file.len() > plan().len() as u64));
    let plain = disk.join("plain");
    let opened = ["keys", "open", blobs[0].to_str().unwrap(), "--keys", keys, "--output"];
    cluster.run_cli(1, &[&opened[..], &[plain.to_str().unwrap()]].concat());
    assert_eq!(std::fs::read(&plain).expect("the plain bytes"), plan());
    let again = cluster.try_run_cli(1, &[&opened[..], &[plain.to_str().unwrap()]].concat());
    assert!(!again.status.success(), "no file is replaced");

    cluster.stop(1);
    let secrets = cluster.node(1).data_dir.join("secrets.key");
    std::fs::remove_file(&secrets).expect("secrets");
    let refused = cluster.command(1).output().expect("the binary starts");
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(told.contains("vaultaire encryption import"), "{told}");
    cluster.run_cli(1, &["keys", "import", keys]);
    cluster.start_node(1);
    assert_eq!(get(&cluster, 1, "k").await, plan());
    assert_eq!(
        cluster.run_cli(1, &["keys", "import", keys])["added"],
        Value::from(Vec::<u32>::new())
    );
    let other = Cluster::start(1);
    let foreign = other.try_run_cli(1, &["keys", "import", keys]);
    assert!(String::from_utf8_lossy(&foreign.stderr).contains("is from cluster"), "{foreign:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_encrypted_or_locked_before_every_node_can_read_it() {
    let mut cluster = Cluster::start_older_release(3);
    for node in 1..=2 {
        cluster.upgrade(node);
        put(&cluster, node, "plain", plan()).await;
        let ask = cluster.client(node).put_object().bucket(BUCKET).key("sealed");
        let ask = ask.server_side_encryption(ServerSideEncryption::Aes256).send().await;
        let refusal = ask.expect_err("node 3 could not read it").into_service_error();
        assert_eq!(refusal.code(), Some("SlowDown"));
        let locked = cluster.client(node).create_bucket().bucket("vault");
        let locked = locked.object_lock_enabled_for_bucket(true).send().await;
        let refusal = locked.expect_err("node 3 would drop the lock").into_service_error();
        assert_eq!(refusal.code(), Some("SlowDown"));
    }
    cluster.upgrade(3);
    cluster.run_worker_until("encryption", "there is a key", |cluster| {
        cluster.run_cli(3, &["status"])["ring_key"] == 1
    });
    let client = cluster.client(3);
    let ask = client.put_object().bucket(BUCKET).key("sealed").body(plan().into());
    ask.server_side_encryption(ServerSideEncryption::Aes256).send().await.expect("a put");
    assert_eq!(get(&cluster, 1, "sealed").await, plan());
    assert_eq!(get(&cluster, 2, "plain").await, plan());
}
