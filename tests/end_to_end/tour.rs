//! One object goes through every kind of tier and back, archives included, while clients read it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::backends::stores::{self, Azurite};
use crate::tiers::add_backend;

const KEY: &str = "one";
const BYTES: usize = 1 << 20;

/// The bytes and all that clients are told of the object.
async fn shown(client: &Client) -> (Vec<u8>, String) {
    let object = client.get_object().bucket(BUCKET).key(KEY).send().await.expect("a GET");
    let told = format!(
        "{:?} {:?} {:?} {:?} {:?}",
        object.e_tag(),
        object.last_modified(),
        object.version_id(),
        object.content_type(),
        object.metadata()
    );
    let tags = client.get_object_tagging().bucket(BUCKET).key(KEY).send().await.expect("tags");
    let versions = client.list_object_versions().bucket(BUCKET).send().await.expect("versions");
    let ids: Vec<_> = versions.versions().iter().map(|version| version.version_id()).collect();
    let body = object.body.collect().await.expect("a body").into_bytes().to_vec();
    (body, format!("{told} {:?} {ids:?}", tags.tag_set()))
}

#[tokio::test(flavor = "multi_thread")]
async fn one_object_is_the_same_in_every_tier() {
    let store = Server::start(Options::default());
    let Some(azurite) = Azurite::start() else { return };
    azurite.create_container("cool");
    azurite.create_container("archive");
    let mut cluster = Cluster::start(1);
    let file = |name: &str| cluster.node(1).config.with_file_name(name);
    let Some(google) = stores::google(&file("account.json")) else { return };
    std::fs::write(file("store.secret"), store.endpoint().secret_key).expect("a file");
    std::fs::write(file("azure.key"), Azurite::KEY).expect("a file");
    let azure = |name: &str, container: &str, class: &str| {
        format!(
            "[backends.{name}]\nkind = \"azure\"\nendpoint = \"{}\"\naccount = \"{}\"\ncontainer = \"{container}\"\n\
             account_key = {{ file = \"azure.key\" }}\nallow_http = true\nstorage_class = \"{class}\"\n",
            azurite.url,
            Azurite::ACCOUNT
        )
    };
    let sections = [
        "[backends.warm]\nkind = \"disk\"\npath = \"warm\"\n".to_owned(),
        "[backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"DEEP_ARCHIVE\"\nrestore_seconds = 1\n".to_owned(),
        format!(
            "[backends.amazon]\nkind = \"s3\"\nendpoint = \"{}\"\nregion = \"us-east-1\"\nbucket = \"{}\"\naccess_key = \"{}\"\n\
             secret_key = {{ file = \"store.secret\" }}\nallow_http = true\nstorage_class = \"GLACIER_IR\"\n",
            store.s3_url(),
            store.bucket(),
            store.endpoint().access_key
        ),
        azure("azure", "cool", "Cool"),
        azure("azure-archive", "archive", "Archive"),
        format!(
            "[backends.google]\nkind = \"gcs\"\nendpoint = \"{}\"\nbucket = \"bucket\"\n\
             service_account = {{ file = \"account.json\" }}\nallow_http = true\nstorage_class = \"NEARLINE\"\n",
            google.url
        ),
    ];
    tokio::task::block_in_place(|| add_backend(&mut cluster, &[1], |_| sections.concat()));
    let client = cluster.client(1);
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
    let versioning = client.put_bucket_versioning().bucket(BUCKET);
    versioning.versioning_configuration(enabled.build()).send().await.expect("versioning");
    for bytes in [vec![1], (0..BYTES).map(|place| (place % 251) as u8).collect()] {
        let put = client.put_object().bucket(BUCKET).key(KEY).body(bytes.into());
        let put = put.content_type("image/png").metadata("owner", "me").tagging("a=b&c=d");
        put.send().await.expect("a PUT");
    }
    let allow = ["bucket", "archive", BUCKET, "--allow", "--auto-restore", "on", "--wait", "1m"];
    tokio::task::block_in_place(|| cluster.run_cli(1, &allow));
    let first = shown(&client).await;
    assert_eq!(first.0.len(), BYTES);

    let stops = Arc::new(AtomicBool::new(false));
    let reader = {
        let (client, stops, first) = (client.clone(), Arc::clone(&stops), first.clone());
        tokio::spawn(async move {
            while !stops.load(Ordering::Relaxed) {
                assert!(shown(&client).await == first, "a reader saw another object");
            }
        })
    };
    let url = format!("s3://{BUCKET}/{KEY}");
    for tier in ["warm", "amazon", "azure", "google", "deep", "azure-archive", "hot"] {
        let line = ["transition", &url, "--to", tier, "--wait"];
        let moved = tokio::task::block_in_place(|| cluster.run_cli(1, &line));
        assert_eq!(moved["objects"], 1, "{moved}");
        assert!(shown(&client).await == first, "it is another object in {tier}");
    }
    stops.store(true, Ordering::Relaxed);
    reader.await.expect("every read succeeds");
}
