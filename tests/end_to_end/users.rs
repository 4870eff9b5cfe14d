//! The same users, keys and policies in two clusters.

mod lifecycle;

use std::path::Path;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::{CorsConfiguration, CorsRule};
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::server::{Options, Server};

use crate::console::{CommandResult, on, texts};
use crate::objects::{read, write};

const PASSPHRASE: &str = "correct horse battery";
const SECRET: &str = "a/secret+of=ann";

const READ: &str = r#"{"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::dev/*"}}"#;
const NO_SECRETS: &str = r#"{"Statement": {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::dev/secret"}}"#;
const BOB_WRITES: &str = r#"{"Statement": {"Effect": "Allow", "Action": "s3:PutObject",
    "Principal": {"AWS": "arn:aws:iam::123456789012:user/bob"}, "Resource": "arn:aws:s3:::dev/*"}}"#;

/// Writes a file, and returns its path.
fn file(folder: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    std::fs::write(folder.join(name), content).expect("a file can be written");
    folder.join(name).display().to_string()
}

/// A text as an editor on Windows saves it.
fn from_windows(text: &str) -> String {
    format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"))
}

fn add_key(server: &Server, user: &str, access_key: &str, secret_file: &str) -> CommandResult {
    let key = ["--access-key", access_key, "--secret-key-file", secret_file];
    on(server, &[&["access-key", "create", "--name", user], &key[..]].concat())
}

fn client(server: &Server, access_key: &str) -> Client {
    connect(&Endpoint::without_tls(server.s3_url(), access_key, SECRET))
}

async fn refusal(client: &Client, key: &str) -> String {
    let error = client.get_object().bucket("dev").key(key).send().await.expect_err("a refusal");
    error.into_service_error().code().unwrap_or_default().to_owned()
}

fn users_with_keys(server: &Server) -> Vec<String> {
    let listed = on(server, &["access-key", "list", "--json"]).done().json();
    let mut users: Vec<_> = texts(&listed["keys"], "name").into_iter().map(str::to_owned).collect();
    users.sort();
    users
}

/// What an import has told with this outcome.
fn subjects(told: &serde_json::Value, outcome: &str) -> Vec<String> {
    let all = told["differences"].as_array().expect("a list").iter();
    let meant = all.filter(|one| one["outcome"] == outcome);
    meant.map(|one| one["subject"].as_str().expect("a text").to_owned()).collect()
}

#[tokio::test]
async fn a_chosen_key_works_and_is_never_given_to_another() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let file = |name, content: &str| file(folder.path(), name, content);
    let server = Server::start(Options::default());
    let secret = file("secret", &from_windows(SECRET));
    for _ in 0..2 {
        assert!(!add_key(&server, "dev", "ANN", &secret).done().stdout.contains(SECRET));
    }
    add_key(&server, "bob", "ANN", &secret).refused(1, &["ANN belongs to dev"]);
    add_key(&server, "dev", "ANN", &file("other", "another secret"))
        .refused(1, &["another secret"]);
    add_key(&server, "bob", "ring/1", &secret).refused(1, &["letters, digits"]);
    add_key(&server, "bob", "BOB", &file("short", "short")).refused(1, &["8 to 128"]);
    add_key(&server, "bob", "BOB", &file("lines", "BOB\na secret")).refused(1, &["one line"]);
    add_key(&server, "bob", "BOB", &file("empty", "\n")).refused(2, &["the file is empty"]);
    let default = file("default", "minioadmin");
    add_key(&server, "bob", "minioadmin", &default).refused(1, &["well-known"]);
    on(&server, &["user", "show", "bob"]).refused(1, &["no such user"]);
    write(&client(&server, "ANN"), "dev", "k", "v").await;
}

/// Ann reads all but one object, Bob may write, and another region has a key.
async fn give_permissions(home: &Server, folder: &Path) {
    let secret = file(folder, "secret", SECRET);
    for (user, access_key) in [("ann", "ANN"), ("bob", "BOB"), ("remote@us", "OF-US")] {
        add_key(home, user, access_key, &secret).done();
    }
    on(home, &["group", "policy", "readers", "--file", &file(folder, "read", READ)]).done();
    on(home, &["user", "groups", "ann", "readers"]).done();
    on(home, &["user", "policy", "ann", "--file", &file(folder, "deny", NO_SECRETS)]).done();
    on(home, &["user", "quota", "ann", "--objects", "7"]).done();
    on(home, &["bucket", "quota", "dev", "--objects", "900"]).done();
    let owner = home.client();
    owner.put_bucket_policy().bucket("dev").policy(BOB_WRITES).send().await.expect("a policy");
    let rule = CorsRule::builder().allowed_origins("https://example.com").allowed_methods("GET");
    let rules = CorsConfiguration::builder().cors_rules(rule.build().expect("a rule")).build();
    let put = owner.put_bucket_cors().bucket("dev").cors_configuration(rules.expect("rules"));
    put.send().await.expect("CORS rules");
}

