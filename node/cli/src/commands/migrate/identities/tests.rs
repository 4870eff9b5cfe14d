//! Reads unpacked exports in the form that MinIO writes.

use serde_json::{Value, json};
use vaultaire_proto::policy::NO_PERMISSIONS;

use super::*;

const SECRET: &str = "never-printed";

fn service_account(parent: &str) -> Value {
    json!({
        "parent": parent, "secretKey": SECRET, "groups": null, "claims": {}, "sessionPolicy": null,
        "status": "on", "expiration": "1970-01-01T00:00:00Z",
    })
}

fn files() -> Value {
    json!({
        "policies.json": {},
        "users.json": {
            "ann@example.com": { "secretKey": SECRET, "status": "disabled" },
            "two\nlines": { "secretKey": SECRET, "status": "enabled" },
        },
        "groups.json": { "staff": { "status": "disabled", "members": ["ann@example.com"] } },
        "svcaccts.json": { "of-root": service_account("admin"), "of-ldap": service_account("uid=bob") },
        "user_mappings.json": {},
        "group_mappings.json": {},
        "stsuser_mappings.json": { "uid=bob": { "policy": "readwrite" } },
    })
}

fn default_args() -> IdentityArgs {
    IdentityArgs {
        iam_export: None,
        root_user: None,
        import_root_key: false,
        overwrite_identities: false,
        accept_outdated_identities: false,
    }
}

fn read(files: &Value, access_key: &str) -> Result<Import, String> {
    read_with(files, access_key, default_args())
}

fn read_with(files: &Value, access_key: &str, args: IdentityArgs) -> Result<Import, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files.as_object().unwrap() {
        std::fs::write(folder.path().join(name), content.to_string()).unwrap();
    }

    let args = IdentityArgs { iam_export: Some(folder.path().to_owned()), ..args };
    let url = "https://minio.example.com";
    let source = Source { url, owner: "owner", buckets: &[], access_key, secret_key: SECRET };
    Import::read(&args, &source).map(Option::unwrap).map_err(|error| error.to_string())
}

fn keys(import: &Import) -> Vec<(&str, &str)> {
    import.request.keys.iter().map(|key| (key.access_key.as_str(), key.user.as_str())).collect()
}

#[test]
fn a_user_keeps_its_status_and_gets_no_permission_by_default() {
    let import = read(&files(), "admin").unwrap();
    let ann = &import.request.users[1];

    assert!(ann.is_disabled);
    assert_eq!(ann.policy, NO_PERMISSIONS);
    assert_eq!(ann.groups, ["staff"]);
    assert_eq!(import.request.groups[0].policy, minio_policy::no_access());
}

#[test]
fn only_a_known_root_user_passes_its_service_accounts_to_the_owner() {
    let ann = ("ann@example.com", "ann@example.com");
    assert_eq!(keys(&read(&files(), "admin").unwrap()), [ann, ("of-root", "owner")]);
    assert_eq!(keys(&read(&files(), "ann@example.com").unwrap()), [ann]);
}

#[test]
fn no_key_of_the_export_is_taken_for_the_root_key() {
    let with_root_key = |access_key: &str| {
        let args = IdentityArgs { import_root_key: true, ..default_args() };
        read_with(&files(), access_key, args).unwrap()
    };

    assert!(keys(&with_root_key("admin")).contains(&("admin", "owner")));
    assert_eq!(with_root_key("of-root").report.blockers.len(), 1);
}

#[test]
fn what_is_not_imported_is_named_on_one_line() {
    let text = read(&files(), "admin").unwrap().report.text();
    for name in [r#""two\nlines" is not"#, r#""of-ldap" is not"#, r#""uid=bob" is not"#] {
        assert!(text.contains(name), "{text}");
    }
    assert!(!text.contains(SECRET));
}

#[test]
fn a_session_policy_without_statements_allows_nothing() {
    let mut files = files();
    let account = &mut files["svcaccts.json"]["of-root"];
    account["sessionPolicy"] = json!({ "Version": "2012-10-17", "Statement": [] });
    account["expiration"] = json!("1970-01-01T00:00:02Z");

    let import = read(&files, "admin").unwrap();
    let key = &import.request.keys[1];
    assert_eq!((key.policy.as_str(), key.expires_ms), (NO_PERMISSIONS, 2000));
}

#[test]
fn a_service_account_whose_session_policy_is_lost_is_not_imported() {
    let is_imported = |policy: Value, claims: Value| {
        let mut files = files();
        let account = &mut files["svcaccts.json"]["of-root"];
        account["sessionPolicy"] = policy;
        account["claims"] = claims;

        let import = read(&files, "admin").unwrap();
        import.request.keys.iter().any(|key| key.access_key == "of-root")
    };

    for policy in [Value::Null, json!({}), json!({ "Version": "", "Statement": null })] {
        assert!(is_imported(policy.clone(), json!({ "sa-policy": "inherited-policy" })));
        assert!(!is_imported(policy.clone(), json!({ "sa-policy": "embedded-policy" })));
        assert!(!is_imported(policy, json!({ "sessionPolicy": "eyJWZXJzaW9u" })));
    }
    assert!(!is_imported(json!({ "version": "2012-10-17", "statement": [] }), json!({})));
}

#[test]
fn a_malformed_export_is_named_without_its_content() {
    let mut damaged = files();
    damaged["users.json"]["ann@example.com"] = json!(SECRET);
    let mut incomplete = files();
    incomplete.as_object_mut().unwrap().remove("group_mappings.json");

    for (files, words) in [
        (damaged, "users.json is malformed"),
        (incomplete, "no group_mappings.json"),
        (json!({ "versioning.xml": "" }), "an export of buckets"),
    ] {
        let error = read(&files, "admin").err().unwrap();
        assert!(error.contains(words) && !error.contains(SECRET), "{error}");
    }
}

#[test]
fn each_server_has_an_owner_of_its_own() {
    assert_eq!(default_owner("https://MinIO.example.com/"), "migrated-minio.example.com-443");
    assert_eq!(default_owner("http://[::1]:9000"), "migrated----1--9000");
}
