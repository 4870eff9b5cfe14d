//! Compressed objects: clients see what they sent, bills count what is stored, and disasters spare them.

use std::path::PathBuf;
use std::time::Duration;

use aws_sdk_s3::types::{MetadataDirective, ServerSideEncryption};
use vaultaire_storage::pipeline::encrypt::Header;
use vaultaire_storage::pipeline::frames::MARKER;
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::console::refused;
use crate::disk::blobs_below;
use crate::objects::{assert_verified, get, put, put_parts};
use crate::restorations::restore;
use crate::successions::{passphrase, text};
use crate::tiers::{add_backend, tier};

const MIB: usize = 1 << 20;

fn lines(size: usize) -> Vec<u8> {
    let line = |number: usize| format!("{number:<127}\n");
    (0..size / 128).map(line).collect::<String>().into_bytes()
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::start(1);
    let sections =
        "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n[access_log]\nevery = \"1s\"\n";
    add_backend(&mut cluster, &[1], |_| sections.to_owned());
    cluster
}

fn switch(cluster: &Cluster, flag: &str) {
    let shown = cluster.run_cli(1, &["bucket", "compression", BUCKET, flag]);
    assert_eq!(shown["compresses"], flag == "--on");
}

fn compression_saved_bytes(cluster: &Cluster) -> usize {
    cluster.run_cli(1, &["bucket", "info", BUCKET])["spared_bytes"].as_u64().expect("a number")
        as usize
}

fn hot_disk(cluster: &Cluster) -> PathBuf {
    cluster.node(1).config.with_file_name("disk-1")
}

