//! Tiers: objects move between disks, and to a store that only one node reaches, while clients read
//! them.

use std::time::Duration;

use aws_sdk_s3::Client;
use serde_json::Value;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::refused;
use crate::objects::{assert_verified, body, put_parts, read, write};

const OBJECTS: usize = 40;
const PART_BYTES: usize = 5 << 20;

fn key(number: usize) -> String {
    format!("photos/{number}.jpg")
}

fn parts() -> Vec<Vec<u8>> {
    vec![vec![1; PART_BYTES], vec![2; PART_BYTES], vec![3; 1000]]
}

async fn fill(client: &Client) {
    for number in 0..OBJECTS {
        write(client, BUCKET, &key(number), body(number)).await;
    }
    put_parts(client, "photos/parts", parts()).await;
}

async fn assert_all_readable(client: &Client) {
    for number in 0..OBJECTS {
        assert_eq!(read(client, BUCKET, &key(number)).await, body(number), "object {number}");
    }
    let in_parts = read(client, BUCKET, "photos/parts").await;
    assert!(in_parts == parts().concat(), "the object in parts differs");
}

/// A tier as `tier list` shows it.
pub fn tier(cluster: &Cluster, asked: usize, name: &str) -> Value {
    let listed = cluster.run_cli(asked, &["tier", "list"]);
    let tiers = listed["tiers"].as_array().expect("a list");
    tiers.iter().find(|tier| tier["name"] == name).cloned().unwrap_or_default()
}

fn send(cluster: &Cluster, asked: usize, tier: &str) -> u64 {
    let prefix = format!("s3://{BUCKET}/photos/");
    let line = ["transition", &prefix, "--prefix", "--to", tier, "--wait"];
    cluster.run_cli(asked, &line)["objects"].as_u64().expect("a number")
}

/// Adds a backend to each of the nodes, one node after the other.
pub fn add_backend(cluster: &mut Cluster, nodes: &[usize], section: impl Fn(usize) -> String) {
    for node in nodes {
        cluster.reconfigure(*node, |text| {
            let first = if text.contains("write_to") { "" } else { "write_to = [\"hot\"]\n" };
            format!("{first}{text}{}", section(*node))
        });
        cluster.wait_until_settled();
    }
}

