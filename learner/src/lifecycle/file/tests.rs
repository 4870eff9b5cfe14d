//! Tests of each provider's rules, as its command prints them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use serde_json::json;
use vaultaire_proto::prices::books;

use super::*;

/// What the rules do with a large object: the ages and names of its classes, and when it expires.
fn fate(file: &LifecycleFile, book: &Book, bucket: &str, key: &str) -> String {
    let rules = file.of_bucket(bucket);
    let moves = rules.transitions(book, key, 1 << 30).into_iter();
    let moves = moves.map(|step| format!("{} {}", step.days, book.tiers[step.tier].name));
    let end = rules.expires_days(key, 1 << 30).map(|days| format!("{days} gone"));
    moves.chain(end).collect::<Vec<_>>().join(", ")
}

#[test]
fn rules_of_amazon_are_read() {
    let text = r#"{ "TransitionDefaultMinimumObjectSize": "varies_by_storage_class", "Rules": [
        { "ID": "logs", "Status": "Enabled", "Filter": { "And": { "Prefix": "logs/", "ObjectSizeGreaterThan": 5 } },
          "Transitions": [{ "Days": 30, "StorageClass": "STANDARD_IA" }, { "Days": 60, "StorageClass": "ONEZONE_IA" }],
          "Expiration": { "Days": 400 } },
        { "ID": "off", "Status": "Disabled", "Prefix": "a/", "Transitions": [{ "Days": 1, "StorageClass": "GLACIER" }] },
        { "ID": "tagged", "Status": "Enabled", "Filter": { "Tag": { "Key": "a", "Value": "b" } },
          "Transitions": [{ "Days": 1, "StorageClass": "GLACIER" }] },
        { "ID": "uploads", "Status": "Enabled", "Filter": {}, "AbortIncompleteMultipartUpload": { "DaysAfterInitiation": 3 } }
    ] }"#;
    let book = books::builtin();
    let file = LifecycleFile::parse(text, &book).unwrap();
    assert_eq!(fate(&file, &book, "b", "logs/a"), "30 STANDARD_IA, 400 gone");
    assert_eq!(fate(&file, &book, "b", "a/a"), "");
    assert!(file.of_bucket("b").archives_small && file.is_of_one);
    assert_eq!((file.uploads_days("b"), file.versions_days("b")), (Some(3), None));
    let told = file.warnings().collect::<String>();
    assert!(told.contains("ONEZONE_IA") && told.contains("tagged is for objects with tags"));
    let old = &file.rules[1].written;
    assert_eq!((&old["Filter"], old.get("Prefix")), (&json!({ "Prefix": "a/" }), None));
    let rest = file.rules[0].without_transitions(Provider::Amazon, &[]).unwrap();
    assert_eq!((rest.get("Transitions"), &rest["Expiration"]["Days"]), (None, &json!(400)));
    let several = LifecycleFile::parse(&format!(r#"{{ "one": {text} }}"#), &book).unwrap();
    assert_eq!(fate(&several, &book, "one", "logs/a"), "30 STANDARD_IA, 400 gone");
    assert_eq!(fate(&several, &book, "two", "logs/a"), "");
}

#[test]
fn rules_of_azure_are_read() {
    let text = r#"{ "name": "DefaultManagementPolicy", "policy": { "rules": [{ "enabled": true, "name": "a", "type": "Lifecycle",
        "definition": { "filters": { "blobIndexMatch": null, "blobTypes": ["blockBlob"], "prefixMatch": ["one/logs/", "two"] },
        "actions": { "snapshot": null, "baseBlob": { "enableAutoTierToHotFromCool": null, "tierToArchive": null,
            "tierToCool": { "daysAfterModificationGreaterThan": 30.0, "daysAfterCreationGreaterThan": null },
            "tierToCold": { "daysAfterLastAccessTimeGreaterThan": 9.0 },
            "delete": { "daysAfterCreationGreaterThan": 365.0 } } } } }] } }"#;
    let book = books::named("azure-eastus").unwrap();
    let file = LifecycleFile::parse(text, &book).unwrap();
    let fates = [("one", "logs/a"), ("one", "a"), ("two", "a")];
    let fates = fates.map(|(bucket, key)| fate(&file, &book, bucket, key));
    assert_eq!(fates, ["30 Cool, 365 gone", "", "30 Cool, 365 gone"]);
    assert!(file.warnings().collect::<String>().contains("depends on the last access"));
    let rest =
        &file.rules[0].without_transitions(Provider::Azure, &[]).unwrap()["definition"]["actions"];
    assert_eq!(
        *rest,
        json!({ "baseBlob": { "delete": { "daysAfterCreationGreaterThan": 365.0 } } })
    );
}

