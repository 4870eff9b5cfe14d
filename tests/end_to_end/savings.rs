//! What a cluster pays: every command that tells it says the same, and its prices can be changed.

use std::time::Duration;

use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use serde_json::Value;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::{on, run, texts, vaultaire};
use crate::disk::wait_until;
use crate::objects::{put, write};
use crate::tiers::{add_backend, tier};

const OBJECT_BYTES: usize = 1 << 20;

const SIMULATE: [&str; 4] = ["simulate", "--cluster", "--policies", "stay"];

fn row<'a>(rows: &'a Value, tier: &str) -> &'a Value {
    let mut rows = rows.as_array().expect("a list").iter();
    rows.find(|row| row["tier"] == tier).expect("the tier is listed")
}

/// Both are asked again if a midnight came between them.
fn ledger_and_simulation(ask: impl Fn(&[&str]) -> Value) -> (Value, Value) {
    loop {
        let both = (ask(&["learner", "run", "--compare"]), ask(&SIMULATE));
        if both.0["until"] == both.1["until"] {
            return both;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_commands_agree_on_what_two_copies_cost_and_where_they_are() {
    let mut cluster = Cluster::start(2);
    add_backend(&mut cluster, &[1, 2], |node| {
        format!(
            "[backends.cold]\nkind = \"disk\"\npath = \"cold-{node}\"\n[access_log]\nevery = \"1s\"\n"
        )
    });
    cluster.run_worker_until("backends", "the tier is known", |cluster| {
        tier(cluster, 1, "cold")["backends"] == 2
    });
    let ask = |line: &[&str]| cluster.run_cli(1, line);
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR"]);
    for key in ["moved", "back", "stays"] {
        put(&cluster, 1, key, vec![1; OBJECT_BYTES]).await;
    }
    ask(&["bucket", "tiering", BUCKET]);
    let url = |key: &str| format!("s3://{BUCKET}/{key}");
    for (key, to) in [("moved", "cold"), ("back", "cold"), ("back", "hot")] {
        // The log tells seconds, and what happens in one of them has no order.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        ask(&["transition", &url(key), "--to", to, "--wait"]);
    }
    cluster.wait_until("the log and the moves are stored", |cluster| {
        let simulated = cluster.try_run_cli(1, &SIMULATE).stdout;
        let report: Value = serde_json::from_slice(&simulated).unwrap_or_default();
        report["log"]["transitions"] == 3 && report["log"]["lines"] == 6
    });
    let (savings, report) = ledger_and_simulation(ask);
    assert_eq!(report["today"]["total_nanousd"], savings["buckets"][BUCKET]["paid"], "{report}");
    assert_eq!(report["all_hot"]["total_nanousd"], savings["buckets"][BUCKET]["all_hot"]);
    assert!(savings["rules"]["stay"].is_i64() && savings["rules"]["intelligent-tiering"].is_null());

    // Two copies of a 1,024th of a gigabyte, at $0.004 each.
    let (cold, month) = (row(&savings["tiers"], "cold"), 7_813);
    assert_eq!((&cold["copies"], &cold["month"]), (&2.into(), &month.into()), "{savings}");
    assert_eq!(tier(&cluster, 1, "cold")["live_bytes"], 2 * OBJECT_BYTES);
    let explained = ask(&["explain", &url("moved")]);
    assert_eq!(row(&explained["costs"], "cold")["month_nano_usd"], month);
    // Leaving costs nearly three months, and $0.03 a gigabyte for reading one copy.
    let leaving = row(&explained["costs"], "hot")["move_nano_usd"].as_i64();
    assert!(leaving > Some(29_297 + 2 * month + 10_000), "{explained}");

    let other = ask(&[&SIMULATE[..], &["--prices", "aws-eu-west-1"]].concat());
    assert_eq!(other["today"]["transitions"], 3, "{other}");
    assert_eq!(other["unpriced_classes"], serde_json::json!([]), "{other}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_is_paid_for_even_if_nobody_reads_it() {
    let mut cluster = Cluster::start(1);
    add_backend(&mut cluster, &[1], |_| {
        "[backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"GLACIER\"\nrestore_seconds = 1\n[access_log]\nevery = \"1s\"\n".to_owned()
    });
    let ask = |line: &[&str]| cluster.run_cli(1, line);
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "deep=GLACIER"]);
    put(&cluster, 1, "old", vec![1; OBJECT_BYTES]).await;
    ask(&["bucket", "archive", BUCKET, "--allow"]);
    ask(&["bucket", "tiering", BUCKET, "--tiers", "hot,deep"]);
    let url = format!("s3://{BUCKET}/old");
    ask(&["transition", &url, "--to", "deep", "--wait"]);
    ask(&["restore", &url, "--days", "7", "--speed", "standard"]);
    cluster.wait_until("the restore is stored", |cluster| {
        let simulated = cluster.try_run_cli(1, &SIMULATE).stdout;
        let report: Value = serde_json::from_slice(&simulated).unwrap_or_default();
        report["today"]["restores"] == 1
    });
    let (savings, report) = ledger_and_simulation(ask);
    assert_eq!(report["today"]["total_nanousd"], savings["buckets"][BUCKET]["paid"], "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_whose_delete_the_log_lacks_is_not_paid_for() {
    const GONE: &str = "gone, \"for good\"";
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let options = Options { data_dir: Some(folder.path().join("data")), ..Options::default() };
    let mut server = Server::start(options.clone());
    for key in [GONE, "kept, \"ü\""] {
        write(&server.client(), server.bucket(), key, vec![1; OBJECT_BYTES]).await;
    }
    assert!(server.stop().success());
    let server =
        Server::start(Options { extra_args: vec!["--no-access-log".to_owned()], ..options });
    let delete = server.client().delete_object().bucket(server.bucket()).key(GONE);
    delete.send().await.expect("a DELETE");
    let ask = |line: &[&str]| on(&server, &[line, &["--json"]].concat()).done().json();
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR"]);
    ask(&["bucket", "tiering", server.bucket()]);
    let (savings, report) = ledger_and_simulation(ask);
    assert_eq!(report["today"]["total_nanousd"], savings["buckets"][server.bucket()]["paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn noncurrent_versions_count_in_the_monthly_cost_and_the_early_deletion_fees() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let options = Options { data_dir: Some(folder.path().join("data")), ..Options::default() };
    let mut server = Server::start(options.clone());
    let bucket = server.bucket().to_owned();

    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
    let versioning = server.client().put_bucket_versioning().bucket(&bucket);
    versioning.versioning_configuration(enabled.build()).send().await.expect("versioning");
    for key in ["first", "second"] {
        write(&server.client(), &bucket, key, vec![1; OBJECT_BYTES]).await;
    }
    let all = format!("s3://{bucket}/");
    on(&server, &["tier", "move", &all, "--prefix", "--to", "cold", "--wait"]).done();
    for key in ["first", "second"] {
        server.client().delete_object().bucket(&bucket).key(key).send().await.expect("a DELETE");
    }

    // A node stores its access log when it stops.
    assert!(server.stop().success());
    let server = Server::start(options);
    let ask = |line: &[&str]| on(&server, &[line, &["--json"]].concat()).done().json();
    ask(&["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR"]);
    ask(&["tier", "bucket", &bucket]);
    let savings = ask(&["tier", "plan"]);

    // Two 1,024ths of a gigabyte at $0.004, for about three more months.
    let cold = row(&savings["tiers"], "cold");
    assert_eq!((&cold["objects"], &cold["month"]), (&0.into(), &7_813.into()), "{savings}");
    assert_eq!(cold["size_bytes"], 2 * OBJECT_BYTES);
    assert!((22_000..24_000).contains(&savings["owed"].as_i64().expect("an amount")), "{savings}");
}

#[test]
fn a_cluster_changes_to_a_book_whose_prices_have_other_names() {
    let server = Server::start(Options::default());
    let prices = |line: &[&str]| on(&server, &[&["tier", "prices"], line].concat());
    let listed = || {
        let listed = on(&server, &["tier", "list", "--json"]).done().json();
        let mut names = texts(&listed["tiers"], "price");
        names.sort_unstable();
        format!("{} {}", listed["price_book"], names.join(","))
    };
    prices(&["aws-us-east-1", "hot=STANDARD", "warm=STANDARD_IA", "cold=GLACIER_IR"]).done();
    on(&server, &["bucket", "tiering", server.bucket()]).done();
    let before = listed();
    prices(&["azure-eastus", "hot=Hot"]).refused(1, &["cold=PRICE", "warm=PRICE"]);
    prices(&["azure-eastus", "hot=Hot", "warm=Cool", "cold=Tepid"]).refused(1, &["has no Tepid"]);
    prices(&["azure-eastus", "hot=", "warm=Cool", "cold=Cold"])
        .refused(1, &["receives new objects"]);
    assert_eq!(listed(), before);
    prices(&["azure-eastus", "hot=Hot", "warm=", "cold=Cold"]).done();
    assert_eq!(listed(), "\"azure-eastus\" ,Cold,Hot");
}

/// In the image only the volume can be written, and that is the data directory.
#[tokio::test(flavor = "multi_thread")]
async fn the_container_image_has_a_place_for_temporary_files() {
    let image = include_str!("../../deploy/Dockerfile");
    let value = |key: &str| image.lines().find_map(|line| line.strip_prefix(key));
    assert_eq!(value("ENV TMPDIR="), value("VOLUME "));
    let server = Server::start(Options::default());
    write(&server.client(), server.bucket(), "k", b"hello").await;
    wait_until("a simulation", || {
        let mut command = vaultaire(&["simulate", "--cluster", "--policies", "stay", "--data-dir"]);
        command.arg(server.data_dir()).env("TMPDIR", server.data_dir());
        run(command).code == 0
    });
    let entries = std::fs::read_dir(server.data_dir()).expect("a folder").flatten();
    let left: Vec<_> =
        entries.filter(|one| one.file_name().as_encoded_bytes().starts_with(b".tmp")).collect();
    assert!(left.is_empty(), "{left:?}");
}
