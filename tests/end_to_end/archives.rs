//! Archives: objects there are read only after a restore, which all who ask share. Here the archive
//! is a server of another maker that one node reaches, and that takes two seconds.

use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::types::{GlacierJobParameters, OptionalObjectAttributes, RestoreRequest, Tier};
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::backends::stores;
use crate::console::{refused, run, vaultaire};
use crate::objects::{assert_verified, body, put_parts, read, write};
use crate::tiers::{add_backend, tier};

const OBJECTS: usize = 6;
const PART_BYTES: usize = 5 << 20;

fn key(number: usize) -> String {
    format!("old/{number}")
}

/// The section of an archive that blobs are sent to.
fn section(endpoint: &Endpoint) -> String {
    format!(
        "[backends.deep]\nkind = \"s3\"\nendpoint = \"{}\"\nregion = \"us-east-1\"\nbucket = \"deep\"\naccess_key = \"{}\"\n\
         secret_key = {{ file = \"deep.secret\" }}\nallow_http = true\nstorage_class = \"DEEP_ARCHIVE\"\n",
        endpoint.url, endpoint.access_key
    )
}

/// S3's code for a refused request.
fn code<T: std::fmt::Debug, E: ProvideErrorMetadata, R>(
    outcome: Result<T, SdkError<E, R>>,
) -> String {
    let error = outcome.map_err(|error| error.code().unwrap_or("no code").to_owned());
    error.expect_err("it is refused")
}

async fn restore(client: &Client, key: &str, speed: Tier) -> Result<(), String> {
    let parameters = GlacierJobParameters::builder().tier(speed).build().expect("a tier");
    let request = RestoreRequest::builder().days(2).glacier_job_parameters(parameters).build();
    let restored = client.restore_object().bucket(BUCKET).key(key).restore_request(request);
    let restored = restored.send().await;
    restored.map(drop).map_err(|error| error.code().unwrap_or("no code").to_owned())
}