fn move_all(cluster: &Cluster) {
    cluster.run_cli(
        1,
        &["transition", &format!("s3://{BUCKET}/"), "--prefix", "--to", "cold", "--wait"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_see_no_difference() {
    let cluster = cluster();
    let (client, log) = (cluster.client(1), lines(20 * MIB));
    let head = async || {
        let head = client.head_object().bucket(BUCKET).key("old").send().await.expect("HEAD");
        (head.e_tag, head.content_length)
    };
    let rewrite = async || {
        let copy =
            client.copy_object().bucket(BUCKET).key("old").copy_source(format!("{BUCKET}/old"));
        copy.metadata_directive(MetadataDirective::Replace).send().await.expect("a copy");
    };
    put(&cluster, 1, "old", &log).await;
    let plain = head().await;
    refused(&cluster.try_run_cli(1, &["bucket", "compression", "absent", "--on"]), "absent");
    switch(&cluster, "--on");
    rewrite().await;
    assert!(compression_saved_bytes(&cluster) > 19 * MIB);
    assert_eq!(head().await, plain);
    put_parts(&client, "parts", log.chunks(6 * MIB).map(<[u8]>::to_vec).collect()).await;
    let secret = client.put_object().bucket(BUCKET).key("secret").body(log.clone().into());
    secret.server_side_encryption(ServerSideEncryption::Aes256).send().await.expect("a put");
    move_all(&cluster);
    assert!(tier(&cluster, 1, "cold")["live_bytes"].as_u64() < Some(3 * MIB as u64));
    for key in ["old", "parts", "secret"] {
        assert!(get(&cluster, 1, key).await == log, "{key}");
        for range in [20 * MIB - 8..20 * MIB, 0..1, 6 * MIB - 9..6 * MIB + 9, 777..9 * MIB] {
            let asked = client.get_object().bucket(BUCKET).key(key).range(format!(
                "bytes={}-{}",
                range.start,
                range.end - 1
            ));
            let got = asked.send().await.expect("a range").body.collect().await.expect("its bytes");
            assert!(got.to_vec() == log[range.clone()], "{key} {range:?}");
        }
    }
    assert_verified(&cluster, 1);
    switch(&cluster, "--off");
    rewrite().await;
    for key in ["parts", "secret"] {
        client.delete_object().bucket(BUCKET).key(key).send().await.expect("DELETE");
    }
    assert_eq!((compression_saved_bytes(&cluster), head().await), (0, plain));
}

#[tokio::test(flavor = "multi_thread")]
async fn bills_count_what_is_stored_and_minimum_sizes() {
    let cluster = cluster();
    let ask = |line: &[&str]| cluster.run_cli(1, line);
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR"]);
    switch(&cluster, "--on");
    put(&cluster, 1, "log", lines(MIB)).await;
    get(&cluster, 1, "log").await;
    let stored_bytes = MIB - compression_saved_bytes(&cluster);
    assert_eq!(ask(&["savings"])["compression"]["spared_bytes"], MIB - stored_bytes);
    ask(&["bucket", "tiering", BUCKET]);
    // The log tells seconds, and what happens in one of them has no order.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    move_all(&cluster);
    assert_eq!(tier(&cluster, 1, "cold")["live_bytes"], stored_bytes);
    cluster.wait_until("the ledger has the move", |_| {
        let tiers = ask(&["learner", "run"])["tiers"].as_array().cloned().unwrap_or_default();
        tiers.iter().any(|row| row["tier"] == "cold" && row["size_bytes"] == stored_bytes)
    });
    // At $0.004 a gigabyte, 1 MiB costs 3,906 billionths, and the least that is billed an eighth of that.
    assert_eq!(ask(&["costs"])["costs"][0]["month_nano_usd"], 488);
    assert_eq!(ask(&["savings"])["compression"]["month_nano_usd"], 3906 - 488);
}

#[tokio::test(flavor = "multi_thread")]
async fn blobs_that_outlive_their_rows_are_expanded() {
    let mut cluster = cluster();
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    let [backup, keys, blob, opened] =
        ["backup", "keys", "blob", "opened"].map(|name| encrypted.with_file_name(name));
    switch(&cluster, "--on");
    let parts = vec![lines(5 * MIB), lines(MIB)];
    put_parts(&cluster.client(1), "moved", parts.clone()).await;
    cluster.run_cli(1, &["backup", "create", text(&backup), "--passphrase-file", text(&encrypted)]);
    move_all(&cluster);
    let large = |cluster: &Cluster| {
        blobs_below(&hot_disk(cluster)).into_iter().find(|blob| blob.bytes.len() > 2000)
    };
    cluster.wait_until("the former copies are deleted", |cluster| large(cluster).is_none());
    let secret =
        cluster.client(1).put_object().bucket(BUCKET).key("later").body(lines(2 * MIB).into());
    secret.server_side_encryption(ServerSideEncryption::Aes256).send().await.expect("a put");
    let stored = large(&cluster).expect("its blob").bytes;
    assert!(Header::read(&stored).is_some() && stored.len() < MIB);
    put(&cluster, 1, "plain", lines(MIB)).await;
    let compressed = blobs_below(&hot_disk(&cluster))
        .into_iter()
        .find(|blob| blob.bytes.starts_with(MARKER))
        .expect("its blob")
        .bytes;
    switch(&cluster, "--off");
    put(&cluster, 1, "later-a-blob-itself", &compressed).await;
    std::fs::write(&blob, stored).expect("a file can be written");
    cluster.run_cli(1, &["keys", "export", text(&keys)]);
    cluster.run_cli(
        1,
        &["keys", "open", text(&blob), "--keys", text(&keys), "--output", text(&opened)],
    );
    assert!(std::fs::read(opened).expect("a file") == lines(2 * MIB));

    restore(&mut cluster, &backup, &encrypted);
    let found = cluster.run_cli(1, &["catalog", "reconcile"]);
    assert_eq!(found["found_again"], 2, "{found}");
    assert!(get(&cluster, 1, "moved").await == parts.concat());
    cluster.run_cli(1, &["catalog", "take-back", &format!("s3://{BUCKET}/later")]);
    assert!(get(&cluster, 1, "later").await == lines(2 * MIB));
    assert!(get(&cluster, 1, "later-a-blob-itself").await == compressed);
}
