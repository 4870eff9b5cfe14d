//! The commands of the command line, with and without a running node.

use std::path::Path;

use aws_sdk_s3::primitives::{DateTime, DateTimeFormat};
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::server::{Options, Server};

use crate::console::{on, run, texts, vaultaire};
use crate::objects::write;

#[test]
fn buckets_are_created_listed_shown_and_deleted() {
    let server = Server::start(Options::default());
    let created = on(&server, &["bucket", "create", "photos", "--json"]).done().json();
    assert_eq!((&created["name"], &created["owner"]), (&"photos".into(), &"dev".into()));
    on(&server, &["bucket", "create", "photos"]).refused(1, &["photos"]);
    let list = on(&server, &["bucket", "list", "--json"]).done().json();
    assert_eq!(texts(&list["buckets"], "name"), [server.bucket(), "photos"]);
    let info = on(&server, &["bucket", "info", "photos"]).done();
    assert!(info.stdout.contains("versioning  off"), "{}", info.stdout);
    let versioned =
        on(&server, &["bucket", "create", "history", "--versioned", "--json"]).done().json();
    assert_eq!(versioned["versioning"], "enabled");
    on(&server, &["bucket", "delete", "photos", "--json"]).done();
    on(&server, &["bucket", "info", "photos"]).refused(1, &["photos", "no such bucket"]);
    on(&server, &["bucket", "create", "No_Good"]).refused(1, &["invalid bucket name"]);
    on(&server, &["bucket", "create", "theirs", "--owner", "nobody"]).refused(1, &["no such user"]);
}

#[test]
fn every_error_ends_with_its_code() {
    let server = Server::start(Options::default());
    let errors: [(&[&str], &str); 6] = [
        (&["bucket", "info", "missing"], "not_found"),
        (&["user", "disable", "nobody"], "not_found"),
        (&["bucket", "create", server.bucket()], "already_exists"),
        (&["bucket", "create", "No_Good"], "invalid_argument"),
        (&["bucket", "create", "photos", "--no-such-flag"], "invalid_argument"),
        (&["site", "remove", "us"], "failed_precondition"),
    ];

    for (line, code) in errors {
        let text = on(&server, line).stderr;
        let is_parsed = !line.contains(&"--no-such-flag");
        assert_eq!(text.ends_with(&format!(" [{code}]\n")), is_parsed, "{line:?}: {text}");

        let ended = on(&server, &[line, &["--json"]].concat());
        let last_line = ended.stderr.lines().last().unwrap();
        let error = &serde_json::from_str::<serde_json::Value>(last_line).unwrap()["error"];
        assert_eq!(error["code"], code, "{line:?}");
        assert!(text.starts_with(&format!("error: {}", error["message"].as_str().unwrap())));
        assert_eq!(ended.stdout, "");
    }
}

#[test]
fn every_change_leaves_a_line_in_the_log() {
    let server = Server::start(Options::default());
    on(&server, &["bucket", "create", "photos"]).done();
    on(&server, &["bucket", "delete", "photos"]).done();
    on(&server, &["key", "delete", "VTNONE"]).refused(1, &["no such access key"]);
    let log = server.log_tail();
    for words in [
        ["CreateBucket", "buckets/photos"],
        ["DeleteBucket", "buckets/photos"],
        ["DeleteKey", "keys/VTNONE"],
    ] {
        let said = |line: &str| words.iter().all(|word| line.contains(word)) && line.contains("id");
        assert!(log.lines().any(said), "{words:?} in {log}");
    }
}

#[tokio::test]
async fn a_bucket_with_objects_is_not_deleted() {
    let server = Server::start(Options::default());
    write(&server.client(), server.bucket(), "k", b"").await;
    on(&server, &["bucket", "delete", server.bucket()]).refused(1, &["not empty"]);
    let info = on(&server, &["bucket", "info", server.bucket(), "--json"]).done().json();
    assert_eq!((&info["objects"], &info["state"]), (&1.into(), &"open".into()));
    server.client().head_object().bucket(server.bucket()).key("k").send().await.expect("HEAD");
}

