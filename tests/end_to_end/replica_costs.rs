//! What replication costs, with two clusters of one node: the estimate, replicas that go straight into a
//! tier, and egress in the ledger.

use std::time::{Duration, UNIX_EPOCH};

use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use serde_json::{Value, json};
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::{run, vaultaire};
use crate::objects::{assert_verified, get, put, put_parts, write};
use crate::tiers::{add_backend, cloud_section, tier};

const MIB: usize = 1 << 20;
const PRICES: [&str; 6] =
    ["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR", "deep=DEEP_ARCHIVE"];
const REPLICATE: [&str; 5] = ["bucket", "replicate", BUCKET, "--to", "us"];
const WAIT: [&str; 5] = ["replication", "wait", BUCKET, "--timeout", "1m"];
const SIMULATE: [&str; 4] = ["simulate", "--cluster", "--policies", "stay"];

/// A region with the tiers `hot`, `cold` and `deep`, and a versioned bucket that may use all.
async fn region() -> Cluster {
    let mut cluster = Cluster::start(1);
    add_backend(&mut cluster, &[1], |_| {
        "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n\
         [backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"DEEP_ARCHIVE\"\nrestore_seconds = 1\n\
         [access_log]\nevery = \"1s\"\n"
            .to_owned()
    });
    let on = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    let versioning = cluster.client(1).put_bucket_versioning().bucket(BUCKET);
    versioning.versioning_configuration(on).send().await.expect("versioning");
    cluster.run_cli(1, &["bucket", "archive", BUCKET, "--allow"]);
    cluster
}

/// The first knows the second as `us`.
async fn regions() -> (Cluster, Cluster) {
    let (eu, us) = (region().await, region().await);
    let (token, file) =
        (us.run_cli(1, &["remote", "token", "eu"]), eu.node(1).config.with_file_name("token"));
    std::fs::write(&file, token["token"].as_str().expect("a token"))
        .expect("a file can be written");
    let (url, file) = (us.endpoint(1).url, file.to_str().expect("text"));
    eu.run_cli(1, &["remote", "set", "us", "--url", &url, "--token-file", file]);
    (eu, us)
}

fn replicate(eu: &Cluster, flags: &[&str]) -> Value {
    eu.run_cli(1, &[&REPLICATE, flags].concat())
}

fn send(cluster: &Cluster, key: &str, tier: &str) {
    cluster.run_cli(1, &["tier", "move", &format!("s3://{BUCKET}/{key}"), "--to", tier, "--wait"]);
}

async fn class(cluster: &Cluster, key: &str) -> String {
    let head = cluster.client(1).head_object().bucket(BUCKET).key(key).send().await;
    head.expect("a HEAD").storage_class.map(|class| class.to_string()).unwrap_or_default()
}

