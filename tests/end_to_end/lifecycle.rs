//! Lifecycle rules on a cluster: they are carried out by whichever node leads.

use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, ExpirationStatus, LifecycleExpiration, LifecycleRule,
    LifecycleRuleFilter, Transition,
};
use aws_smithy_types::DateTime;
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::objects::{assert_verified, put};
use crate::tiers::add_backend;

/// Lets everything with a prefix expire at once.
async fn expire(cluster: &Cluster, node: usize, prefix: &str) {
    let expiration = LifecycleExpiration::builder().date(DateTime::from_secs(0)).build();
    let rule = LifecycleRule::builder()
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().prefix(prefix).build())
        .expiration(expiration)
        .build()
        .expect("a complete rule");
    let rules = BucketLifecycleConfiguration::builder().rules(rule).build().expect("rules");
    let client = cluster.client(node);
    let set = client.put_bucket_lifecycle_configuration().bucket(BUCKET);
    set.lifecycle_configuration(rules).send().await.expect("the rules are taken");
}

fn wait_for_objects(cluster: &Cluster, node: usize, count: u64) {
    cluster.run_worker_until("lifecycle", "objects expire", |cluster| {
        cluster.run_cli(node, &["bucket", "info", BUCKET])["objects"] == count
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn what_rules_discard_goes_and_much_at_once_needs_a_confirmation() {
    let mut cluster = Cluster::start(3);
    for number in 0..6 {
        put(&cluster, 1, &format!("keep/{number}"), "x").await;
    }
    put(&cluster, 1, "first/a", "x").await;
    expire(&cluster, 1, "first/").await;
    // The first expiration is left to the worker's own timer.
    cluster.wait_until("an object expires", |cluster| {
        cluster.run_cli(1, &["bucket", "info", BUCKET])["objects"] == 6
    });

    cluster.kill(1);
    put(&cluster, 2, "second/a", "x").await;
    expire(&cluster, 2, "second/").await;
    wait_for_objects(&cluster, 3, 6);

    expire(&cluster, 3, "").await;
    let preview = ["lifecycle", "preview", BUCKET];
    cluster.run_worker_until("lifecycle", "the rules wait", |cluster| {
        cluster.run_cli(2, &preview)["state"] == "held"
    });
    assert_eq!(cluster.run_cli(3, &preview)["removed"]["versions"], 6);
    wait_for_objects(&cluster, 2, 6);
    cluster.run_cli(2, &["lifecycle", "confirm", BUCKET]);
    wait_for_objects(&cluster, 2, 0);
    cluster.start_node(1);
    assert_verified(&cluster, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_backend_of_a_tier_stays_while_a_rule_moves_objects_there() {
    let mut cluster = Cluster::start(1);
    let section = "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n";
    add_backend(&mut cluster, &[1], |_| section.to_owned());

    let transition = Transition::builder().days(30).storage_class("cold".into()).build();
    let rule = LifecycleRule::builder()
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().prefix("").build())
        .transitions(transition)
        .build()
        .expect("a complete rule");
    let rules = BucketLifecycleConfiguration::builder().rules(rule).build().expect("rules");
    let client = cluster.client(1);
    let set = client.put_bucket_lifecycle_configuration().bucket(BUCKET);
    set.lifecycle_configuration(rules).send().await.expect("the rules are taken");

    cluster.run_cli(1, &["backend", "drain", "cold"]);
    let refused = cluster.try_run_cli(1, &["backend", "remove", "cold"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(message.contains(&format!("a lifecycle rule of bucket {BUCKET}")), "{refused:?}");

    client.delete_bucket_lifecycle().bucket(BUCKET).send().await.expect("no rules");
    cluster.run_cli(1, &["backend", "remove", "cold"]);
}