#[tokio::test]
async fn keys_work_from_their_first_second_until_they_are_deleted() {
    let server = Server::start(Options::default());
    let key = on(&server, &["key", "create", "--name", "alice", "--json"]).done().json();
    for field in ["name", "user_id", "access_key", "secret_key"] {
        assert!(key[field].as_str().is_some_and(|text| !text.is_empty()), "{field}: {key}");
    }
    let again = on(&server, &["key", "create", "--name", "alice", "--json"]).done().json();
    assert_eq!(again["user_id"], key["user_id"], "one user, two keys");
    assert_ne!(again["access_key"], key["access_key"]);
    let access_key = key["access_key"].as_str().expect("a text").to_owned();
    let secret_key = key["secret_key"].as_str().expect("a text").to_owned();
    let endpoint = Endpoint { access_key: access_key.clone(), secret_key, ..server.endpoint() };
    let alice = connect(&endpoint);
    alice.create_bucket().bucket("alices").send().await.expect("alice creates a bucket");
    let list = on(&server, &["key", "list", "--name", "alice", "--json"]).done();
    assert!(list.stdout.contains(&access_key) && !list.stdout.contains("secret"), "{list:?}");
    assert_eq!(list.json()["keys"].as_array().map(Vec::len), Some(2));
    on(&server, &["key", "delete", &access_key]).done();
    let refused = alice.list_buckets().send().await.expect_err("the key is gone");
    let code = refused.raw_response().map(|response| response.status().as_u16());
    assert_eq!(code, Some(403), "{refused:?}");
    on(&server, &["key", "delete", &access_key]).refused(1, &["no such access key"]);
    on(&server, &["key", "create", "--name", "a b"]).refused(1, &["user name"]);
}

#[test]
fn backends_are_listed_and_probed() {
    let server = Server::start(Options::default());
    let list = on(&server, &["backend", "list", "--json"]).done().json();
    let names = texts(&list["backends"], "name");
    assert_eq!(names, ["hot", "warm", "cold"], "one node needs no `@1`");
    assert_eq!(list["backends"][1]["full_name"], "warm@1", "{list}");
    on(&server, &["backend", "check", "warm@1"]).done();
    let check = on(&server, &["backend", "check", "warm", "--json"]).done().json();
    assert_eq!(check["ok"], true, "{check}");
    assert!(check["probes"].as_array().is_some_and(|probes| probes.len() >= 6), "{check}");
    on(&server, &["backend", "check", "tape"]).refused(1, &["tape", "vaultaire backend list"]);
}

#[tokio::test]
async fn status_tells_of_groups_journal_and_counts() {
    let server = Server::start(Options::default());
    write(&server.client(), server.bucket(), "k", [1; 100]).await;
    let status = on(&server, &["status", "--json"]).done().json();
    let groups = status["groups"].as_array().expect("a list");
    assert_eq!(groups.len(), 5, "control and four shards");
    assert!(groups.iter().all(|group| group["role"] == "leader"), "{status}");
    let counts = &status["counts"];
    assert_eq!((&counts["objects"], &counts["size_bytes"]), (&1.into(), &100.into()));
    assert!(status["journal"]["syncs"].as_u64().is_some_and(|syncs| syncs > 0), "{status}");
    let text = on(&server, &["status"]).done().stdout;
    assert!(text.contains("GROUP") && text.contains("hot"), "{text}");
}

#[test]
fn without_a_node_every_command_says_how_to_start_one() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let absent = folder.path().join("absent");
    for line in [
        ["status", "--json", ""],
        ["bucket", "list", ""],
        ["key", "list", ""],
        ["backend", "list", ""],
        ["verify", "--json", ""],
        ["bucket", "delete", "photos"],
    ] {
        let words: Vec<&str> = line.into_iter().filter(|word| !word.is_empty()).collect();
        let mut command = vaultaire(&words);
        command.arg("--data-dir").arg(&absent);
        run(command).refused(3, &["no node is running", "vaultaire dev --data-dir"]);
    }
    assert!(!absent.exists(), "a question creates nothing");
}

