//! Stores that hang, answer errors or lie. Clients of others notice nothing, and where there is
//! another copy, neither do theirs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::backends::proxy::{Mood, Proxy};
use crate::disk::UNPACKED_BYTES;
use crate::objects::{assert_verified, body, get, put, read, write};
use crate::tiers::add_backend;

/// Reads of so many objects of this size hold all the memory that there is for answers.
const READERS: usize = 700;
const OBJECT_BYTES: usize = 256 * 1024;

/// Less than a store that hangs is waited for, and far more than a read takes.
const WITHIN: Duration = Duration::from_secs(20);

fn cloud(store: &Server, url: &str) -> String {
    let endpoint = store.endpoint();
    format!(
        "[backends.cloud]\nkind = \"s3\"\nendpoint = \"{url}\"\nregion = \"us-east-1\"\nbucket = \"{}\"\n\
         access_key = \"{}\"\nsecret_key = {{ file = \"store.secret\" }}\nallow_http = true\n",
        store.bucket(),
        endpoint.access_key,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_hangs_holds_up_no_reader_and_no_writer_of_others() {
    let store = Server::start(Options::default());
    let proxy = Proxy::start(store.s3_url()).await;
    let mut cluster = Cluster::start(1);
    let secret = cluster.node(1).config.with_file_name("store.secret");
    std::fs::write(&secret, store.endpoint().secret_key).expect("a file can be written");
    let far = vec![7; OBJECT_BYTES];
    let client = cluster.client(1);
    write(&client, BUCKET, "far", far.clone()).await;
    write(&client, BUCKET, "near", far.clone()).await;
    tokio::task::block_in_place(|| {
        // Every read of `far` has to reach the store.
        let sections = cloud(&store, &proxy.url) + "[cache]\nmemory = \"0B\"\n";
        add_backend(&mut cluster, &[1], |_| sections.clone());
        let url = format!("s3://{BUCKET}/far");
        cluster.run_cli(1, &["transition", &url, "--to", "cloud", "--wait"]);
        cluster.reconfigure(1, |text| {
            text.replace("write_to = [\"hot\"]", "write_to = [\"cloud\", \"hot\"]")
        });
        cluster.wait_until_settled();
    });
    let client = cluster.client(1);
    assert!(read(&client, BUCKET, "far").await == far);

    proxy.turn(Mood::Hangs);
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..READERS {
        let client = client.clone();
        waiting.spawn(async move { client.get_object().bucket(BUCKET).key("far").send().await });
    }
    let writer = client.clone();
    waiting.spawn(async move {
        write(&writer, BUCKET, "held up", "x").await;
        writer.get_object().bucket(BUCKET).key("far").send().await
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    for _ in 0..20 {
        let got = tokio::time::timeout(WITHIN, read(&client, BUCKET, "near")).await;
        assert!(got.expect("nobody waits for another store") == far);
    }
    // As soon as the store is known to hang, new objects go elsewhere.
    let began = std::time::Instant::now();
    while began.elapsed() < 2 * WITHIN {
        let written = write(&client, BUCKET, "new", "new");
        if tokio::time::timeout(Duration::from_secs(2), written).await.is_ok() {
            break;
        }
    }
    assert_eq!(read(&client, BUCKET, "new").await, b"new", "{}", cluster.logs());

    waiting.abort_all();
    proxy.turn(Mood::Fails);
    let refused = client.get_object().bucket(BUCKET).key("far").send().await;
    let refused = refused.expect_err("the only copy cannot be read").into_service_error();
    assert!(refused.meta().code().is_some_and(|code| code != "NoSuchKey"), "{refused:?}");
    assert!(read(&client, BUCKET, "near").await == far);
    proxy.turn(Mood::Works);
    assert!(read(&client, BUCKET, "far").await == far);
}

/// All files of a disk that hold blobs.
fn blobs(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("it"));
    let paths = entries.map(|entry| entry.path());
    let found = paths.flat_map(|path| if path.is_dir() { blobs(&path) } else { vec![path] });
    let mut found: Vec<PathBuf> = found.collect();
    found.sort();
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn another_copy_is_read_when_a_disk_hangs_fails_or_lies() {
    const OBJECTS: usize = 200;
    let cluster = Cluster::start(3);
    let key = |number: usize| format!("object-{number}");
    let body = |number| [body(number), vec![0; UNPACKED_BYTES]].concat();
    for number in 0..OBJECTS {
        put(&cluster, number % 3 + 1, &key(number), body(number % 7)).await;
    }
    let assert_readable = async |nodes: &[usize]| {
        for number in 0..OBJECTS {
            let node = nodes[number % nodes.len()];
            assert_eq!(get(&cluster, node, &key(number)).await, body(number % 7), "{number}");
        }
    };
    let blobs_of = |node: usize| {
        blobs(&cluster.node(node).config.with_file_name(format!("disk-{node}/blobs/w")))
    };
    // One disk lies: a byte of every tenth blob is another one.
    let change = |path: &PathBuf| {
        let mut bytes = std::fs::read(path).expect("a blob");
        bytes[0] ^= 1;
        std::fs::write(path, bytes).expect("it can be written");
    };
    let changed: Vec<PathBuf> = blobs_of(1).into_iter().step_by(10).collect();
    assert!(changed.len() >= OBJECTS / 30, "{changed:?}");
    changed.iter().for_each(change);
    assert_readable(&[1, 2, 3]).await;
    // What was repaired meanwhile lies elsewhere.
    changed.iter().filter(|path| path.exists()).for_each(change);
    // One fails: there are folders where its blobs were.
    let failing = blobs_of(2);
    let aside = |path: &PathBuf| path.with_extension("aside");
    for path in &failing {
        std::fs::rename(path, aside(path)).expect("a blob");
        std::fs::create_dir(path).expect("a folder in its place");
    }
    assert_readable(&[1, 2, 3]).await;
    for path in &failing {
        std::fs::remove_dir(path).expect("the folder");
        std::fs::rename(aside(path), path).expect("the blob");
    }
    // One hangs with its node.
    cluster.signal(3, Signal::STOP);
    assert_readable(&[1, 2]).await;
    cluster.signal(3, Signal::CONT);
    tokio::task::block_in_place(|| assert_verified(&cluster, 1));
}