/// The tiers that hold the bytes of an object.
fn held(cluster: &Cluster, key: &str) -> Value {
    cluster.run_cli(1, &["explain", &format!("s3://{BUCKET}/{key}")])["tiers"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_prices_a_rule_by_both_books_and_says_what_it_does_not_know() {
    let (eu, us) = regions().await;
    for key in ["a/hot", "a/cold", "a/deep", "b/other"] {
        put(&eu, 1, key, vec![1; MIB]).await;
    }
    send(&eu, "a/cold", "cold");
    send(&eu, "a/deep", "deep");
    let flags = ["--prefix", "a/", "--existing", "--tier", "cold", "--dry-run"];
    let data_dir = ["--data-dir", eu.node(1).data_dir.to_str().expect("text")];
    let told = run(vaultaire(&[&REPLICATE[..], &flags, &data_dir].concat())).done().stdout;
    let egress = told.lines().find(|line| line.starts_with("egress")).expect("a row");
    assert_eq!(egress.split_whitespace().collect::<Vec<_>>(), ["egress", "unknown", "unknown"]);
    for advice in ["tier prices NAME|FILE", "tier prices BOOK cold=PRICE", "1 archived version(s)"]
    {
        assert!(told.contains(advice), "{told}");
    }

    eu.run_cli(1, &PRICES);
    us.run_cli(1, &PRICES);
    let cost = replicate(&eu, &flags)["cost"].clone();
    // Two 1,024ths of a gigabyte are sent at $0.02 and stored at $0.004, and one is retrieved at $0.03.
    let existing = json!({
        "versions": 2, "size_bytes": 2 * MIB, "egress_nano_usd": 2 * 19_531, "retrieval_nano_usd": 29_297,
        "reads_nano_usd": 400 + 10_000, "restores_nano_usd": 0, "writes_nano_usd": 2 * 20_000,
        "sending_nano_usd": 118_759, "storage_nano_usd": 2 * 3_906,
    });
    assert_eq!((&cost["existing"], &cost["unknown"]), (&existing, &json!([])), "{cost}");
    assert_eq!(cost["month"]["size_bytes"], 30 * 3 * MIB, "a young bucket counts as a day old");
    let all = replicate(&eu, &[&flags[..], &["--with-archives"]].concat())["cost"].clone();
    assert_eq!((&all["existing"]["versions"], &all["archived_versions"]), (&3.into(), &0.into()));
    assert!(all["existing"]["restores_nano_usd"].as_i64() > Some(25_000), "{all}");
    assert_eq!(
        eu.run_cli(1, &["replication", "status"])["links"],
        json!([]),
        "nothing was changed"
    );
}

/// Moves are paused at the destination, so whatever is in a tier there was written there.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_written_straight_to_their_tier_and_archives_are_known_as_such() {
    let (eu, us) = regions().await;
    us.run_cli(1, &PRICES);
    us.run_cli(1, &["tier", "pause"]);
    let parts = vec![vec![1; 5 * MIB], vec![2; 1000]];
    for (named, tier, shown) in
        [("GLACIER_IR", "cold", "GLACIER_IR"), ("deep", "deep", "DEEP_ARCHIVE")]
    {
        replicate(&eu, &["--tier", named]);
        let keys = [format!("{tier}/whole"), format!("{tier}/parts")];
        put(&eu, 1, &keys[0], "whole").await;
        put_parts(&eu.client(1), &keys[1], parts.clone()).await;
        eu.run_cli(1, &WAIT);
        for key in &keys {
            assert_eq!((held(&us, key), class(&us, key).await), (json!([tier]), shown.to_owned()));
        }
    }
    assert!(get(&us, 1, "cold/parts").await == parts.concat());

    us.run_cli(1, &["tier", "resume"]);
    us.wait_until("the moves have ended", |us| {
        us.run_cli(1, &["tier", "list"])["moving_objects"] == 0
    });
    assert_eq!(["cold", "deep"].map(|name| tier(&us, 1, name)["live_blobs"].clone()), [3, 3]);
    assert_eq!(class(&us, "deep/parts").await, "DEEP_ARCHIVE");
    us.run_cli(1, &["bucket", "archive", BUCKET, "--auto-restore", "on", "--wait", "1m"]);
    assert!(get(&us, 1, "deep/parts").await == parts.concat());
    assert_verified(&us, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_copy_is_no_access_and_a_replaced_replica_pays_its_minimum_stay() {
    let (eu, us) = regions().await;
    us.run_cli(1, &PRICES);
    us.run_cli(1, &["bucket", "tiering", BUCKET]);
    us.client(1).create_bucket().bucket("local").send().await.expect("a bucket");
    write(&us.client(1), "local", "begins the log", "here").await;
    // The log tells seconds, and what happens in one of them has no order.
    let pause = || tokio::time::sleep(Duration::from_millis(1100));
    pause().await;
    put(&eu, 1, "old", vec![1; MIB]).await;
    pause().await;
    pause().await;
    replicate(&eu, &["--existing", "--tier", "cold"]);
    for byte in [1, 2] {
        pause().await;
        put(&eu, 1, "new", vec![byte; MIB]).await;
        eu.run_cli(1, &WAIT);
    }
    us.wait_until("three writes and three steps into the tier are stored", |us| {
        let report: Value =
            serde_json::from_slice(&us.try_run_cli(1, &SIMULATE).stdout).unwrap_or_default();
        report["log"]["transitions"] == 3
            && report["log"]["listed"] == 1
            && report["log"]["lines"] == 6
    });
    let savings = us.run_cli(1, &["learner", "run"]);
    let of = |cost: &str| savings["buckets"][BUCKET][cost].as_i64().expect("an amount");
    assert_eq!(of("all_hot") / 5_000, 2, "two PUTs at $0.005 a thousand, and little storage");
    // Three steps at $0.02 a thousand and 90 days at $0.004, less three days at $0.023 at most.
    assert!(of("paid") - of("all_hot") > 3 * 20_000 + 11_400 - 2_500, "{savings}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_pays_egress_for_what_leaves_a_store_and_for_what_clients_read() {
    avoid_midnight().await;
    let (store, mut cluster) = (Server::start(Options::default()), Cluster::start(1));
    let section = cloud_section(&cluster, &store) + "[access_log]\nevery = \"1s\"\n";
    add_backend(&mut cluster, &[1], |_| section.clone());
    let book = cluster.node(1).config.with_file_name("ours.toml");
    let price = |egress: &str| {
        // A plan charges storage until midnight, and `savings --stores` until now.
        let negligible_storage =
            "[[tier]]\nname = \"GLACIER_IR\"\nstorage_gb_month = \"0.000000001\"\n";
        let text =
            format!("base = \"aws-us-east-1\"\nname = \"ours\"\n{negligible_storage}{egress}");
        std::fs::write(&book, text).expect("a file can be written");
        let file = book.to_str().expect("text");
        cluster.run_cli(1, &["tier", "prices", file, "hot=STANDARD", "cloud=GLACIER_IR"]);
    };
    price("");
    put(&cluster, 1, "read", vec![1; MIB]).await;
    cluster.run_cli(1, &["bucket", "tiering", BUCKET]);
    send(&cluster, "read", "cloud");
    tokio::time::sleep(Duration::from_millis(1100)).await;
    get(&cluster, 1, "read").await;
    cluster.wait_until("the log and the move are stored", |cluster| {
        let report: Value =
            serde_json::from_slice(&cluster.try_run_cli(1, &SIMULATE).stdout).unwrap_or_default();
        report["log"]["transitions"] == 1 && report["log"]["lines"] == 3
    });

    let before = ledger_and_meter(&cluster);
    let simulated_before = cluster.run_cli(1, &SIMULATE);
    price(
        "[[egress]]\nto = \"nodes\"\ngb = \"0.1024\"\n[[egress]]\nto = \"clients\"\ngb = \"0.01024\"\n",
    );
    let after = ledger_and_meter(&cluster);
    let simulated_after = cluster.run_cli(1, &SIMULATE);

    let amount = |value: &Value| value.as_i64().expect("an amount");
    let estimate = |simulated: &Value| amount(&simulated["today"]["total_nanousd"]);
    assert_eq!(estimate(&simulated_after) - estimate(&simulated_before), 110_000);
    assert_eq!(amount(&after.0["all_hot"]) - amount(&before.0["all_hot"]), 10_000);

    // The meter knows neither the PUT to the disk nor the egress to the client.
    for ((ledger, store), simulated, unmetered) in
        [(before, simulated_before, 5_000), (after, simulated_after, 15_000)]
    {
        assert_eq!(store["read_bytes"], MIB, "{store}");
        assert_eq!(store["charges"]["retrieval"], 29_297, "{store}");

        // On the first day of metering, a bucket pays the larger of the two.
        let expected = estimate(&simulated).max(unmetered + amount(&store["total"]));
        assert_eq!(amount(&ledger["paid"]), expected, "{ledger} {store} {simulated}");
    }
}

/// The bucket's ledger after a new plan, and the metered costs of the store that the plan has used.
fn ledger_and_meter(cluster: &Cluster) -> (Value, Value) {
    let metered = || cluster.run_cli(1, &["savings", "--stores"])["stores"][0].clone();

    // Workers send requests to the store now and then.
    for _ in 0..10 {
        let earlier = metered();
        let savings = cluster.run_cli(1, &["learner", "run"]);
        let later = metered();
        if earlier["total"] == later["total"] {
            return (savings["buckets"][BUCKET].clone(), later);
        }
    }
    panic!("the metered costs changed during every plan");
}

/// Waits for the next day (UTC) if this one has less than a minute left.
async fn avoid_midnight() {
    const DAY_S: u64 = 86_400;
    let now_s = UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs();
    let left_s = DAY_S - now_s % DAY_S;

    if left_s <= 60 {
        tokio::time::sleep(Duration::from_secs(left_s + 1)).await;
    }
}