#[test]
fn a_killed_node_counts_as_none() {
    let mut server = Server::start(Options::default());
    server.kill();
    on(&server, &["status"]).refused(3, &["no node is running"]);
}

#[test]
fn a_node_is_found_by_address_and_token_too() {
    let server = Server::start(Options::default());
    let token_file = server.data_dir().join("admin.token");
    let by_address = |token_file: &Path| {
        let mut command = vaultaire(&["status", "--json", "--admin", server.ready("admin_url")]);
        command.arg("--token-file").arg(token_file);
        run(command)
    };
    by_address(&token_file).done();
    let wrong = server.data_dir().with_extension("token");
    std::fs::write(&wrong, "not-the-token\n").expect("a file can be written");
    by_address(&wrong).refused(1, &["admin.token"]);
    run(vaultaire(&["status", "--admin", server.ready("admin_url")])).refused(2, &["--token-file"]);
}

#[test]
fn the_audit_log_is_listed_since_a_time() {
    let server = Server::start(Options::default());
    let records = |flags: &[&str]| {
        let listed = on(&server, &[&["audit", "--json"], flags].concat()).done().json();
        listed["records"].as_array().expect("a list").clone()
    };
    for name in ["first", "second", "third"] {
        on(&server, &["bucket", "create", name]).done();
    }

    let all = records(&["CreateBucket"]);
    let second_ms = all[1]["at_ms"].as_u64().expect("a time");
    let second = DateTime::from_millis(second_ms.cast_signed());
    let since = second.fmt(DateTimeFormat::DateTime).expect("a time");
    assert_eq!(records(&["CreateBucket", "--since", &since]), all[..2]);
    assert_eq!(records(&["CreateBucket", "--since", "1h"]), all);
    assert!(records(&["--since", "2999-01-01"]).is_empty());

    let limited = on(&server, &["audit", "--since", "1h", "--limit", "1"]).done();
    assert!(limited.stderr.contains("--limit was reached"), "{limited:?}");
    on(&server, &["audit", "--since", "yesterday"]).refused(2, &["such as 24h"]);
}

#[test]
fn completions_are_printed_for_a_shell() {
    let script = run(vaultaire(&["completions", "bash"])).done().stdout;
    assert!(script.contains("_vaultaire") && script.contains("backend"), "{script}");
    run(vaultaire(&["completions", "tcsh"])).refused(2, &["tcsh"]);
}

#[test]
fn a_command_answers_alike_under_both_of_its_names() {
    let server = Server::start(Options::default());
    let everything = format!("s3://{}/", server.bucket());
    for (name, other_name, rest) in [
        ("access-key list", "key list", String::new()),
        ("tier move", "transition", format!("{everything} --prefix --to cold")),
        ("tier bucket", "bucket tiering", format!("{} --off", server.bucket())),
        ("tier plan", "learner run", String::new()),
        ("archive rules", "bucket archive", format!("{} --allow", server.bucket())),
        ("archive restore", "restore", format!("{everything} --prefix")),
    ] {
        let answer = |name: &str| {
            let line = format!("{name} {rest} --json");
            let ended = on(&server, &line.split_whitespace().collect::<Vec<_>>());
            assert!(ended.code <= 1, "{line} did not reach the node: {}", ended.stderr);
            (ended.code, ended.stdout, ended.stderr)
        };
        assert_eq!(answer(name), answer(other_name));
    }
    for (name, number) in [("encryption", 2), ("keys", 3)] {
        let rotated = on(&server, &[name, "rotate"]).done().stdout;
        assert!(rotated.starts_with(&format!("created key {number};")), "{rotated}");
    }
    let workers = on(&server, &["workers", "--json"]).done().json();
    assert!(texts(&workers["workers"], "name").contains(&"repair"), "{workers}");
}