/// The section of a backend `cloud` in the bucket of another server, for any node of the cluster.
pub fn cloud_section(cluster: &Cluster, store: &Server) -> String {
    let endpoint = store.endpoint();
    let secret = cluster.node(1).config.with_file_name("store.secret");
    std::fs::write(&secret, &endpoint.secret_key).expect("a file can be written");
    format!(
        "[backends.cloud]\nkind = \"s3\"\nendpoint = \"{}\"\nregion = \"us-east-1\"\nbucket = \"{}\"\n\
         access_key = \"{}\"\nsecret_key = {{ file = \"store.secret\" }}\nallow_http = true\n",
        endpoint.url,
        store.bucket(),
        endpoint.access_key,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_move_from_disk_to_disk_and_nobody_who_reads_them_notices() {
    let mut cluster = Cluster::start(3);
    let cold = |node| format!("[backends.cold]\nkind = \"disk\"\npath = \"cold-{node}\"\n");
    add_backend(&mut cluster, &[1, 2], cold);
    let prefix = format!("s3://{BUCKET}/photos/");
    let away = ["transition", &prefix, "--prefix", "--to", "tape"];
    refused(
        &cluster.try_run_cli(1, &away),
        "there is no tier tape; the tiers are the backend names",
    );
    add_backend(&mut cluster, &[3], cold);
    cluster.run_worker_until("backends", "every node knows the tier", |cluster| {
        (1..=3).all(|node| tier(cluster, node, "cold")["backends"] == 3)
    });
    fill(&cluster.client(1)).await;
    let dry = cluster.run_cli(2, &["transition", &prefix, "--prefix", "--to", "cold", "--dry-run"]);
    assert_eq!(dry["objects"], OBJECTS + 1, "{dry}");
    assert_eq!(tier(&cluster, 2, "cold")["live_blobs"], 0, "nothing was sent");

    // All objects move and a node dies, while one client reads slowly and another everything.
    let slow = cluster.client(1).get_object().bucket(BUCKET).key("photos/parts").send().await;
    let mut slow = slow.expect("a GET").body;
    let first = slow.next().await.expect("a chunk").expect("no error");
    let reader = cluster.client(2);
    let reads = tokio::spawn(async move {
        for _ in 0..3 {
            assert_all_readable(&reader).await;
        }
    });
    let sent = tokio::task::block_in_place(|| {
        cluster.run_cli(2, &["transition", &prefix, "--prefix", "--to", "cold"])
    });
    assert_eq!(sent["objects"], OBJECTS + 1, "{sent}");
    cluster.kill(3);
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.start_node(3);
    reads.await.expect("every read succeeds");
    assert_eq!(send(&cluster, 1, "cold"), 0, "all were sent before");
    cluster.wait_until("all has arrived", |cluster| {
        cluster.run_cli(1, &["tier", "list"])["moving_objects"] == 0
    });
    // Longer than replaced bytes are kept.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let mut got = first.to_vec();
    while let Some(chunk) = slow.next().await {
        got.extend_from_slice(&chunk.expect("it is found again"));
    }
    assert!(got == parts().concat(), "the slow reader got something else");
    assert_eq!(tier(&cluster, 1, "hot")["live_blobs"], 0);
    // Every blob has two copies, and one object has three parts.
    assert_eq!(tier(&cluster, 1, "cold")["live_blobs"], 2 * (OBJECTS + 3));
    for node in 1..=3 {
        assert_all_readable(&cluster.client(node)).await;
    }

    cluster.run_cli(1, &["tier", "pause"]);
    let one = format!("s3://{BUCKET}/{}", key(0));
    let back = cluster.run_cli(1, &["transition", &one, "--to", "hot"]);
    assert_eq!(back["objects"], 1, "{back}");
    std::thread::scope(|scope| {
        let repeated =
            scope.spawn(|| cluster.run_cli(1, &["transition", &one, "--to", "hot", "--wait"]));
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(cluster.run_cli(3, &["tier", "list"])["moving_objects"], 1, "it waits");

        let has_returned_early = repeated.is_finished();
        cluster.run_cli(2, &["tier", "resume"]);
        assert!(!has_returned_early, "--wait ignores the move that was already queued");
    });
    cluster.wait_until("it has come back", |cluster| tier(cluster, 1, "hot")["live_blobs"] == 2);
    assert_all_readable(&cluster.client(3)).await;
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_one_node_has_is_a_tier_of_all() {
    let store = Server::start(Options::default());
    let mut cluster = Cluster::start(3);
    let cloud = cloud_section(&cluster, &store);
    let section = |class: &str| format!("{cloud}{class}");
    let class = "storage_class = \"GLACIER_IR\"\n";
    add_backend(&mut cluster, &[1], |_| section(class));
    cluster.run_worker_until("backends", "every node knows the tier", |cluster| {
        (1..=3).all(|node| tier(cluster, node, "cloud")["storage_class"] == "GLACIER_IR")
    });
    fill(&cluster.client(3)).await;
    assert_eq!(tokio::task::block_in_place(|| send(&cluster, 3, "cloud")), OBJECTS as u64 + 1);
    for node in 1..=3 {
        assert_all_readable(&cluster.client(node)).await;
    }
    let (hot, cloud) = (tier(&cluster, 2, "hot"), tier(&cluster, 2, "cloud"));
    assert_eq!((&hot["live_blobs"], &cloud["live_blobs"]), (&0.into(), &(OBJECTS + 3).into()));
    let stored = store.client().list_objects_v2().bucket(store.bucket()).prefix("w/").send().await;
    let stored = stored.expect("a list");
    let classes = stored.contents().iter().filter_map(|object| object.storage_class());
    let classes: Vec<&str> = classes.map(|class| class.as_str()).collect();
    let of_blobs = classes.iter().filter(|class| **class == "GLACIER_IR").count();
    assert_eq!(of_blobs, OBJECTS + 3, "{classes:?}");

    // A different storage class in the file is refused before anything is stored.
    cluster.stop(2);
    let before = std::fs::read_to_string(&cluster.node(2).config).expect("a configuration");
    let first = "write_to = [\"hot\"]\n";
    cluster
        .edit(2, |text| format!("{first}{text}{}", section("storage_class = \"STANDARD_IA\"\n")));
    let ended = cluster.command(2).output().expect("it runs");
    refused(&ended, "existing data is stored as GLACIER_IR");
    cluster.edit(2, |_| before);
    cluster.start_node(2);
    assert_eq!(tokio::task::block_in_place(|| send(&cluster, 2, "hot")), OBJECTS as u64 + 1);
    assert_all_readable(&cluster.client(2)).await;
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_before_all_nodes_can_move_it() {
    let mut cluster = Cluster::start_older_release(3);
    write(&cluster.client(1), BUCKET, "a", b"").await;
    let url = format!("s3://{BUCKET}/a");
    for node in [1, 2] {
        cluster.upgrade(node);
        let line = ["transition", &url, "--to", "hot"];
        refused(&cluster.try_run_cli(1, &line), "start the newest release on all of them");
    }
    cluster.upgrade(3);
    cluster.wait_until_settled();
    let sent = cluster.run_cli(1, &["transition", &url, "--to", "hot", "--wait"]);
    assert_eq!(sent["there_objects"], 1, "{sent}");
}
