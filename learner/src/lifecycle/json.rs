//! Lifecycle rules as JSON for each provider's own command line: `aws s3api
//! put-bucket-lifecycle-configuration`, `az storage account management-policy create` and `gcloud
//! storage buckets update --lifecycle-file`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vaultaire_proto::prices::Book;

use crate::error::Error;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::change::{Change, NamedTransition, NewRule, UPLOAD_DAYS, UPLOADS, VERSIONS};
use crate::lifecycle::file::LifecycleFile;
use crate::provider::{AZURE_PREFIXES_MAX, AZURE_RESTORED_DAYS, GOOGLE_PREFIXES_MAX, Provider};

/// The configuration of the bucket, or one for each by its name. Azure has one for all of them.
/// None: there is no rule and none to drop, so that a file could only remove unknown ones.
pub fn configuration(provider: Provider, change: &Change) -> Option<String> {
    let of_bucket = |bucket: &str| match provider {
        Provider::Amazon => json!({ "Rules": rules(provider, change, bucket) }),
        Provider::Azure => json!({ "rules": rules(provider, change, bucket) }),
        Provider::Google => json!({ "lifecycle": { "rule": rules(provider, change, bucket) } }),
    };
    let has_rules = |bucket: &String| !rules(provider, change, bucket).is_empty();
    let value = match &change.buckets[..] {
        all if !all.iter().any(has_rules) && change.dropped.is_empty() => return None,
        [first, others @ ..] if others.is_empty() || provider == Provider::Azure => {
            of_bucket(first)
        }
        all => all.iter().map(|bucket| (bucket.as_str(), of_bucket(bucket))).collect(),
    };
    Some(format!("{value:#}\n"))
}

/// The rules of a bucket after a change. They are read back from the written configuration, so that an estimate cannot
/// price other rules than the owner applies.
pub fn rules_after(
    provider: Provider,
    change: &Change,
    bucket: &str,
    book: &Book,
) -> Result<Lifecycle, Error> {
    let written = rules(provider, &change.of_bucket(bucket), bucket);
    Ok(LifecycleFile::of_rules(provider, &written, book)?.of_bucket(bucket))
}

/// Whether a bucket's configuration is within the provider's limits.
pub fn fits(provider: Provider, change: &Change, bucket: &str) -> bool {
    let rules = rules(provider, change, bucket);
    let prefixes = rules.iter().filter_map(|rule| rule["condition"]["matchesPrefix"].as_array());
    rules.len() <= provider.rules_max()
        && prefixes.map(Vec::len).sum::<usize>() <= GOOGLE_PREFIXES_MAX
}

/// The new transition rules, then the current rules that are kept, then the cleanup rules.
fn rules(provider: Provider, change: &Change, bucket: &str) -> Vec<Value> {
    let (mut rules, cleaning) = match provider {
        Provider::Amazon => amazon(change, bucket),
        Provider::Azure => azure(change, bucket),
        Provider::Google => google(change, bucket),
    };
    rules.extend(change.kept(provider, bucket).chain(cleaning));
    rules
}

fn amazon(change: &Change, bucket: &str) -> (Vec<Value>, Vec<Value>) {
    let mut namer = change.namer(Provider::Amazon, bucket);
    let mut rule = |name: &str, filter: Value, action: &str, what: Value| json!({ "ID": namer(name), "Status": "Enabled", "Filter": filter, action: what });
    let moving = change.rules_of(bucket).map(|new| {
        let filter = match new.larger_than {
            Some(bytes) if new.prefix.is_empty() => json!({ "ObjectSizeGreaterThan": bytes }),
            Some(bytes) => {
                json!({ "And": { "Prefix": new.prefix, "ObjectSizeGreaterThan": bytes } })
            }
            None => json!({ "Prefix": new.prefix }),
        };
        let transitions = new.transitions.iter().map(|transition| {
            json!({ "Days": transition.days, "StorageClass": transition.storage_class })
        });
        let mut written = rule(&new.name(), filter, "Transitions", transitions.collect());

        if change.moves_noncurrent {
            let transitions = new.transitions.iter().map(|transition| {
                json!({ "NoncurrentDays": transition.days, "StorageClass": transition.storage_class })
            });
            written["NoncurrentVersionTransitions"] = transitions.collect();
        }
        written
    });
    let moving = moving.collect();
    let (all, mut cleaning) = (|| json!({ "Prefix": "" }), Vec::new());
    if let Some(days) = change.new_versions_days(bucket) {
        let when = json!({ "NoncurrentDays": days });
        cleaning.push(rule(VERSIONS, all(), "NoncurrentVersionExpiration", when));
    }
    if change.needs_uploads_rule(bucket) {
        let when = json!({ "DaysAfterInitiation": UPLOAD_DAYS });
        cleaning.push(rule(UPLOADS, all(), "AbortIncompleteMultipartUpload", when));
    }
    (moving, cleaning)
}

