//! Replication to a plain S3 service: to another node that is used as one, and to moto.

mod line;
mod locked;
mod restores;

use std::collections::BTreeSet;
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    BucketVersioningStatus, Delete, ObjectIdentifier, ObjectLockLegalHold,
    ObjectLockLegalHoldStatus, ObjectLockMode, ObjectLockRetention, ObjectLockRetentionMode,
    StorageClass, Tag, Tagging, VersioningConfiguration,
};
use futures::{StreamExt, stream};
use serde_json::Value;
use vaultaire_tests::client::{Endpoint, REGION, connect};
use vaultaire_tests::cluster::BUCKET;
use vaultaire_tests::server::{Options, Server};

use self::line::{Fate, Line};
use crate::backends::stores;
use crate::console::{CommandResult, on};
use crate::objects::{put_parts, read, write};

/// The bucket of the store.
const COPY: &str = "copy";
const PART_BYTES: usize = 5 * 1024 * 1024;
const LOOKS_MAX: usize = 600;

/// A node with a versioned bucket, and a store that it knows as the remote `s3`.
struct Sites {
    node: Server,
    here: Client,
    there: Client,
    line: Line,
}

impl Sites {
    async fn start(store: &Endpoint) -> Self {
        let node = Server::start(Options::default());
        let (here, there, line) = (node.client(), connect(store), Line::to(&store.url).await);
        let sites = Self { node, here, there, line };
        for (client, bucket) in [(&sites.here, BUCKET), (&sites.there, COPY)] {
            client.create_bucket().bucket(bucket).send().await.expect("a new bucket");
            set_versioning(client, bucket, BucketVersioningStatus::Enabled).await;
        }
        sites
            .set_remote(
                "s3",
                &Endpoint { url: sites.line.url.clone(), ..store.clone() },
                &["--s3-region", REGION],
            )
            .done();
        sites
    }

    async fn with_node_as_store() -> (Self, Server) {
        let store = Server::start(Options::default());
        (Self::start(&store.endpoint()).await, store)
    }

    /// The line runs meanwhile.
    fn run(&self, line: &[&str]) -> CommandResult {
        tokio::task::block_in_place(|| on(&self.node, line))
    }

    fn set_remote(&self, name: &str, store: &Endpoint, more: &[&str]) -> CommandResult {
        let secret = self.node.data_dir().with_extension("secret");
        std::fs::write(&secret, &store.secret_key).expect("the folder is writable");
        let key = [
            "--access-key",
            &store.access_key,
            "--secret-key-file",
            secret.to_str().expect("UTF-8"),
        ];
        self.run(&[&["remote", "set", name, "--url", &store.url], &key[..], more].concat())
    }

    fn replicate(&self, more: &[&str]) -> CommandResult {
        self.run(&[&["bucket", "replicate", BUCKET, "--to", "s3", "--as", COPY], more].concat())
    }

    fn wait(&self) -> CommandResult {
        self.run(&["replication", "wait", BUCKET, "--timeout", "2m"])
    }

    fn status(&self) -> Value {
        self.run(&["replication", "status", BUCKET, "--json"]).done().json()["links"][0].clone()
    }

