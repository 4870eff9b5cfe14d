//! Exports: the objects of a bucket as plain files, and as objects of other stores.

use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use vaultaire_tests::client::connect;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::backends::stores;
use crate::console::on;
use crate::objects::{body, read, write};
use crate::tiers::cloud_section;

const LARGE_BYTES: usize = 20 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn objects_leave_under_their_own_keys_for_a_folder() {
    let server = Server::start(Options::default());
    let (client, bucket) = (server.client(), server.bucket());
    for number in 0..30 {
        write(&client, bucket, &format!("photos/{number}.jpg"), body(number)).await;
    }
    write(&client, bucket, "photos/", "").await;
    write(&client, bucket, "a//b", "no file has this path").await;
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().join("out").display().to_string();
    let export = ["export", bucket, "--folder", &out, "--json"];
    let ended = tokio::task::block_in_place(|| on(&server, &export));
    assert!(ended.code == 1 && ended.stderr.contains("1 object(s) were not exported"), "{ended:?}");
    let found = ended.json();
    assert_eq!((&found["written"], &found["folder_markers"]), (&30.into(), &1.into()), "{found}");
    assert_eq!(found["left_out"][0]["key"], "a//b");
    for number in 0..30 {
        let file = folder.path().join(format!("out/photos/{number}.jpg"));
        assert_eq!(std::fs::read(file).expect("a file"), body(number));
    }
    write(&client, bucket, "photos/7.jpg", "another").await;
    let again = ["export", bucket, "--folder", &out, "--prefix", "photos/", "--json"];
    let found = tokio::task::block_in_place(|| on(&server, &again).done().json());
    assert_eq!((&found["written"], &found["already_there"]), (&1.into(), &29.into()), "{found}");
    let file = folder.path().join("out/photos/7.jpg");
    assert_eq!(std::fs::read(file).expect("a file"), b"another");
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_leave_with_their_metadata_for_another_store() {
    let Some((_store, endpoint)) = stores::moto() else { return };
    let there = connect(&endpoint);
    there.create_bucket().bucket("away").send().await.expect("a bucket");
    let server = Server::start(Options::default());
    let (client, bucket) = (server.client(), server.bucket());
    let large: Vec<u8> = (0..LARGE_BYTES).map(|place| (place % 251) as u8).collect();
    write(&client, bucket, "large", large.clone()).await;
    let put = client.put_object().bucket(bucket).key("a note").body(b"hello".to_vec().into());
    let put = put.content_type("text/plain").metadata("owner", "me");
    put.send().await.expect("a PUT");
    let folder = tempfile::tempdir().expect("a folder");
    let config = folder.path().join("away.toml");
    let text = format!(
        "[backends.away]\nkind = \"s3\"\nendpoint = \"{}\"\nregion = \"us-east-1\"\nbucket = \"away\"\nprefix = \"from\"\n\
         access_key = \"testing\"\nsecret_key = {{ file = \"secret\" }}\nallow_http = true\n",
        endpoint.url
    );
    std::fs::write(&config, text).expect("a file can be written");
    std::fs::write(folder.path().join("secret"), "testing").expect("a file can be written");
    let config = config.display().to_string();
    let export = ["export", bucket, "--to", "away", "--config", &config, "--json"];
    let found = tokio::task::block_in_place(|| on(&server, &export).done().json());
    assert_eq!(found["written"], 2, "{found}");
    assert!(read(&there, "away", "from/large").await == large);
    let got = there.get_object().bucket("away").key("from/a note").send().await.expect("a GET");
    assert_eq!(got.content_type(), Some("text/plain"));
    assert_eq!(got.metadata().and_then(|all| all.get("owner")).map(|value| &**value), Some("me"));
    let found = tokio::task::block_in_place(|| on(&server, &export).done().json());
    assert_eq!((&found["written"], &found["already_there"]), (&0.into(), &2.into()), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_skips_only_the_version_that_it_has_written() {
    let store = Server::start(Options::default());
    let cluster = Cluster::start(1);
    let client = cluster.client(1);
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
    let versioning = client.put_bucket_versioning().bucket(BUCKET);
    versioning.versioning_configuration(enabled.build()).send().await.expect("versioning");

    let folder = cluster.node(1).config.with_file_name("out");
    let config = cluster.node(1).config.with_file_name("out.toml");
    std::fs::write(&config, cloud_section(&cluster, &store)).expect("a file can be written");
    let to_folder = ["export", BUCKET, "--folder", folder.to_str().expect("text")];
    let to_store = ["export", BUCKET, "--to", "cloud", "--config", config.to_str().expect("text")];

    let assert_exports = async |written: u64, expected: &[u8]| {
        for line in [&to_folder[..], &to_store[..]] {
            assert_eq!(cluster.run_cli(1, line)["written"], written, "{line:?}");
        }
        assert_eq!(std::fs::read(folder.join("image")).expect("a file"), expected);
        assert_eq!(read(&store.client(), store.bucket(), "image").await, expected);
    };

    write(&client, BUCKET, "image", "good").await;
    let put = client.put_object().bucket(BUCKET).key("image").body(b"evil".to_vec().into());
    let bad = put.send().await.expect("a PUT").version_id;
    assert_exports(1, b"evil").await;

    let undo = client.delete_object().bucket(BUCKET).key("image").set_version_id(bad);
    undo.send().await.expect("a DELETE");
    assert_exports(1, b"good").await;
    assert_exports(0, b"good").await;

    // These copies have the right size, and are newer than the version.
    std::fs::write(folder.join("image"), "edit").expect("a file can be written");
    write(&store.client(), store.bucket(), "image", "edit").await;
    assert_exports(1, b"good").await;

    // The mark must not push the metadata over the store's limit.
    let put = client.put_object().bucket(BUCKET).key("image").body(b"full".to_vec().into());
    put.metadata("note", "n".repeat(2020)).send().await.expect("a PUT");
    assert_exports(1, b"full").await;
}