#[test]
fn rules_of_google_are_read() {
    let text = r#"{ "lifecycle_config": { "rule": [
        { "action": { "type": "SetStorageClass", "storageClass": "NEARLINE" }, "condition": { "age": 30, "matchesPrefix": ["a/"] } },
        { "action": { "type": "Delete" }, "condition": { "daysSinceNoncurrentTime": 7 } },
        { "action": { "type": "Delete" }, "condition": { "age": 1, "matchesSuffix": [".tmp"] } },
        { "action": { "type": "Delete" }, "condition": { "age": 90 } }] } }"#;
    let book = books::named("gcs-us-central1").unwrap();
    let file = LifecycleFile::parse(text, &book).unwrap();
    assert_eq!(
        ["a/x", "x"].map(|key| fate(&file, &book, "b", key)),
        ["30 NEARLINE, 90 gone", "90 gone"]
    );
    assert_eq!(file.versions_days("b"), Some(7));
    assert!(file.warnings().collect::<String>().contains("matchesSuffix"));
}

#[test]
fn what_are_no_rules_is_refused_with_the_command_that_prints_them() {
    let book = books::builtin();
    for bad in ["[]", "rules", r#"{"Rules": [{"Transitions": 5}]}"#, r#"{"rule": []}"#] {
        let told = LifecycleFile::parse(bad, &book).unwrap_err().to_string();
        assert!(told.contains("get-bucket-lifecycle-configuration"), "{told}");
    }
    assert!(LifecycleFile::parse("\n", &book).unwrap().rules.is_empty());
}

#[test]
fn a_google_rule_that_keeps_some_versions_longer_prevents_an_expiration_of_all() {
    let book = books::named("gcs-us-central1").unwrap();
    let takes_expiration = |condition: Value| {
        let text = json!({ "rule": [{ "action": { "type": "Delete" }, "condition": condition }] });
        LifecycleFile::parse(&text.to_string(), &book).unwrap().takes_expiration("b", 30)
    };

    for longer in [
        json!({ "daysSinceNoncurrentTime": 2555, "matchesSuffix": [".pdf"] }),
        json!({ "daysSinceNoncurrentTime": 2555, "matchesStorageClass": ["ARCHIVE"] }),
        json!({ "numNewerVersions": 9, "matchesSuffix": [".pdf"] }),
        json!({ "daysSinceCustomTime": 1 }),
        json!({ "age": 2555, "daysSinceNoncurrentTime": 30, "matchesPrefix": ["legal/"] }),
    ] {
        assert!(!takes_expiration(longer.clone()), "{longer}");
    }

    assert!(takes_expiration(json!({ "age": 1, "matchesSuffix": [".tmp"] })));
    assert!(takes_expiration(json!({ "age": 900, "isLive": true, "matchesSuffix": [".pdf"] })));
}

fn azure_file(filters: &Value, actions: &Value) -> LifecycleFile {
    let rule = json!({ "name": "a", "definition": { "filters": filters, "actions": actions } });
    let book = books::named("azure-eastus").unwrap();

    LifecycleFile::parse(&json!({ "rules": [rule] }).to_string(), &book).unwrap()
}

#[test]
fn an_azure_prefix_without_a_slash_matches_all_containers_that_begin_with_it() {
    let actions = json!({ "version": { "delete": { "daysAfterCreationGreaterThan": 2555 } } });
    let [open, exact] =
        ["legal", "legal/"].map(|prefix| azure_file(&json!({ "prefixMatch": [prefix] }), &actions));

    assert_eq!(open.longer_retentions("legal-2024", 30).count(), 1);
    assert_eq!(exact.longer_retentions("legal-2024", 30).count(), 0);

    assert!(!open.takes_expiration("legal-2024", 30));
    assert!(!exact.takes_expiration("legal", 30));
    assert!(exact.takes_expiration("other", 30));

    assert!(!open.rules[0].is_only_for(Provider::Azure, |name| name == "legal"));
    assert!(exact.rules[0].is_only_for(Provider::Azure, |name| name == "legal"));
    assert!(!exact.rules[0].is_only_for(Provider::Azure, |name| name == "other"));
}

#[test]
fn an_azure_rule_for_append_blobs_expires_no_block_blob() {
    let actions = json!({ "baseBlob": { "delete": { "daysAfterModificationGreaterThan": 30 } } });
    let expires_days = |blob_type: &str| {
        let file = azure_file(&json!({ "blobTypes": [blob_type] }), &actions);
        file.of_bucket("b").expires_days("k", 1)
    };

    assert_eq!(expires_days("appendBlob"), None);
    assert_eq!(expires_days("blockBlob"), Some(30));
}

#[test]
fn an_expiration_on_a_date_gets_a_warning() {
    let rule = json!({ "ID": "end", "Status": "Enabled", "Filter": {}, "Expiration": { "Date": "2030-01-01T00:00:00Z" } });
    let file = LifecycleFile::parse(&json!({ "Rules": [rule] }).to_string(), &books::builtin());

    assert!(file.unwrap().warnings().collect::<String>().contains("end deletes objects on a date"));
}