    async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..LOOKS_MAX {
            if holds(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("never: {what}; {}", self.status());
    }

    async fn until_note(&self, says: &str) {
        self.until(says, |sites| {
            sites.status()["note"].as_str().is_some_and(|note| note.contains(says))
        })
        .await;
    }

    async fn delete(&self, key: &str) {
        self.here.delete_object().bucket(BUCKET).key(key).send().await.expect("a marker");
    }

    async fn keys_there(&self) -> BTreeSet<String> {
        keys(&self.there, COPY).await
    }

    /// The contents of a key's versions there, oldest first.
    async fn history(&self, key: &str) -> Vec<String> {
        let listed = self
            .there
            .list_object_versions()
            .bucket(COPY)
            .prefix(key)
            .send()
            .await
            .expect("a list");
        let mut contents = Vec::new();
        for version in listed.versions().iter().rev() {
            let got = self
                .there
                .get_object()
                .bucket(COPY)
                .key(key)
                .set_version_id(version.version_id.clone());
            let body = got.send().await.expect("a version").body.collect().await.expect("a body");
            contents.push(String::from_utf8(body.to_vec()).expect("text"));
        }
        contents
    }
}

async fn set_versioning(client: &Client, bucket: &str, status: BucketVersioningStatus) {
    let versioning = VersioningConfiguration::builder().status(status).build();
    client
        .put_bucket_versioning()
        .bucket(bucket)
        .versioning_configuration(versioning)
        .send()
        .await
        .expect("versioning");
}

async fn keys(client: &Client, bucket: &str) -> BTreeSet<String> {
    let pages = client
        .list_objects_v2()
        .bucket(bucket)
        .into_paginator()
        .send()
        .try_collect()
        .await
        .expect("a list");
    pages.iter().flat_map(|page| page.contents()).filter_map(|object| object.key.clone()).collect()
}

fn tag(key: &str, value: &str) -> Tag {
    Tag::builder().key(key).value(value).build().expect("a tag")
}

async fn any_client_reads_the_newest_versions(sites: &Sites) {
    let Sites { here, there, line, .. } = sites;
    for body in ["first", "second"] {
        write(here, BUCKET, "before", body).await;
    }
    sites.replicate(&["--existing", "--tier", "STANDARD_IA"]).done();
    let page = here.put_object().bucket(BUCKET).key("page").body(b"<p>".to_vec().into());
    let page = page.content_type("text/html").cache_control("max-age=60").content_language("de");
    let page = page.metadata("colour", "grün").metadata("vaultaire-version", "of a former life");
    let id = page.tagging("a%20b=c%2Bd").send().await.expect("a page").version_id.expect("an id");
    put_parts(here, "parts", vec![vec![1; PART_BYTES], vec![2; 9]]).await;
    let odd = ["a//b", "a/b", "folder/", "dots..", "%2e%2e/x", "größe 日本+?#&=%\\'"];
    for key in odd.into_iter().chain(["gone"]) {
        write(here, BUCKET, key, key).await;
    }
    write(here, BUCKET, "empty", "").await;
    sites.wait().done();

    assert_eq!(sites.keys_there().await, keys(here, BUCKET).await);
    assert_eq!(sites.history("before").await, ["second"]);
    for key in odd.into_iter().chain(["parts", "empty"]) {
        assert!(read(there, COPY, key).await == read(here, BUCKET, key).await, "{key}");
    }
    let head = async |client: &Client, bucket, key| {
        client.head_object().bucket(bucket).key(key).send().await.expect("an object")
    };
    assert_eq!(head(there, COPY, "parts").await.e_tag, head(here, BUCKET, "parts").await.e_tag);
    let (own, copy) = (head(here, BUCKET, "page").await, head(there, COPY, "page").await);
    let shown = [copy.content_type(), copy.cache_control(), copy.content_language()];
    assert_eq!(shown, ["text/html", "max-age=60", "de"].map(Some));
    assert_eq!(copy.storage_class, Some(StorageClass::StandardIa));
    let (own, copy) = (own.metadata.expect("metadata"), copy.metadata.expect("metadata"));
    assert_eq!((&copy["colour"], &copy["vaultaire-version"]), (&own["colour"], &id));
    let tags = async || {
        there.get_object_tagging().bucket(COPY).key("page").send().await.expect("tags").tag_set
    };
    assert_eq!(tags().await, [tag("a b", "c+d")]);

    let tagging = Tagging::builder().tag_set(tag("new", "yes")).build().expect("tags");
    here.put_object_tagging()
        .bucket(BUCKET)
        .key("page")
        .tagging(tagging)
        .send()
        .await
        .expect("new tags");
    sites.delete("gone").await;
    write(here, BUCKET, "before", "third").await;
    let remove = here.delete_object().bucket(BUCKET).key("empty");
    remove
        .set_version_id(head(here, BUCKET, "empty").await.version_id)
        .send()
        .await
        .expect("a removal");
    sites.run(&["replication", "hand-over", BUCKET, "--to", "s3", "--hold", "0s"]).done();
    assert_eq!(tags().await, [tag("new", "yes")]);
    let keys = sites.keys_there().await;
    assert!(!keys.contains("gone") && !keys.contains("empty"), "{keys:?}");
    assert_eq!(sites.history("empty").await, [""]);
    assert_eq!(sites.history("gone").await, ["gone"]);
    assert_eq!(sites.history("before").await, ["second", "third"]);
    assert_eq!(line.count("versionId"), line.count("?tagging=&versionId"));
    let uploads = there.list_multipart_uploads().bucket(COPY).send().await.expect("a list");
    assert!(uploads.uploads().is_empty(), "{uploads:?}");

    let verify = ["replication", "verify", BUCKET, "--json"];
    assert_eq!(sites.run(&verify).done().json()["remotes"]["s3"]["equal"], 10);
    there.delete_object().bucket(COPY).key("page").send().await.expect("a marker");
    let differs = sites.run(&verify);
    assert_eq!(
        (differs.code, &differs.json()["remotes"]["s3"]["differences"][0]["key"]),
        (1, &"page".into())
    );
    let puts = line.count("PUT /");
    sites.replicate(&["--existing"]).done();
    sites.wait().done();
    sites.run(&verify).done();
    assert_eq!(line.count("PUT /"), puts + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_serves_as_a_plain_store() {
    let (sites, _store) = Sites::with_node_as_store().await;
    any_client_reads_the_newest_versions(&sites).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moto_serves_as_a_plain_store() {
    let Some((_process, store)) = stores::moto() else { return };
    any_client_reads_the_newest_versions(&Sites::start(&store).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_of_a_busy_key_never_pass_each_other() {
    let (sites, _store) = Sites::with_node_as_store().await;
    sites.replicate(&["--no-deletions"]).done();
    write(&sites.here, BUCKET, "busy", "000").await;
    sites.wait().done();
    for number in 1..=100 {
        write(&sites.here, BUCKET, "busy", format!("{number:03}")).await;
    }
    sites.wait().done();
    let history = sites.history("busy").await;
    assert!(history.is_sorted_by(|one, next| one < next), "{history:?}");
    assert_eq!(history.last().expect("a version"), "100");

    // A marker that stays here does not keep back what it hides.
    sites.run(&["remote", "pause", "s3"]).done();
    for body in ["first", "second"] {
        write(&sites.here, BUCKET, "kept", body).await;
    }
    sites.delete("kept").await;
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().done();
    assert_eq!(read(&sites.there, COPY, "kept").await, b"second");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_repeated_after_a_failure_lands_once() {
    let (sites, _store) = Sites::with_node_as_store().await;
    let Sites { here, there, line, .. } = &sites;
    sites.replicate(&[]).done();
    line.doom("PUT /copy/once ", Fate::AnswerIsLost);
    line.doom("PUT /copy/parts?partNumber=2", Fate::IsRefused(500, "InternalError"));
    line.doom("POST /copy/parts?uploadId", Fate::AnswerIsLost);
    line.doom("PUT /copy/plain ", Fate::IsRefused(501, "NotImplemented"));
    line.doom("DELETE /copy/plain ", Fate::AnswerIsLost);
    put_parts(here, "parts", vec![vec![b'1'; PART_BYTES], vec![b'2'; 9]]).await;
    write(here, BUCKET, "once", "once").await;
    write(here, BUCKET, "plain", "plain").await;
    sites
        .until("it is sent without a condition", |sites| sites.line.count("PUT /copy/plain ") == 2)
        .await;
    sites.delete("plain").await;
    sites.wait().done();
    for key in ["once", "parts", "plain"] {
        assert_eq!(sites.history(key).await.len(), 1, "{key}");
    }
    let listed = there.list_object_versions().bucket(COPY).send().await.expect("a list");
    assert_eq!((listed.delete_markers().len(), line.count("POST /copy/parts?uploads")), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_write_of_a_former_sender_does_not_land() {
    let (mut sites, _store) = Sites::with_node_as_store().await;
    sites.replicate(&[]).done();
    write(&sites.here, BUCKET, "key", "first").await;
    sites.wait().done();
    sites.line.doom("PUT /copy/key ", Fate::IsDelayed);
    write(&sites.here, BUCKET, "key", "second").await;
    sites.until("the write is on its way", |sites| sites.line.has_delayed()).await;
    sites.node = sites.node.restart();
    write(&sites.node.client(), BUCKET, "key", "third").await;
    sites.wait().done();
    let answer = sites.line.let_arrive().await;
    assert!(answer.starts_with("HTTP/1.1 412"), "{answer}");
    assert_eq!(read(&sites.there, COPY, "key").await, b"third");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_marker_hides_nothing_that_had_not_arrived_yet() {
    const OBJECTS: usize = 1450;
    let (sites, _store) = Sites::with_node_as_store().await;
    sites.run(&["remote", "pause", "s3"]).done();
    sites.replicate(&[]).done();
    let names: Vec<String> = (0..OBJECTS).map(|number| number.to_string()).collect();
    stream::iter(&names).for_each_concurrent(32, |key| write(&sites.here, BUCKET, key, "x")).await;
    for page in names.chunks(100) {
        let objects =
            page.iter().map(|key| ObjectIdentifier::builder().key(key).build().expect("a key"));
        let delete = Delete::builder().set_objects(Some(objects.collect())).build().expect("keys");
        sites.here.delete_objects().bucket(BUCKET).delete(delete).send().await.expect("markers");
    }
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().refused(1, &["are held"]);
    assert_eq!(sites.status()["held"], sites.keys_there().await.len());
    sites.run(&["replication", "release", BUCKET]).done();
    sites.wait().done();
    assert_eq!(sites.keys_there().await, BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_would_do_harm_there_is_suspended_with_the_reason() {
    let (sites, _store) = Sites::with_node_as_store().await;
    let Sites { here, there, .. } = &sites;
    write(here, BUCKET, "theirs", "written here").await;
    // Last-Modified has whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    write(there, COPY, "theirs", "written there").await;
    sites.replicate(&["--existing"]).done();
    sites.wait().refused(1, &["1 failed", "somebody else has written"]);
    assert_eq!(sites.history("theirs").await, ["written there"]);
    write(here, BUCKET, "theirs", "written here again").await;
    sites.run(&["replication", "retry", BUCKET]).done();
    sites.wait().done();

    for key in ["a/../b", "../dev/c", "./d", "e/.", ".."] {
        write(here, BUCKET, key, key).await;
    }
    sites.wait().refused(1, &["5 failed", "cannot be written in a URL"]);
    assert_eq!(sites.line.count("PUT /"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_must_be_versioned_and_is_filled_again_if_it_is_new() {
    let (sites, _store) = Sites::with_node_as_store().await;
    let Sites { here, there, .. } = &sites;
    sites.replicate(&[]).done();
    write(here, BUCKET, "old", "old").await;
    sites.wait().done();
    let id = there.head_object().bucket(COPY).key("old").send().await.expect("a copy").version_id;
    there
        .delete_object()
        .bucket(COPY)
        .key("old")
        .set_version_id(id)
        .send()
        .await
        .expect("a removal");
    there.delete_bucket().bucket(COPY).send().await.expect("an empty bucket");
    // Versioning is asked for once a second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    there.create_bucket().bucket(COPY).send().await.expect("a new bucket");
    write(here, BUCKET, "new", "new").await;
    sites.until_note("must have versioning enabled").await;
    sites
        .until("the mark is withdrawn", |sites| sites.status()["complete_until_ms"].is_null())
        .await;
    assert_eq!(sites.keys_there().await, BTreeSet::new());
    set_versioning(there, COPY, BucketVersioningStatus::Enabled).await;
    sites.wait().done();
    assert_eq!(sites.keys_there().await, keys(here, BUCKET).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_travel_and_only_get_stronger() {
    let (sites, _store) = Sites::with_node_as_store().await;
    let Sites { here, there, .. } = &sites;
    for client in [here, there] {
        client
            .create_bucket()
            .bucket("locked")
            .object_lock_enabled_for_bucket(true)
            .send()
            .await
            .expect("a bucket");
    }
    sites
        .run(&["bucket", "replicate", "locked", "--to", "s3", "--as", COPY])
        .refused(1, &["Object Lock"]);
    sites.run(&["bucket", "replicate", "locked", "--to", "s3"]).done();
    let date = |days: i64| DateTime::from_secs(4_000_000_000 + days * 86_400);
    let arrived = async || {
        sites.run(&["replication", "wait", "locked"]).done();
        let copy = there.head_object().bucket("locked").key("deed").send().await.expect("a copy");
        (
            copy.object_lock_retain_until_date,
            copy.object_lock_legal_hold_status == Some(ObjectLockLegalHoldStatus::On),
        )
    };
    let put =
        here.put_object().bucket("locked").key("deed").object_lock_mode(ObjectLockMode::Governance);
    put.object_lock_retain_until_date(date(1)).send().await.expect("a locked object");
    assert_eq!(arrived().await, (Some(date(1)), false));
    for (days, hold) in [(2, ObjectLockLegalHoldStatus::On), (0, ObjectLockLegalHoldStatus::Off)] {
        let retention = ObjectLockRetention::builder()
            .mode(ObjectLockRetentionMode::Governance)
            .retain_until_date(date(days));
        let retain =
            here.put_object_retention().bucket("locked").key("deed").retention(retention.build());
        retain.bypass_governance_retention(true).send().await.expect("another date");
        let hold = ObjectLockLegalHold::builder().status(hold).build();
        here.put_object_legal_hold()
            .bucket("locked")
            .key("deed")
            .legal_hold(hold)
            .send()
            .await
            .expect("a hold");
        assert_eq!(arrived().await, (Some(date(2)), true));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_and_locks_reach_noncurrent_replicas() {
    const LOCKED: &str = "locked";
    let (sites, _store) = Sites::with_node_as_store().await;
    let Sites { here, there, line, .. } = &sites;
    for client in [here, there] {
        let create = client.create_bucket().bucket(LOCKED).object_lock_enabled_for_bucket(true);
        create.send().await.expect("a bucket");
    }
    sites.run(&["bucket", "replicate", LOCKED, "--to", "s3"]).done();

    let wait = || sites.run(&["replication", "wait", LOCKED]);
    let put = async |key| {
        let put = here.put_object().bucket(LOCKED).key(key).send().await;
        put.expect("a version").version_id.expect("an ID")
    };
    let hold = async |version: &str, status| {
        let hold = ObjectLockLegalHold::builder().status(status).build();
        let request = here.put_object_legal_hold().bucket(LOCKED).key("deed").version_id(version);
        request.legal_hold(hold).send().await.expect("a hold");
    };
    let head = async |version: Option<String>| {
        let request = there.head_object().bucket(LOCKED).key("deed").set_version_id(version);
        request.send().await.expect("a replica")
    };

    let old = put("deed").await;
    wait().done();
    let replica = head(None).await.version_id;

    sites.run(&["remote", "pause", "s3"]).done();
    let skipped = put("deed").await;
    put("deed").await;
    put("deed of sale").await;
    sites.run(&["remote", "resume", "s3"]).done();
    wait().done();

    // A listing that fails does not show that there is no replica.
    line.doom("versions=", Fate::IsRefused(403, "AccessDenied"));
    line.doom("versions=", Fate::IsRefused(403, "AccessDenied"));
    hold(&old, ObjectLockLegalHoldStatus::On).await;
    wait().refused(1, &["1 failed", "s3:ListBucketVersions"]);
    line.spare_all();

    let until = DateTime::from_secs(4_000_000_000);
    let retention = ObjectLockRetention::builder().mode(ObjectLockRetentionMode::Governance);
    let retain = here.put_object_retention().bucket(LOCKED).key("deed").version_id(&old);
    retain.retention(retention.retain_until_date(until).build()).send().await.expect("a date");
    for version in [&old, &skipped] {
        let tagging = Tagging::builder().tag_set(tag("case", "7")).build().expect("tags");
        let request = here.put_object_tagging().bucket(LOCKED).key("deed").version_id(version);
        request.tagging(tagging).send().await.expect("new tags");
    }
    sites.run(&["replication", "retry", LOCKED]).done();
    wait().done();

    let locked = head(replica.clone()).await;
    assert_eq!(locked.object_lock_legal_hold_status, Some(ObjectLockLegalHoldStatus::On));
    assert_eq!(locked.object_lock_retain_until_date, Some(until));
    let tags = there.get_object_tagging().bucket(LOCKED).key("deed").set_version_id(replica);
    assert_eq!(tags.send().await.expect("tags").tag_set, [tag("case", "7")]);
    let current = head(None).await;
    assert_ne!(current.object_lock_legal_hold_status, Some(ObjectLockLegalHoldStatus::On));
    assert_eq!(current.object_lock_retain_until_date, None);

    hold(&skipped, ObjectLockLegalHoldStatus::On).await;
    wait().refused(1, &["1 failed", "no replica of this version to lock"]);
    hold(&skipped, ObjectLockLegalHoldStatus::Off).await;
    sites.run(&["replication", "retry", LOCKED]).done();
    wait().done();
}

#[tokio::test(flavor = "multi_thread")]
async fn noncurrent_versions_are_neither_priced_nor_said_to_be_compared() {
    let (sites, _store) = Sites::with_node_as_store().await;
    for key in ["kept", "kept", "kept", "deleted"] {
        write(&sites.here, BUCKET, key, "body").await;
    }
    sites.delete("deleted").await;

    let priced = |more: &[&str]| {
        let dry_run = sites.replicate(&[&["--existing", "--dry-run", "--json"], more].concat());
        dry_run.done().json()["cost"]["existing"]["versions"].clone()
    };
    assert_eq!(priced(&[]), 1);
    assert_eq!(priced(&["--no-deletions"]), 2);

    sites.replicate(&["--existing"]).done();
    sites.wait().done();
    let verified = sites.run(&["replication", "verify", BUCKET]).done().stdout;
    assert!(verified.contains("3 are noncurrent, and not compared"), "{verified}");
    assert!(!verified.contains("excluded"), "{verified}");

    let acknowledged = sites.run(&["replication", "acknowledge", BUCKET]).done().stdout;
    assert!(acknowledged.contains("nor keys that exist only there"), "{acknowledged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_version_of_another_bucket_stays_current() {
    let (sites, _store) = Sites::with_node_as_store().await;
    let here = &sites.here;
    here.create_bucket().bucket("other").send().await.expect("a new bucket");
    set_versioning(here, "other", BucketVersioningStatus::Enabled).await;
    sites.run(&["bucket", "replicate", "other", "--to", "s3", "--as", COPY]).done();

    write(here, BUCKET, "key", "older").await;
    write(here, "other", "key", "newer").await;
    sites.run(&["replication", "wait", "other"]).done();

    sites.replicate(&["--existing"]).done();
    sites.wait().done();
    assert_eq!(sites.history("key").await, ["newer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_operators_choose_where_a_bucket_goes() {
    let (sites, store) = Sites::with_node_as_store().await;
    let (here, plain) = (&sites.here, ["--s3-region", REGION]);
    let wrong = Endpoint { secret_key: "wrong".to_owned(), ..store.endpoint() };
    sites
        .set_remote("other", &wrong, &plain)
        .refused(1, &["SignatureDoesNotMatch", "nothing was stored"]);
    sites
        .set_remote("other", &store.endpoint(), &["--s3-region", "eu/1"])
        .refused(1, &["not the name of a region"]);
    sites.set_remote("s3", &store.endpoint(), &[]).refused(1, &["add --s3-region"]);
    for (destination, says) in
        [(store.bucket(), "must have versioning enabled"), ("missing", "NoSuchBucket")]
    {
        sites
            .run(&["bucket", "replicate", BUCKET, "--to", "s3", "--as", destination])
            .refused(1, &[says]);
    }

    sites.replicate(&[]).done();
    let shown = here.get_bucket_replication().bucket(BUCKET).send().await.expect("rules");
    let rules = shown.replication_configuration.expect("rules");
    let put = async |rules| {
        here.put_bucket_replication().bucket(BUCKET).replication_configuration(rules).send().await
    };
    put(rules.clone()).await.expect("the operator's rule may stay");
    let mut elsewhere = rules.clone();
    elsewhere.rules[0].destination.as_mut().expect("a destination").bucket =
        "arn:aws:s3:::theirs".to_owned();
    let error = put(elsewhere).await.expect_err("another destination");
    assert_eq!(error.code(), Some("AccessDenied"));
    let command = format!("`vaultaire bucket replicate {BUCKET} --to s3 --as theirs`");
    assert!(error.message().is_some_and(|message| message.contains(&command)), "{error:?}");
    sites.replicate(&["--stop"]).done();
    assert_eq!(
        put(rules).await.expect_err("a rule that is new again").code(),
        Some("AccessDenied")
    );

    // A bucket that is sent to itself does not grow.
    sites.set_remote("own", &sites.node.endpoint(), &plain).done();
    sites.run(&["bucket", "replicate", BUCKET, "--to", "own"]).done();
    write(here, BUCKET, "key", "body").await;
    sites.wait().refused(1, &["1 failed", "it is this cluster"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_named_key_encrypts_has_the_key_of_that_name_in_the_store() {
    let (sites, store) = Sites::with_node_as_store().await;
    for node in [&sites.node, &store] {
        on(node, &["encryption", "key", "create", "pay"]).done();
    }
    sites.replicate(&[]).done();
    let put = sites.here.put_object().bucket(BUCKET).key("salary").body(b"1".to_vec().into());
    let put = put.server_side_encryption("aws:kms".into()).ssekms_key_id("pay");
    put.send().await.expect("a version");
    sites.wait().done();
    let head = sites.there.head_object().bucket(COPY).key("salary").send().await.expect("a copy");
    assert_eq!(head.server_side_encryption, Some("aws:kms".into()));
    assert!(head.ssekms_key_id.is_some_and(|id| id.ends_with("pay")));
    assert_eq!(sites.history("salary").await, ["1"]);
}
