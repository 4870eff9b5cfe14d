//! Sites that a former release has joined exchange their pending changes, and go on replicating
//! buckets, objects and identities.

use vaultaire_tests::shown;

use super::identities::refusal;
use super::recording::{assert_same, rows};
use super::sites::{JOINED, Site};
use crate::disk::wait_until;
use crate::objects::{read, write};

const BUCKET: &str = "photos";
const EXCLUDED: &str = "scratch";

/// The keys of the recorded user, and how both sites answer them once they have all changes.
const KEYS: [(&str, Option<&str>); 3] =
    [("sent", None), ("waiting", None), ("revoked", Some("InvalidAccessKeyId"))];

#[tokio::test(flavor = "multi_thread")]
async fn pending_changes_arrive_and_new_ones_follow() {
    for sites in JOINED.recordings() {
        let keys = sites.json("main/keys.json");

        // One site first runs alone, which shows that the release had not sent these changes.
        let main = sites.start("main");
        assert_eq!(refusal(&main.client_of(&keys["revoked"]), BUCKET, "sent/small").await, None);
        assert!(!main.keys(BUCKET).await.contains(&"waiting/from-other".to_owned()));

        let other = sites.start("other");
        main.rejoin("other");
        other.rejoin("main");
        wait_until_sent(&main, BUCKET);
        wait_until_sent(&other, BUCKET);

        let mut found = shown::everything(&main.client).await;
        found.extend(shown::everything(&other.client).await);
        assert_same(&found, &sites.record);

        for site in [&main, &other] {
            assert_bucket_settings(site);
            for (name, expected) in KEYS {
                let found = refusal(&site.client_of(&keys[name]), BUCKET, "sent/small").await;
                assert_eq!(found.as_deref(), expected, "{name}");
            }

            let beyond = refusal(&site.client_of(&keys["sent"]), BUCKET, "before-the-join").await;
            assert_eq!(beyond.as_deref(), Some("AccessDenied"));
        }

        assert_replicates(&main, &other, "from-main").await;
        assert_replicates(&other, &main, "from-other").await;
        assert_mirrors_only_after_the_command(&main, &other).await;
    }
}

async fn assert_mirrors_only_after_the_command(main: &Site, other: &Site) {
    let key = "from-main";
    let written =
        main.client.head_object().bucket(BUCKET).key(key).send().await.expect("a version");
    let erase = main.client.delete_object().bucket(BUCKET).key(key);
    erase.set_version_id(written.version_id).send().await.expect("a deletion");
    wait_until_sent(main, BUCKET);

    let plan = main.run_cli(&["site", "mirror", "--dry-run"]);
    let of_bucket = rows(&plan["buckets"]).iter().find(|one| one["bucket"] == BUCKET);
    assert!(of_bucket.is_some_and(|one| one["deleted_versions"].as_u64() >= Some(1)), "{plan}");
    assert!(main.run_cli(&["site", "status"]).to_string().contains("vaultaire site mirror"));
    assert!(other.keys(BUCKET).await.contains(&key.to_owned()));

    main.run_cli(&["site", "mirror"]);
    wait_until("the earlier deletion", || {
        let deleted = other.run_cli(&["site", "deleted", BUCKET]);
        let mut versions = deleted["versions"].as_array().into_iter().flatten();
        versions.any(|version| version["key"] == key)
    });
    assert!(!other.keys(BUCKET).await.contains(&key.to_owned()));
}

fn assert_bucket_settings(site: &Site) {
    let status = site.run_cli(&["site", "status"]);
    let settings = |name: &str| {
        let found = rows(&status["buckets"]).iter().find(|bucket| bucket["name"] == name);
        found.unwrap_or_else(|| panic!("{name} is not in {status}"))
    };

    assert_eq!(settings(EXCLUDED)["is_excluded"], true);
    assert_eq!(settings(BUCKET)["replicates_expiration"], true);
}

/// A new user creates a bucket, and the owner of the recorded bucket writes to that.
async fn assert_replicates(sender: &Site, receiver: &Site, name: &str) {
    let key = sender.run_cli(&["access-key", "create", "--name", name]);
    let client = sender.client_of(&key);
    client.create_bucket().bucket(name).send().await.expect("a new bucket");
    write(&client, name, "new", name).await;
    write(&sender.client, BUCKET, name, name).await;

    wait_until_sent(sender, name);
    wait_until_sent(sender, BUCKET);
    assert_eq!(read(&receiver.client_of(&key), name, "new").await, name.as_bytes());
    assert_eq!(read(&receiver.client, BUCKET, name).await, name.as_bytes());

    sender.run_cli(&["replication", "verify", BUCKET]);
    sender.run_cli(&["verify"]);
}

fn wait_until_sent(site: &Site, bucket: &str) {
    wait_until("the exchange of settings", || {
        let status = site.run_cli(&["site", "status"]);
        let directions = rows(&status["directions"]);
        directions.len() == 2 && directions.iter().all(|lag| lag["pending_changes"] == 0)
    });
    site.run_cli(&["replication", "wait", bucket, "--timeout", "2m"]);
}
