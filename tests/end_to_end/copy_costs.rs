//! The dry runs of commands that copy data price every request and read of the copy. Prices are those of Glacier
//! Instant Retrieval, in nano-dollars.

use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::refused;
use crate::objects::{put, write};
use crate::tiers::{add_backend, cloud_section};

const MIB: usize = 1 << 20;
const GLACIER_IR: &str = "aws-us-east-1/GLACIER_IR";

const PUT: i64 = 20_000;
const GET: i64 = 10_000;
const RETRIEVAL_GIB: i64 = 30_000_000;
const EGRESS_GIB: i64 = 90_000_000;

/// A node with the disks `hot` and `cold`, and the priced tier `cloud`.
fn cluster_with(store: &Server) -> Cluster {
    let mut cluster = Cluster::start(1);
    let sections =
        cloud_section(&cluster, store) + "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n";

    add_backend(&mut cluster, &[1], |_| sections.clone());
    cluster.run_cli(1, &["tier", "price", "cloud", GLACIER_IR]);
    cluster
}

fn send(cluster: &Cluster, key: &str, tier: &str) {
    cluster.run_cli(1, &["tier", "move", &format!("s3://{BUCKET}/{key}"), "--to", tier, "--wait"]);
}

fn write_file(cluster: &Cluster, name: &str, text: &str) -> String {
    let file = cluster.node(1).config.with_file_name(name);
    std::fs::write(&file, text).expect("a file can be written");
    file.to_str().expect("text").to_owned()
}

fn of_mebibytes(price_gib: i64, mebibytes: i64) -> i64 {
    (price_gib * mebibytes + 512) / 1024
}

#[tokio::test(flavor = "multi_thread")]
async fn an_evacuation_pays_for_parts_the_read_back_and_early_deletion() {
    let store = Server::start(Options::default());
    let cluster = cluster_with(&store);

    // While versioning is suspended, the current version has two rows in the catalog.
    let suspended = VersioningConfiguration::builder().status(BucketVersioningStatus::Suspended);
    let versioning = cluster.client(1).put_bucket_versioning().bucket(BUCKET);
    versioning.versioning_configuration(suspended.build()).send().await.expect("versioning");
    put(&cluster, 1, "film", vec![1; 17 * MIB]).await;
    send(&cluster, "film", "cold");

    let line = ["tier", "evacuate", "cold", "--to", "cloud"];
    let dry_run = || cluster.run_cli(1, &[&line[..], &["--dry-run"]].concat());
    let plan = dry_run();

    // The upload has a start, three parts and a completion. It is looked up before and after, and read once.
    let copying = 5 * PUT + 3 * GET + of_mebibytes(RETRIEVAL_GIB, 17);
    assert_eq!(plan["versions"], 1, "{plan}");
    assert_eq!(plan["nano_usd"], copying, "{plan}");
    assert_eq!(plan["egress_nano_usd"], of_mebibytes(EGRESS_GIB, 17), "{plan}");

    let limited = [&line[..], &["--max-usd", "0.001"]].concat();
    refused(&cluster.try_run_cli(1, &limited), "--max-usd is $0.0010");

    // The rest of 90 days is about three months at $0.004.
    cluster.run_cli(1, &["tier", "price", "cold", GLACIER_IR]);
    let reading = GET + of_mebibytes(RETRIEVAL_GIB, 17);
    let early_deletion = dry_run()["nano_usd"].as_i64().expect("an amount") - copying - reading;
    let expected = of_mebibytes(11_600_000, 17)..of_mebibytes(12_200_000, 17);
    assert!(expected.contains(&early_deletion), "{early_deletion}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_join_pays_for_the_reads_from_a_cloud_tier() {
    let store = Server::start(Options::default());
    let eu = cluster_with(&store);
    let us = Cluster::start(1);
    for key in ["hot", "cloud"] {
        put(&eu, 1, key, vec![1; 4 * MIB]).await;
    }
    send(&eu, "cloud", "cloud");

    let token = eu.run_cli(1, &["site", "token", "--name", "eu", "--url", &eu.endpoint(1).url]);
    let file = write_file(&us, "site.token", token["token"].as_str().expect("a token"));
    let url = us.endpoint(1).url;

    let plan = us.run_cli(1, &["site", "join", &file, "--name", "us", "--url", &url, "--dry-run"]);

    let reading = GET + of_mebibytes(RETRIEVAL_GIB + EGRESS_GIB, 4);
    let stated = plan["reading_nano_usd"].as_i64().unwrap_or_default();
    assert!(stated.abs_diff(reading) <= 1, "{plan}");
    assert_eq!(plan["egress_nano_usd"], 0, "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_pays_for_uploads_and_the_read_back() {
    let source = Server::start(Options::default());
    let cluster = cluster_with(&source);
    source.client().create_bucket().bucket("films").send().await.expect("a bucket");
    for key in ["first", "second"] {
        write(&source.client(), "films", key, vec![1; 2 * MIB]).await;
    }

    let endpoint = source.endpoint();
    let secret = write_file(&cluster, "source.secret", &endpoint.secret_key);
    let access = ["--access-key", &endpoint.access_key, "--secret-key-file", &secret];
    let line = ["migrate", &endpoint.url, "--bucket", "films", "--to", "cloud", "--dry-run"];
    let report = cluster.run_cli(1, &[&line[..], &access].concat());

    let read_back = 2 * GET + of_mebibytes(RETRIEVAL_GIB + EGRESS_GIB, 4);
    assert_eq!(report["estimate"]["upload_nano_usd"], 2 * PUT, "{report}");
    assert_eq!(report["estimate"]["read_back_nano_usd"], read_back, "{report}");
}
