//! Access keys and users of former releases are allowed and refused what they were.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::{assert_same, rows, text};
use super::sites::{IDENTITIES, Site};

const BUCKET: &str = "documents";
const PREFIXES: [&str; 3] = ["public", "team", "private"];

/// What each working key may do. A key with a policy has only what its user has too.
const ALLOWED: [(&str, &[&str]); 6] = [
    ("plain", &["get public", "put public", "get team", "put team"]),
    ("service", &["get public"]),
    ("service-of-owner", &["get public", "get private"]),
    ("expiring", &["get public"]),
    ("member", &["get team"]),
    ("former-member", &[]),
];
const REFUSED: [&str; 5] = ["expired", "inactive", "deleted", "disabled-user", "deleted-user"];

#[tokio::test(flavor = "multi_thread")]
async fn keys_keep_their_policies_expiry_and_status() {
    for sites in IDENTITIES.recordings() {
        let main = sites.start("main");
        let keys = sites.json("main/keys.json");
        assert_same(&shown::everything(&main.client).await, &sites.record);

        for (name, expected) in ALLOWED {
            assert_eq!(allowed(&main.client_of(&keys[name])).await, expected, "{name}");
        }
        for name in REFUSED {
            let refusal = refusal(&main.client_of(&keys[name]), BUCKET, "public/note").await;
            assert_eq!(refusal.as_deref(), Some("InvalidAccessKeyId"), "{name}");
        }

        let expires_ms = &keys["expiring"]["expires_ms"];
        assert!(expires_ms.is_u64(), "{expires_ms}");
        assert_eq!(listed(&main, &keys["expiring"])["expires_ms"], *expires_ms);
        assert_eq!(listed(&main, &keys["service"])["description"], "reports");

        // A user who has left its last group stays restricted.
        let former_member = main.client_of(&keys["former-member"]);
        let created = former_member.create_bucket().bucket("own").send().await;
        assert_eq!(created.expect_err("the user is restricted").code(), Some("AccessDenied"));

        main.run_cli(&["access-key", "activate", text(&keys["inactive"], "access_key")]);
        assert_eq!(allowed(&main.client_of(&keys["inactive"])).await, ["get public"]);

        main.run_cli(&["user", "enable", "disabled-user"]);
        assert_eq!(allowed(&main.client_of(&keys["disabled-user"])).await, ["get team"]);
    }
}

/// The error code of a GET, or `None` if it succeeds.
pub async fn refusal(client: &Client, bucket: &str, key: &str) -> Option<String> {
    let error = client.get_object().bucket(bucket).key(key).send().await.err()?;
    Some(error.code().unwrap_or_else(|| panic!("{bucket}/{key}: {error:?}")).to_owned())
}

/// Tries to read and write below each prefix, and returns what succeeds.
async fn allowed(client: &Client) -> Vec<String> {
    let mut allowed = Vec::new();
    for prefix in PREFIXES {
        match refusal(client, BUCKET, &format!("{prefix}/note")).await {
            None => allowed.push(format!("get {prefix}")),
            Some(code) => assert_eq!(code, "AccessDenied", "{prefix}"),
        }

        match client.put_object().bucket(BUCKET).key(format!("{prefix}/new")).send().await {
            Ok(_) => allowed.push(format!("put {prefix}")),
            Err(error) => assert_eq!(error.code(), Some("AccessDenied"), "{prefix}"),
        }
    }
    allowed
}

fn listed(site: &Site, key: &Value) -> Value {
    let list = site.run_cli(&["access-key", "list"]);
    let found = rows(&list["keys"]).iter().find(|row| row["access_key"] == key["access_key"]);
    found.expect("the key is listed").clone()
}
