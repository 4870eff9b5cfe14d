//! One node that goes on without the others: from its own rows, or from a backup.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_tests::cluster::{BUCKET, Cluster, Role};
use vaultaire_tests::process::Background;
use vaultaire_tests::server::{Options, Server};
use vaultaire_tests::shown;

use crate::console::vaultaire;
use crate::objects::{assert_verified, body, get, put};
use crate::surfaces::try_get;
use crate::tiers::{add_backend, cloud_section};

const OBJECTS: usize = 20;

const SCHEDULE: &str = "[backup]\nto = [\"hot\"]\npassphrase_file = \"passphrase\"\n";

/// Three nodes with a copy of every object on each disk.
async fn cluster_with_objects() -> Cluster {
    let cluster = Cluster::start(3);
    cluster.run_cli(1, &["bucket", "copies", BUCKET, "3"]);
    for number in 0..OBJECTS {
        put(&cluster, 1, &format!("object-{number}"), body(number)).await;
    }
    cluster
}

async fn assert_readable(cluster: &Cluster, node: usize) {
    for number in 0..OBJECTS {
        assert_eq!(get(cluster, node, &format!("object-{number}")).await, body(number));
    }
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("temporary directories have plain names")
}

/// How long nodes may take to hear that the cluster has gone on without them.
const ENDS_MAX: Duration = Duration::from_secs(60);

