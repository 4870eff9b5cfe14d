//! Share links, locks and encryption keys of former releases allow and refuse what they did.

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::ServerSideEncryption;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::StatusCode;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::Clock;

use super::sites::{FORMATS, Site};
use crate::objects::{read, write};

#[tokio::test(flavor = "multi_thread")]
async fn share_links_serve_until_they_expire() {
    let expected =
        [("object", "", "current"), ("version", "", "former"), ("folder", "?file=note", "current")];

    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");
        let links = sites.json("main/links.json");

        for (name, query, content) in expected {
            // No link lasts longer than ten years. After that, the refusal is the correct answer.
            let expires_ms = links[name]["expires_ms"].as_u64().expect("a time");
            let content = (SystemClock.now().0 < expires_ms).then(|| Bytes::from(content));
            assert_eq!(visit(&main, &links[name], query).await, content, "{name}");
        }
        assert_eq!(visit(&main, &links["withdrawn"], "").await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_versions_cannot_be_deleted() {
    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");

        for key in ["compliance", "governance", "held"] {
            let head = main.client.head_object().bucket("locked").key(key).send().await;
            let version = head.expect("HEAD").version_id;

            let delete = main.client.delete_object().bucket("locked").key(key);
            let refusal = delete.set_version_id(version).send().await.expect_err("it is locked");
            assert_eq!(refusal.code(), Some("AccessDenied"), "{key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_still_encrypt_new_objects_and_protect_old_ones() {
    let defaults =
        [("encrypted", ServerSideEncryption::AwsKms), ("raw", ServerSideEncryption::Aes256)];

    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");

        main.try_run_cli(&["encryption", "key", "delete", "payroll"]).refused(1, &["payroll"]);

        for (bucket, encryption) in &defaults {
            write(&main.client, bucket, "new", "new").await;
            assert_eq!(read(&main.client, bucket, "new").await, b"new");

            let head = main.client.head_object().bucket(*bucket).key("new").send().await;
            assert_eq!(head.expect("HEAD").server_side_encryption(), Some(encryption));
        }

        let put = main.client.put_object().bucket("raw").key("refused").ssekms_key_id("deleted");
        let put = put.server_side_encryption(ServerSideEncryption::AwsKms).send().await;
        assert_eq!(put.expect_err("the key is deleted").code(), Some("KMS.NotFoundException"));

        let get = main.client.get_object().bucket("raw").key("hot/packed/sse-c/object");
        let refusal = get.send().await.expect_err("the client's key is missing");
        assert_eq!(refusal.code(), Some("InvalidRequest"));
    }
}

/// What a visitor without credentials gets. `None`: there is no such link.
async fn visit(site: &Site, link: &Value, query: &str) -> Option<Bytes> {
    let path = link["path"].as_str().expect("a path");
    let url = format!("{}{path}{query}", site.s3_url());

    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
    let answer = client.get(url.parse().expect("a URL")).await.expect("an answer");
    if answer.status() == StatusCode::NOT_FOUND {
        return None;
    }

    assert_eq!(answer.status(), StatusCode::OK, "{url}");
    Some(answer.into_body().collect().await.expect("a body").to_bytes())
}
