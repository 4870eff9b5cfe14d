//! Small objects travel to tiers in packs: through a store and an archive, and through the loss of their rows.

use std::ops::Range;
use std::path::PathBuf;

use aws_sdk_s3::types::ServerSideEncryption;
use serde_json::Value;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::{refused, run, vaultaire};
use crate::disk::{StoredBlob, blobs_below};
use crate::objects::{assert_verified, get, put, read};
use crate::restorations::restore;
use crate::successions::{passphrase, text};
use crate::tiers::{add_backend, cloud_section};

const OBJECTS: usize = 48;
const COLD: &str = "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n";
const DEEP: &str = "[backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"DEEP_ARCHIVE\"\nrestore_seconds = 1\n";

fn key(number: usize) -> String {
    format!("name-{number:02}")
}

/// The first is empty, and the later half is compressed.
fn body(number: usize) -> Vec<u8> {
    (0..number * 50).flat_map(|line| format!("<{number:02}> {line:08}\n").into_bytes()).collect()
}

/// Every third is encrypted.
async fn fill(cluster: &Cluster, numbers: Range<usize>) {
    for switch in ["packing", "compression"] {
        cluster.run_cli(1, &["bucket", switch, BUCKET, "--on"]);
    }
    let client = cluster.client(1);
    for number in numbers {
        let put = client.put_object().bucket(BUCKET).key(key(number)).body(body(number).into());
        put.set_server_side_encryption((number % 3 == 2).then_some(ServerSideEncryption::Aes256))
            .send()
            .await
            .expect("a put");
    }
}

fn move_all(cluster: &Cluster, tier: &str) {
    cluster.run_cli(
        1,
        &["transition", &format!("s3://{BUCKET}/"), "--prefix", "--to", tier, "--wait"],
    );
}

async fn read_all(cluster: &Cluster, node: usize, numbers: Range<usize>) {
    let client = cluster.client(node);
    for number in numbers {
        assert!(read(&client, BUCKET, &key(number)).await == body(number), "{number}");
        if let Some(expected) = body(number).get(number..=number * 300) {
            let ranged = client
                .get_object()
                .bucket(BUCKET)
                .key(key(number))
                .range(format!("bytes={number}-{}", number * 300));
            assert!(
                ranged
                    .send()
                    .await
                    .expect("a range")
                    .body
                    .collect()
                    .await
                    .expect("its bytes")
                    .to_vec()
                    == expected,
                "{number}"
            );
        }
    }
}

fn pack_of(cluster: &Cluster, key: &str) -> Value {
    cluster.run_cli(1, &["explain", &format!("s3://{BUCKET}/{key}")])["pack"].take()
}

fn folder(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.node(1).config.with_file_name(name)
}