fn azure(change: &Change, bucket: &str) -> (Vec<Value>, Vec<Value>) {
    let mut namer = change.namer(Provider::Azure, bucket);
    // Azure takes only letters and digits in a name.
    let mut rule = |name: &str, paths: &[String], actions: Value| {
        let filters = json!({ "blobTypes": ["blockBlob"], "prefixMatch": paths });
        let definition = json!({ "filters": filters, "actions": actions });
        json!({ "name": namer(name), "enabled": true, "type": "Lifecycle", "definition": definition })
    };
    let moving = azure_rules(&change.rules).into_iter().map(|(transitions, paths)| {
        let actions = transitions.iter().map(|NamedTransition { days, storage_class }| {
            let mut when = json!({ "daysAfterModificationGreaterThan": days });
            if storage_class == "Archive" {
                when["daysAfterLastTierChangeGreaterThan"] = AZURE_RESTORED_DAYS.into();
            }
            (format!("tierTo{storage_class}"), when)
        });
        let mut actions = json!({ "baseBlob": actions.collect::<Value>() });

        if change.moves_noncurrent {
            let of_versions = transitions.iter().map(|NamedTransition { days, storage_class }| {
                (format!("tierTo{storage_class}"), json!({ "daysAfterCreationGreaterThan": days }))
            });
            actions["version"] = of_versions.collect();
        }
        rule("colder", &paths, actions)
    });
    let moving = moving.collect();
    let cleaning = azure_versions(change).into_iter().map(|(days, paths)| {
        let delete = json!({ "delete": { "daysAfterCreationGreaterThan": days } });
        rule("formerVersions", &paths, json!({ "version": delete }))
    });
    (moving, cleaning.collect())
}

/// Folders with the same transitions share a rule, as an account has few. Paths begin with the container.
pub fn azure_rules(rules: &[NewRule]) -> Vec<(&[NamedTransition], Vec<String>)> {
    let mut paths: BTreeMap<&[NamedTransition], Vec<String>> = BTreeMap::new();
    for rule in rules {
        paths
            .entry(&rule.transitions)
            .or_default()
            .push(format!("{}/{}", rule.bucket, rule.prefix));
    }
    let shared = paths.iter().flat_map(|(transitions, paths)| {
        paths.chunks(AZURE_PREFIXES_MAX).map(|paths| (*transitions, paths.to_vec()))
    });
    shared.collect()
}

/// The days and paths of the rules for noncurrent versions. Other containers of the account keep theirs.
pub fn azure_versions(change: &Change) -> Vec<(u32, Vec<String>)> {
    let buckets = change.buckets.iter().filter(|bucket| change.new_versions_days(bucket).is_some());
    let paths: Vec<String> = buckets.map(|bucket| format!("{bucket}/")).collect();
    let rules = paths.chunks(AZURE_PREFIXES_MAX);
    rules.filter_map(|paths| Some((change.versions_days?, paths.to_vec()))).collect()
}