async fn assert_all_end(former: &mut [Background]) {
    let deadline = Instant::now() + ENDS_MAX;
    for node in former {
        while node.child.0.try_wait().expect("a child").is_none() {
            assert!(Instant::now() < deadline, "a former node goes on");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn answers(cluster: &Cluster, number: usize, path: &str) -> bool {
    try_get(&cluster.node(number).http, path).is_ok_and(|(status, _)| status == 200)
}

pub fn refusal(output: &Output) -> String {
    assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Lets a machine join the cluster anew. It keeps its disk, and loses the rest.
fn join_again(cluster: &mut Cluster, number: usize) {
    let data_dir = cluster.node(number).data_dir.clone();
    std::fs::remove_dir_all(&data_dir).expect("a folder can be removed");
    cluster.wait_until_settled();
    let joined = cluster.try_join(number, &cluster.token(), Role::Voter);
    assert!(joined.status.success(), "{}", String::from_utf8_lossy(&joined.stderr));
    cluster.start_node(number);
}

/// Deletions wait until an operator has let go what no row knows.
pub fn end_reconciliation(cluster: &Cluster) -> Value {
    let found = reconcile(cluster);
    assert_eq!(cluster.run_cli(1, &["info"])["deletions_paused_since_ms"], Value::Null);
    found
}

fn reconcile(cluster: &Cluster) -> Value {
    let resumed = refusal(&cluster.try_run_cli(1, &["gc", "resume"]));
    assert!(resumed.contains("vaultaire cluster reconcile"), "{resumed}");
    let found = cluster.run_cli(1, &["catalog", "reconcile"]);
    assert_eq!((&found["deletions_wait"], &found["missing"]), (&true.into(), &0.into()), "{found}");
    let unknown = found["unknown"].to_string();
    if unknown != "0" {
        let few = refusal(&cluster.try_run_cli(1, &["catalog", "reconcile", "--let-go", "0"]));
        assert!(few.contains(&unknown), "{few}");
    }

    let discarded = cluster.try_run_cli(1, &["catalog", "reconcile", "--let-go", &unknown]);
    if !discarded.status.success() {
        discard_newer_blobs(cluster, &found, &refusal(&discarded));
    }
    found
}

/// A write of the running cluster that has failed counts as unknown once its epoch has closed, which can
/// happen between two calls. Blobs from before the recovery must all have been in the first list.
fn discard_newer_blobs(cluster: &Cluster, first: &Value, refused: &str) {
    assert!(refused.contains("--discard accepts"), "{refused}");
    let second = cluster.run_cli(1, &["catalog", "reconcile"]);

    let listed = first["findings"].as_array().expect("a list");
    let newest_ms = listed.iter().filter_map(|blob| blob["written_ms"].as_u64()).max();
    for blob in second["findings"].as_array().expect("a list") {
        let is_newer = blob["written_ms"].as_u64() > newest_ms;
        assert!(listed.contains(blob) || is_newer, "{blob} is not in {first}");
    }

    cluster.run_cli(1, &["catalog", "reconcile", "--let-go", &second["unknown"].to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_goes_on_and_those_that_come_back_serve_nothing() {
    let mut cluster = cluster_with_objects().await;
    let config = cluster.node(1).config.clone();
    let recover = ["cluster", "recover", "--config", text(&config)];
    cluster.stop(1);
    let running = refusal(&cluster.try_run_cli(1, &recover));
    assert!(running.contains("node 2 (node-2)") && running.contains("still running"), "{running}");
    cluster.kill(2);
    cluster.kill(3);
    let asked = refusal(&cluster.try_run_cli(1, &recover));
    assert!(asked.contains("--abandon 2,3") && asked.contains("last change at 20"), "{asked}");
    assert!(asked.contains("backups on the other nodes' disks"), "{asked}");
    assert!(!asked.contains("has a newer backup"), "{asked}");
    let said = [&recover[..], &["--abandon", "3,2"]].concat();
    assert_eq!(cluster.run_cli(1, &said)["generation"], 2);
    cluster.start_node(1);
    assert_readable(&cluster, 1).await;
    put(&cluster, 1, "new", b"of the second generation").await;

    let late = refusal(&cluster.command(2).output().expect("the binary can be started"));
    assert!(late.contains("gone on without this node") && late.contains("as a new node"), "{late}");
    // Together they are a majority of the former cluster, until they hear of the new one.
    cluster.stop(1);
    let mut former = [2, 3].map(|number| Background::start(&mut cluster.command(number)));
    cluster.wait_until("the former majority serves", |cluster| answers(cluster, 2, "/readyz"));
    cluster.start_node(1);
    assert_all_end(&mut former).await;
    let closed = refusal(&cluster.try_run_cli(1, &["catalog", "reconcile", "--let-go", "1000"]));
    assert!(closed.contains("2 backend(s) do not answer"), "{closed}");

    join_again(&mut cluster, 2);
    join_again(&mut cluster, 3);
    cluster.wait_until_settled();
    // The others call it as soon as it opens its port.
    cluster.stop(1);
    cluster.start_node(1);
    assert_readable(&cluster, 3).await;
    assert_eq!(get(&cluster, 2, "new").await, b"of the second generation");
    let nodes: Vec<String> =
        cluster.members(1).iter().map(|member| member["node"].to_string()).collect();
    assert_eq!(nodes, ["\"1\"", "\"2\"", "\"3\"", "\"1001\"", "\"1002\""]);
    end_reconciliation(&cluster);
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_is_not_begun_while_the_nodes_that_were_abandoned_serve_again() {
    let mut cluster = cluster_with_objects().await;
    let config = cluster.node(1).config.clone();
    let recover = ["cluster", "recover", "--config", text(&config)];
    for number in 1..=3 {
        cluster.kill(number);
    }
    // In a container, the command runs beside a process that keeps it alive.
    let maintained = Background::start(cluster.command(1).arg("--maintenance"));
    cluster.wait_until("the container is alive", |cluster| answers(cluster, 1, "/livez"));
    assert!(!answers(&cluster, 1, "/readyz"));
    cluster.run_cli(1, &[&recover[..], &["--abandon", "2,3"]].concat());
    drop(maintained);
    cluster.start_nodes(|number| number > 1);
    let refused = refusal(&cluster.command(1).output().expect("the binary can be started"));
    assert!(
        refused.contains("node 2 (node-2)") && refused.contains("cluster recover --cancel"),
        "{refused}"
    );
    let cancel = [&recover[..], &["--cancel"]].concat();
    cluster.run_cli(1, &cancel);
    cluster.start_node(1);
    cluster.wait_until_settled();
    assert_eq!(cluster.members(1).len(), 3);
    assert_readable(&cluster, 1).await;
    cluster.stop(1);
    let nothing = refusal(&cluster.try_run_cli(1, &cancel));
    assert!(nothing.contains("no recovery to cancel"), "{nothing}");
}

/// Waits until one of these nodes has stored all changes until now in the backend `cloud`.
fn wait_for_cloud_backup(cluster: &Cluster, nodes: &[usize]) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_millis();
    let is_current = |destination: &Value| {
        let until_ms = destination["restorable_until_ms"].as_u64().map(u128::from);
        destination["backend"] == "cloud" && until_ms > Some(now_ms)
    };

    cluster.run_worker_until("backups", "the cloud has the changes", |cluster| {
        nodes.iter().any(|node| {
            let listed = cluster.run_cli(*node, &["backup", "list"]);
            listed["destinations"].as_array().expect("a list").iter().any(is_current)
        })
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_store_ends_former_nodes_that_do_not_reach_the_survivor() {
    let store = Server::start(Options::default());
    let mut cluster = Cluster::start(3);
    let section = cloud_section(&cluster, &store);
    add_backend(&mut cluster, &[1, 2, 3], |_| section.clone());
    passphrase(&cluster, "correct horse battery staple");
    for node in 1..=3 {
        cluster.reconfigure(node, |text| {
            format!("{text}{SCHEDULE}changes_every = \"1s\"\n").replace("[\"hot\"]", "[\"cloud\"]")
        });
        cluster.wait_until_settled();
    }
    for number in 0..OBJECTS {
        put(&cluster, 2, &format!("object-{number}"), body(number)).await;
    }

    // The survivor misses a write that the backups in the store have.
    cluster.kill(1);
    put(&cluster, 2, "missed", b"by the survivor").await;
    wait_for_cloud_backup(&cluster, &[2, 3]);
    cluster.kill(2);
    cluster.kill(3);

    let recover = ["cluster", "recover", "--config", text(&cluster.node(1).config)];
    let preview = refusal(&cluster.try_run_cli(1, &recover));
    assert!(preview.contains("Backend cloud has a newer backup"), "{preview}");
    let abandon = [&recover[..], &["--abandon", "2,3"]].concat();
    let refused = refusal(&cluster.try_run_cli(1, &abandon));
    assert!(refused.contains("cluster restore` here"), "{refused}");

    let planned = cluster.run_cli(1, &[&abandon[..], &["--accept-incomplete"]].concat());
    assert!(planned["newer_backup_ms"].as_u64() > planned["last_change_ms"].as_u64(), "{planned}");

    cluster.start_node(1);
    cluster.stop(1);
    // Alone, it never has a majority.
    assert_all_end(&mut [Background::start(&mut cluster.command(3))]).await;
    let mut former = [2, 3].map(|number| Background::start(&mut cluster.command(number)));
    assert_all_end(&mut former).await;
    cluster.start_node(1);
    assert_readable(&cluster, 1).await;
}

const VERSIONED: &str = "versioned";

/// A bucket with noncurrent versions and a delete marker, on every disk.
async fn make_versions(cluster: &Cluster) {
    let client = cluster.client(2);
    client.create_bucket().bucket(VERSIONED).send().await.expect("CREATE");
    cluster.run_cli(1, &["bucket", "copies", VERSIONED, "3"]);
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
    let versioning = client.put_bucket_versioning().bucket(VERSIONED);
    versioning.versioning_configuration(enabled.build()).send().await.expect("versioning");
    for number in 0..6 {
        let (key, bytes) = (format!("key-{}", number % 3), body(number));
        let put = client.put_object().bucket(VERSIONED).key(key).body(bytes.into());
        put.send().await.expect("PUT");
    }
    let delete = client.delete_object().bucket(VERSIONED).key("key-0");
    delete.send().await.expect("DELETE");
}

/// Everything that nobody changes while the backup is made: versions, and keys with their users.
async fn state(cluster: &Cluster) -> (Vec<Value>, Value) {
    let mut shown = shown::everything(&cluster.client(1)).await;
    shown.retain(|item| item["bucket"] == VERSIONED);
    assert!(shown.len() > 6, "{shown:?}");

    // A worker records the last use of a key at its own pace.
    let mut keys = cluster.run_cli(1, &["key", "list"]);
    for key in keys["keys"].as_array_mut().expect("a list") {
        key["last_used_ms"].take();
    }
    (shown, keys)
}

/// Replaces and deletes objects for as long as it runs.
async fn write_and_delete(client: Client) {
    for number in 0..usize::MAX {
        let key = format!("changing-{}", number % 10);
        let put = client.put_object().bucket(BUCKET).key(&key).body(body(number % OBJECTS).into());
        put.send().await.expect("PUT");
        if number % 3 == 0 {
            client.delete_object().bucket(BUCKET).key(&key).send().await.expect("DELETE");
        }
    }
}

/// Writes a file with a passphrase beside the cluster's files.
pub fn passphrase(cluster: &Cluster, text: &str) -> PathBuf {
    let path = cluster.node(1).config.with_file_name("passphrase");
    std::fs::write(&path, text).expect("a file can be written");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_brings_the_cluster_back_when_every_data_directory_is_lost() {
    let mut cluster = cluster_with_objects().await;
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    let (config, backup) = (cluster.node(1).config.clone(), encrypted.with_file_name("backup"));
    make_versions(&cluster).await;
    let before = state(&cluster).await;
    // Without `[backup] keep`, the bytes of what is deleted after the backup would go.
    cluster.run_cli(1, &["gc", "pause"]);
    let load = AbortOnDropHandle::new(tokio::spawn(write_and_delete(cluster.client(3))));
    let create = ["backup", "create", text(&backup), "--passphrase-file", text(&encrypted)];
    cluster.run_cli(2, &create);
    drop(load);
    put(&cluster, 1, "later", b"than the backup").await;
    cluster.client(1).delete_object().bucket(BUCKET).key("object-19").send().await.expect("DELETE");
    let restore = ["cluster", "restore", text(&backup), "--config", text(&config)];
    let restore = [&restore[..], &["--passphrase-file", text(&encrypted)]].concat();
    cluster.kill(1);
    std::fs::remove_dir_all(&cluster.node(1).data_dir).expect("a folder can be removed");
    let running = refusal(&cluster.try_run_cli(1, &restore));
    assert!(running.contains("still running"), "{running}");
    let tables = cluster.node(1).data_dir.join("tables");
    assert!(!tables.exists(), "a refused restore leaves nothing");
    cluster.kill(2);
    cluster.kill(3);

    passphrase(&cluster, "another passphrase");
    let wrong = refusal(&cluster.try_run_cli(1, &restore));
    assert!(wrong.contains("made with another passphrase"), "{wrong}");
    passphrase(&cluster, "correct horse battery staple");
    let whole = std::fs::read(&backup).expect("a backup");
    std::fs::write(&backup, &whole[..whole.len() / 2]).expect("a file can be written");
    let cut = refusal(&cluster.try_run_cli(1, &restore));
    assert!(cut.contains("is corrupt") && cut.contains("use another backup"), "{cut}");
    std::fs::write(&backup, &whole).expect("a file can be written");

    let restored = cluster.run_cli(1, &restore);
    let disk = &restored["backends"][0];
    let unknown = disk["unknown"].as_u64().expect("a number");
    assert_eq!((&disk["backend"], &disk["missing"]), (&"hot".into(), &0.into()), "{restored}");
    assert!(unknown >= 1, "the later object: {restored}");
    cluster.start_node(1);
    assert_readable(&cluster, 1).await;
    assert_eq!(state(&cluster).await, before);
    let later = cluster.client(1).get_object().bucket(BUCKET).key("later").send().await;
    assert!(later.is_err(), "the backup knows nothing of it");
    join_again(&mut cluster, 2);
    join_again(&mut cluster, 3);
    cluster.wait_until_settled();
    let found = reconcile(&cluster);
    assert!(found["unknown"].as_u64() >= Some(unknown), "{found}");
    assert_eq!(cluster.run_cli(1, &["gc", "resume"])["deletions_paused_since_ms"], Value::Null);
    assert_verified(&cluster, 3);
}

#[test]
fn a_backup_right_after_a_restart_has_the_configured_retention() {
    let mut cluster = Cluster::start(3);
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    for number in 1..=3 {
        cluster.stop(number);
        cluster.edit(number, |text| {
            format!(
                "{text}[backup]\nto = [\"hot\"]\npassphrase_file = {encrypted:?}\nkeep = \"2d\"\n"
            )
        });
    }
    cluster.start_nodes(|_| true);

    let file = encrypted.with_file_name("early.backup");
    let create = ["backup", "create", text(&file), "--passphrase-file", text(&encrypted)];
    assert_eq!(cluster.run_cli(2, &create)["kept_ms"], 172_800_000);
}

/// The message of a problem that `info` lists on a node.
fn problem(cluster: &Cluster, node: usize, code: &str) -> Option<String> {
    let output = cluster.try_run_cli(node, &["info"]);
    let info: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let found = info["problems"].as_array()?.iter().find(|problem| problem["code"] == code)?;
    found["message"].as_str().map(str::to_owned)
}

#[test]
fn a_schedule_that_a_node_lacks_is_reported() {
    let mut cluster = Cluster::start(2);
    passphrase(&cluster, "correct horse battery staple");
    cluster.reconfigure(2, |text| format!("{text}{SCHEDULE}"));

    for node in [1, 2] {
        let message = problem(&cluster, node, "backup_schedule_ignored").expect("a problem");
        assert!(message.contains("node 1 has no schedule"), "{message}");
    }
}

#[test]
fn a_schedule_that_has_stopped_is_reported_until_it_is_ended() {
    let mut cluster = Cluster::start(1);
    passphrase(&cluster, "correct horse battery staple");
    let wait_for_retention = |cluster: &Cluster, kept_ms: u64| {
        cluster.run_worker_until("backups", "the retention is applied", |cluster| {
            cluster.run_cli(1, &["backup", "list"])["kept_ms"] == kept_ms
        });
    };

    cluster.reconfigure(1, |text| format!("{text}{SCHEDULE}"));
    wait_for_retention(&cluster, 604_800_000);
    assert_eq!(problem(&cluster, 1, "backup_schedule_ignored"), None);
    assert_eq!(problem(&cluster, 1, "secret_not_saved"), None);

    // A restore on a reinstalled machine also brings back the retention without the section.
    cluster.reconfigure(1, |text| text.replace(SCHEDULE, ""));
    let message = problem(&cluster, 1, "backup_schedule_ignored").expect("a problem");
    assert!(message.contains("scheduled backups have stopped"), "{message}");
    assert!(problem(&cluster, 1, "secret_not_saved").is_some());
    let refused = refusal(&cluster.try_run_cli(1, &["backup", "release", "--yes"]));
    assert!(refused.contains("keep = \"0s\""), "{refused}");

    cluster.reconfigure(1, |text| format!("{text}[backup]\nkeep = \"0s\"\n"));
    wait_for_retention(&cluster, 0);
    assert_eq!(problem(&cluster, 1, "backup_schedule_ignored"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_stores_backups_by_itself_and_keeps_what_they_refer_to() {
    let mut cluster = Cluster::start(1);
    let encrypted = passphrase(&cluster, "correct horse battery staple");
    put(&cluster, 1, "kept", b"for the backup").await;
    cluster.reconfigure(1, |text| {
        format!("{text}[backup]\nto = [\"hot\"]\npassphrase_file = \"passphrase\"\nkeep = \"2d\"\n")
    });
    let list = |cluster: &Cluster| cluster.run_cli(1, &["backup", "list"]);
    // The other tests of backups run the worker. This one relies on the worker's timer.
    cluster.wait_until("a backup is stored", |cluster| {
        let listed = list(cluster);
        listed["destinations"][0]["restorable_until_ms"].as_u64() > Some(0)
    });
    let deleted = cluster.client(1).delete_object().bucket(BUCKET).key("kept").send().await;
    deleted.expect("DELETE");
    // The collector would have deleted it after a second.
    tokio::time::sleep(Duration::from_secs(4)).await;
    let listed = list(&cluster);
    assert!(listed["kept_blobs"].as_u64() >= Some(1), "{listed}");
    assert_eq!(listed["kept_ms"], 172_800_000, "{listed}");

    // On a disk, a backup is a file whose name begins with `@`.
    let key = listed["backups"][0]["key"].as_str().and_then(|key| key.rsplit_once('/'));
    let (folder, name) = key.expect("a key");
    let stored = encrypted.with_file_name(format!("disk-1/blobs/{folder}/@{name}"));
    cluster.stop(1);
    std::fs::remove_dir_all(&cluster.node(1).data_dir).expect("a folder can be removed");
    let mut restore = vaultaire(&["cluster", "restore", "-", "--no-incrementals", "--config"]);
    restore.arg(&cluster.node(1).config).arg("--passphrase-file").arg(&encrypted);
    let restored = restore.stdin(File::open(&stored).expect("a backup")).output().expect("a child");
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    cluster.start_node(1);
    assert_eq!(get(&cluster, 1, "kept").await, b"for the backup");

    put(&cluster, 1, "retained", b"for a later backup").await;
    let deleted = cluster.client(1).delete_object().bucket(BUCKET).key("retained").send().await;
    deleted.expect("DELETE");

    let spare = encrypted.with_file_name("spare");
    cluster.reconfigure(1, |text| {
        let disk = format!("[backends.spare]\nkind = \"disk\"\npath = {spare:?}\n");
        format!("write_to = [\"spare\", \"hot\"]\n{text}{disk}")
    });
    cluster.run_cli(1, &["backend", "drain", "hot", "--wait"]);
    let needed = refusal(&cluster.try_run_cli(1, &["backend", "remove", "hot"]));
    assert!(needed.contains("holds data that backups refer to until 20"), "{needed}");
    assert!(needed.contains("needs the backend in the configuration"), "{needed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_disk_without_deleted_data_needs_no_release() {
    let mut cluster = Cluster::start(1);
    let spare = passphrase(&cluster, "correct horse battery staple").with_file_name("spare");
    put(&cluster, 1, "moved", vec![7; 2 << 20]).await;
    cluster.reconfigure(1, |text| {
        let text = text.replace("drain = \"1s\"", "drain = \"10m\"");
        let disk = format!("[backends.spare]\nkind = \"disk\"\npath = {spare:?}\n");
        let schedule = SCHEDULE.replace("hot", "spare");
        format!("write_to = [\"spare\", \"hot\"]\n{text}{disk}{schedule}")
    });
    cluster.wait_until("backups retain deleted data", |cluster| {
        cluster.run_cli(1, &["backup", "list"])["kept_ms"].as_u64() > Some(0)
    });

    cluster.run_cli(1, &["backend", "drain", "hot", "--wait"]);
    let waiting = refusal(&cluster.try_run_cli(1, &["backend", "remove", "hot"]));
    assert!(waiting.contains("`gc.drain`") && !waiting.contains("backup release"), "{waiting}");
}