/// What `x-amz-restore` says.
async fn restored(client: &Client, key: &str) -> String {
    let head = client.head_object().bucket(BUCKET).key(key).send().await.expect("a HEAD");
    head.restore.unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn archived_objects_are_restored_once_for_all_who_ask() {
    let Some((_archive, endpoint)) = stores::ministack() else { return };
    connect(&endpoint).create_bucket().bucket("deep").send().await.expect("CreateBucket");
    let mut cluster = Cluster::start(3);
    let secret = cluster.node(1).config.with_file_name("deep.secret");
    std::fs::write(&secret, &endpoint.secret_key).expect("a file can be written");
    add_backend(&mut cluster, &[1], |_| section(&endpoint));
    cluster.run_worker_until("backends", "every node knows the archive", |cluster| {
        (1..=3).all(|node| tier(cluster, node, "deep")["storage_class"] == "DEEP_ARCHIVE")
    });
    let (one, three) = (cluster.client(1), cluster.client(3));
    for number in 0..OBJECTS {
        write(&one, BUCKET, &key(number), body(number)).await;
    }
    let parts = vec![vec![1; PART_BYTES], vec![2; 1000]];
    put_parts(&one, "old/parts", parts.clone()).await;

    let prefix = format!("s3://{BUCKET}/old/");
    let away = ["transition", &prefix, "--prefix", "--to", "deep", "--wait"];
    refused(
        &cluster.try_run_cli(2, &away),
        &format!("vaultaire tier archive rules {BUCKET} --allow"),
    );
    cluster.run_cli(2, &["bucket", "archive", BUCKET, "--allow"]);
    assert_eq!(cluster.run_cli(2, &away)["objects"], OBJECTS + 1);

    let get = three.get_object().bucket(BUCKET).key(key(0)).send().await;
    assert_eq!(code(get), "InvalidObjectState");
    let copy = three.copy_object().bucket(BUCKET).key("copy");
    let copy = copy.copy_source(format!("{BUCKET}/{}", key(0))).send().await;
    assert_eq!(code(copy), "InvalidObjectState");
    let list = || {
        let list = three.list_objects_v2().bucket(BUCKET).prefix(key(0));
        list.optional_object_attributes(OptionalObjectAttributes::RestoreStatus).send()
    };
    let listed = list().await.expect("a list").contents()[0].clone();
    assert_eq!(listed.storage_class().map(|class| class.as_str()), Some("DEEP_ARCHIVE"));
    assert_eq!(listed.restore_status(), None);
    let offers = cluster.run_cli(1, &["restore", &prefix, "--prefix"]);
    assert_eq!((&offers["objects"], &offers["speed"]), (&(OBJECTS + 1).into(), &().into()));

    // A node dies after the request. Whoever leads the shard goes on.
    assert_eq!(restore(&three, &key(0), Tier::Expedited).await, Err("InvalidArgument".to_owned()));
    assert_eq!(restore(&three, &key(0), Tier::Bulk).await, Ok(()));
    assert_eq!(
        restore(&one, &key(0), Tier::Bulk).await,
        Err("RestoreAlreadyInProgress".to_owned())
    );
    assert_eq!(restored(&one, &key(0)).await, "ongoing-request=\"true\"");
    cluster.kill(2);
    while !restored(&one, &key(0)).await.contains("ongoing-request=\"false\", expiry-date=") {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(read(&three, BUCKET, &key(0)).await, body(0));
    assert_eq!(restore(&one, &key(0), Tier::Bulk).await, Ok(()), "it is renewed");
    let status = list().await.expect("a list").contents()[0].restore_status().cloned();
    assert_eq!(status.and_then(|status| status.is_restore_in_progress), Some(false));
    cluster.start_node(2);

    // Readers who may restore wait for their object, and those who may not are refused as before.
    cluster.run_cli(1, &["bucket", "archive", BUCKET, "--auto-restore", "on", "--wait", "1m"]);
    let reads = ["old/parts".to_owned(), key(1)].map(|key| {
        let client = three.clone();
        tokio::spawn(async move { read(&client, BUCKET, &key).await })
    });
    let [in_parts, small] = reads;
    assert!(in_parts.await.expect("a read") == parts.concat());
    assert_eq!(small.await.expect("a read"), body(1));

    // What comes back is restored first, if it has to be.
    let back = ["transition", &prefix, "--prefix", "--to", "hot", "--wait"];
    assert_eq!(cluster.run_cli(3, &back)["objects"], OBJECTS + 1);
    for number in 0..OBJECTS {
        assert_eq!(read(&one, BUCKET, &key(number)).await, body(number));
    }
    assert_eq!(restored(&one, &key(0)).await, "");
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_acts_as_an_archive_and_keeps_its_bill() {
    let mut cluster = Cluster::start(1);
    let section = "[backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"GLACIER\"\nrestore_seconds = 1\n";
    add_backend(&mut cluster, &[1], |_| section.to_owned());
    let client = cluster.client(1);
    write(&client, BUCKET, "old", body(1)).await;
    cluster.run_cli(1, &["bucket", "archive", BUCKET, "--allow"]);
    let url = format!("s3://{BUCKET}/old");
    cluster.run_cli(1, &["transition", &url, "--to", "deep", "--wait"]);
    let get = client.get_object().bucket(BUCKET).key("old").send().await;
    assert_eq!(code(get), "InvalidObjectState");
    cluster.run_cli(1, &["bucket", "archive", BUCKET, "--auto-restore", "on", "--wait", "1m"]);
    assert_eq!(read(&client, BUCKET, "old").await, body(1));
    let folder = cluster.node(1).config.with_file_name("deep").display().to_string();
    let bill = run(vaultaire(&["prices", "bill", &folder, "--tier", "GLACIER", "--json"]));
    let bill = bill.done().json();
    for charge in ["requests_nano_usd", "restores_nano_usd"] {
        assert!(bill[charge].as_i64() > Some(0), "{bill}");
    }
}