fn find(cluster: &Cluster, disk: &str, text: &str) -> Option<StoredBlob> {
    blobs_below(&folder(cluster, disk))
        .into_iter()
        .find(|blob| String::from_utf8_lossy(&blob.bytes).contains(text))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_and_an_archive_are_asked_for_packs_and_not_for_objects() {
    let (store, mut cluster) = (Server::start(Options::default()), Cluster::start(1));
    let sections = cloud_section(&cluster, &store) + "store_names = false\n" + DEEP;
    add_backend(&mut cluster, &[1], |_| sections.clone());
    fill(&cluster, 0..OBJECTS).await;
    let ask = |line: &[&str]| cluster.run_cli(1, line);
    move_all(&cluster, "cloud");
    read_all(&cluster, 1, 0..OBJECTS).await;
    assert_verified(&cluster, 1);
    let stored = read(
        &store.client(),
        store.bucket(),
        pack_of(&cluster, &key(1))["key"].as_str().expect("a pack"),
    )
    .await;
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains("<01>") && !stored.contains("name-"));

    assert_eq!(
        ask(&["bucket", "packing", BUCKET, "--erase-within", "30d"])["tiers"],
        Value::from(["cloud"])
    );
    ask(&["bucket", "packing", BUCKET, "--erase-within", "default"]);
    ask(&["bucket", "archive", BUCKET, "--allow", "--auto-restore", "on", "--wait", "1m"]);
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "deep=DEEP_ARCHIVE"]);
    move_all(&cluster, "deep");
    let packs = blobs_below(&folder(&cluster, "deep")).len();
    assert!(packs <= OBJECTS / 2, "{packs}");
    let offers = ask(&["restore", &format!("s3://{BUCKET}/"), "--prefix"]);
    // The slowest restore costs $0.025 for a thousand requests, and these bytes cost less than one.
    assert_eq!(
        offers["offers"][0]["nano_usd"].as_u64().map(|nanos| nanos / 25_000),
        Some(packs as u64),
        "{offers}"
    );
    assert!(get(&cluster, 1, &key(1)).await == body(1));
    move_all(&cluster, "hot");
    let bill = run(vaultaire(&[
        "prices",
        "bill",
        text(&folder(&cluster, "deep")),
        "--tier",
        "DEEP_ARCHIVE",
        "--json",
    ]))
    .done()
    .json();
    assert_eq!(
        bill["restores_nano_usd"].as_u64().map(|nanos| nanos / 100_000),
        Some(packs as u64),
        "{bill}"
    );
    read_all(&cluster, 1, 0..OBJECTS).await;
    assert!(pack_of(&cluster, &key(1)).is_null());
    cluster
        .wait_until("the packs are deleted", |_| blobs_below(&folder(&cluster, "deep")).is_empty());
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pack_that_is_cut_is_mended_and_deleted_bytes_leave() {
    let mut cluster = Cluster::start(2);
    add_backend(&mut cluster, &[1, 2], |node| {
        COLD.replace("\"cold\"", &format!("\"cold-{node}\""))
    });
    fill(&cluster, 0..OBJECTS).await;
    cluster.run_cli(1, &["bucket", "packing", BUCKET, "--erase-within", "1s"]);
    cluster.run_cli(1, &["bucket", "compression", BUCKET, "--off"]);
    put(&cluster, 1, "large", vec![7; (1 << 20) + 1]).await;
    move_all(&cluster, "cold");
    assert!(pack_of(&cluster, "large").is_null());
    assert!(
        find(&cluster, "cold-2", &key(2)).is_none(),
        "the name of an encrypted object is plain"
    );
    let StoredBlob { file, bytes, .. } = find(&cluster, "cold-2", "<01>").expect("a pack");
    let listed = cluster.run_cli(1, &["backend", "unpack", text(&file)]);
    assert!(listed.to_string().contains(&format!("s3://{BUCKET}/{}", key(1))), "{listed}");

    std::fs::write(&file, &bytes[..bytes.len() / 2]).expect("a file can be written");
    refused(&cluster.try_run_cli(1, &["backend", "unpack", text(&file)]), "blob");
    read_all(&cluster, 2, 0..OBJECTS).await;
    cluster.client(1).delete_object().bucket(BUCKET).key(key(1)).send().await.expect("a delete");
    cluster.wait_until("its bytes are gone", |_| {
        ["cold-1", "cold-2"].iter().all(|disk| find(&cluster, disk, "<01>").is_none())
    });
    read_all(&cluster, 1, 2..OBJECTS).await;
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_knows_no_pack_finds_its_members() {
    let mut cluster = Cluster::start(1);
    add_backend(&mut cluster, &[1], |_| COLD.to_owned());
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    let (backup, known) = (encrypted.with_file_name("backup"), OBJECTS - 6);
    fill(&cluster, 0..known).await;
    cluster.run_cli(1, &["backup", "create", text(&backup), "--passphrase-file", text(&encrypted)]);
    fill(&cluster, known..OBJECTS).await;
    let former = blobs_below(&folder(&cluster, "disk-1"));
    move_all(&cluster, "cold");
    cluster.wait_until("the former copies are deleted", |cluster| {
        let left = blobs_below(&folder(cluster, "disk-1"));
        former.iter().filter(|blob| !left.contains(blob)).count() >= OBJECTS
    });

    restore(&mut cluster, &backup, &encrypted);
    let found = cluster.run_cli(1, &["catalog", "reconcile"]);
    assert_eq!(found["found_again"], known, "{found}");
    cluster.run_cli(1, &["catalog", "take-back", &format!("s3://{BUCKET}/")]);
    cluster.run_cli(1, &["catalog", "reconcile", "--let-go", &found["unknown"].to_string()]);
    read_all(&cluster, 1, 0..OBJECTS).await;
    assert_verified(&cluster, 1);
}