/// Each transition is a rule.
fn google(change: &Change, bucket: &str) -> (Vec<Value>, Vec<Value>) {
    let moving = change.rules_of(bucket).flat_map(|rule| {
        rule.transitions.iter().map(move |transition| {
            let mut condition = json!({ "age": transition.days });
            if !change.moves_noncurrent {
                condition["isLive"] = true.into();
            }
            if !rule.prefix.is_empty() {
                condition["matchesPrefix"] = json!([rule.prefix]);
            }
            let action =
                json!({ "type": "SetStorageClass", "storageClass": transition.storage_class });
            json!({ "action": action, "condition": condition })
        })
    });
    let cleaning = change.new_versions_days(bucket).map(|days| {
        json!({ "action": { "type": "Delete" }, "condition": { "daysSinceNoncurrentTime": days } })
    });
    (moving.collect(), cleaning.into_iter().collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::prices::books;

    use super::*;
    use crate::lifecycle::tests::new_rule;

    fn change(buckets: &[&str], rules: Vec<NewRule>) -> Change {
        let buckets = buckets.iter().map(|name| (*name).to_owned()).collect();
        Change { buckets, rules, ..Change::default() }
    }

    fn written(provider: Provider, change: &Change) -> Value {
        serde_json::from_str(&configuration(provider, change).unwrap()).unwrap()
    }

    #[test]
    fn each_bucket_has_rules_of_its_own() {
        let change =
            change(&["one", "two", "still"], vec![new_rule("one", "logs/"), new_rule("two", "")]);
        let amazon = written(Provider::Amazon, &change);
        assert_eq!(amazon["one"]["Rules"][0]["Filter"]["Prefix"], "logs/");
        assert_eq!(amazon["two"]["Rules"][0]["Transitions"][0]["Days"], 30);
        for (bucket, last) in [("one", 1), ("two", 1), ("still", 0)] {
            assert_eq!(amazon[bucket]["Rules"][last]["ID"], UPLOADS);
        }
        let google = written(Provider::Google, &change);
        let condition = |bucket: &str| &google[bucket]["lifecycle"]["rule"][0]["condition"];
        assert_eq!(
            *condition("one"),
            json!({ "age": 30, "isLive": true, "matchesPrefix": ["logs/"] })
        );
        assert_eq!(*condition("two"), json!({ "age": 30, "isLive": true }));
    }

    #[test]
    fn an_azure_account_has_one_policy_that_leaves_restored_blobs_alone() {
        let mut rules: Vec<_> =
            (0..12).map(|folder| new_rule("one", &format!("{folder}/"))).collect();
        rules.iter_mut().for_each(|rule| rule.transitions[0].storage_class = "Archive".to_owned());
        let policy = written(Provider::Azure, &change(&["one", "two"], rules));
        let definition = &policy["rules"][1]["definition"];
        assert_eq!(definition["filters"]["prefixMatch"], json!(["one/10/", "one/11/"]));
        let when = json!({ "daysAfterModificationGreaterThan": 30, "daysAfterLastTierChangeGreaterThan": 7 });
        assert_eq!(definition["actions"]["baseBlob"]["tierToArchive"], when);
        assert_ne!(policy["rules"][0]["name"], policy["rules"][1]["name"]);
        assert_eq!(configuration(Provider::Azure, &change(&["one"], Vec::new())), None);
    }

    #[test]
    fn present_rules_stay_and_noncurrent_versions_go_only_on_request() {
        let text = r#"{ "Rules": [{ "ID": "colder: everything", "Status": "Enabled", "Prefix": "",
            "Transitions": [{ "Days": 9, "StorageClass": "GLACIER" }], "Expiration": { "Days": 400 } }] }"#;
        let present = LifecycleFile::parse(text, &books::builtin()).unwrap().into();
        let change =
            Change { present, dropped: [0].into(), ..change(&["b"], vec![new_rule("b", "")]) };
        let names = |change: &Change| {
            let rules = rules(Provider::Amazon, change, "b");
            assert!(rules[1].get("Transitions").is_none() && rules[1]["Expiration"]["Days"] == 400);
            rules.iter().map(|rule| rule["ID"].as_str().unwrap()).collect::<Vec<_>>().join("; ")
        };
        assert_eq!(names(&change), "colder: everything2; colder: everything; unfinished uploads");
        assert!(names(&Change { versions_days: Some(30), ..change }).contains(VERSIONS));
    }
}