#[tokio::test]
async fn users_have_the_same_permissions_after_an_import() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let folder = folder.path();
    let (home, away) = (Server::start(Options::default()), Server::start(Options::default()));
    give_permissions(&home, folder).await;
    let passphrase = file(folder, "passphrase", PASSPHRASE);
    let export = || on(&home, &["user", "export", "-", "--passphrase-file", &passphrase]).done();
    let exported = export().stdout;
    assert!(!exported.contains(SECRET) && !exported.contains("readers"), "{exported}");
    let path = file(folder, "users", from_windows(&exported));
    let edited = file(folder, "edited", from_windows(PASSPHRASE));
    let import = |more: &[&str]| {
        on(&away, &[&["user", "import", &path, "--passphrase-file", &edited], more].concat())
    };

    let secret = file(folder, "secret", SECRET);
    add_key(&away, "remote@eu", "OF-EU", &secret).done();
    add_key(&away, "dev", "BOB", &secret).done();
    import(&[]).refused(1, &["nothing was changed", "BOB belongs to dev here, not to bob"]);
    on(&away, &["access-key", "delete", "BOB"]).done();
    let planned = import(&["--dry-run", "--json"]).done().json();
    on(&away, &["user", "show", "ann"]).refused(1, &["no such user"]);
    let done = import(&["--json"]).done().json();
    assert_eq!(planned["differences"], done["differences"]);
    assert_eq!(subjects(&done, "only_here"), [format!("access key {}", away.ready("access_key"))]);
    assert_eq!(users_with_keys(&away), ["ann", "bob", "dev", "dev", "remote@eu"]);

    let (ann, bob) = (client(&away, "ANN"), client(&away, "BOB"));
    write(&bob, "dev", "k", "v").await;
    write(&bob, "dev", "secret", "v").await;
    assert_eq!(read(&ann, "dev", "k").await, b"v");
    assert_eq!(refusal(&ann, "secret").await, "AccessDenied");
    assert_eq!(refusal(&bob, "k").await, "AccessDenied");
    for (kind, name, objects) in [("user", "ann", 7), ("bucket", "dev", 900)] {
        let quota = on(&away, &[kind, "quota", name, "--json"]).done().json();
        assert_eq!(quota["objects_max"], objects);
    }
    let cors = away.client().get_bucket_cors().bucket("dev").send().await.expect("CORS rules");
    assert_eq!(cors.cors_rules()[0].allowed_origins(), ["https://example.com"]);

    // Only what has changed since is changed, and --prune revokes a revoked key here too.
    on(&home, &["access-key", "delete", "ANN"]).done();
    on(&home, &["user", "quota", "ann", "--objects", "8"]).done();
    file(folder, "users", export().stdout);
    let told = import(&["--prune"]).done().stdout;
    let says = |words: [&str; 2]| told.lines().any(|line| words.iter().all(|w| line.contains(w)));
    assert!(says(["deleted", "access key ANN"]), "{told}");
    assert!(says(["replaced", "8 objects; was 7 objects"]), "{told}");
    assert!(told.contains("\n2 change(s) were made"), "{told}");
    assert_eq!(refusal(&ann, "k").await, "InvalidAccessKeyId");
}

#[test]
fn a_wrong_file_or_passphrase_is_told_as_such() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let file = |name, content: &[u8]| file(folder.path(), name, content);
    let path = |name| folder.path().join(name).display().to_string();
    let server = Server::start(Options::default());
    let right = file("passphrase", PASSPHRASE.as_bytes());
    let run = |verb, path: &str, passphrase: &str| {
        on(&server, &["user", verb, path, "--passphrase-file", passphrase])
    };
    let (users, backup, keys) = (path("users"), path("backup"), path("keys"));
    run("export", &users, &file("short", b"short")).refused(1, &["12 characters"]);
    run("export", &users, &right).done();
    run("export", &users, &right).refused(1, &["exists"]);
    run("import", &users, &file("wrong", b"incorrect horse")).refused(1, &["another passphrase"]);
    run("import", &users, &path("none")).refused(2, &["no such file"]);

    on(&server, &["backup", "create", &backup, "--passphrase-file", &right]).done();
    on(&server, &["encryption", "export", &keys]).done();
    let text = std::fs::read_to_string(&users).expect("the export");
    let wide = from_windows(&text).encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let newer = text.replace("\"vaultaire_users\": 1", "\"vaultaire_users\": 3");
    for (wrong, says) in [
        (backup, "this is a backup"),
        (keys, "encryption import"),
        (right.clone(), "not a file from `vaultaire user export`"),
        (file("half", &text.as_bytes()[..text.len() / 2]), "it is truncated"),
        (file("wide", &wide), "UTF-16"),
        (file("newer", newer.as_bytes()), "newer release"),
    ] {
        run("import", &wrong, &right).refused(2, &[&wrong, says]);
    }
}
