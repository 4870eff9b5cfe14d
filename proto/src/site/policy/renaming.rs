//! Keeps the restrictions of policies in effect for a recovered bucket, which may have another name.

use serde_json::{Value, json};

use super::{VERSION, elements, is_deny, statements};
use crate::policy::resource::{self, S3};
use crate::row::replication::USER_PREFIX;

/// The `Sid` of the statement that denies everyone else until the owner has reviewed the bucket.
pub const REVIEW_SID: &str = "RecoveredBucket";

/// The Deny statements of the former policy, and one for all but the owner and the other sites. The former
/// policy does not suffice, since its owner may have deleted it with the objects.
pub fn of_recovered_bucket(policy: &str, name: &str, owner: &str) -> String {
    let mut kept = statements(policy.as_bytes());
    kept.retain(is_deny);
    kept.retain(|statement| statement.get("Sid").is_none_or(|sid| sid != REVIEW_SID));

    // `apply` uses this, so it does not depend on the policy parser of a release.
    let rename = |resource: &Value| match resource.as_str().and_then(|arn| arn.split_once(":::")) {
        Some((_, path)) => json!(with_bucket(path, name)),
        None => resource.clone(),
    };
    for (element, resources) in kept.iter_mut().flatten() {
        if element.ends_with("Resource") {
            *resources = elements(resources).iter().map(rename).collect();
        }
    }

    let mut all = Vec::from_iter(kept.into_iter().map(Value::Object));
    all.push(json!({
        "Sid": REVIEW_SID,
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:*",
        "Resource": [format!("{S3}{name}"), format!("{S3}{name}/*")],
        "Condition": { "StringNotLike": { "aws:username": [owner, format!("{USER_PREFIX}*")] } },
    }));
    json!({ "Version": VERSION, "Statement": all }).to_string()
}

/// The ARNs that the policy of an identity lacks to restrict the bucket `new` like the bucket `former`.
pub fn missing_resources(policy: &str, former: &str, new: &str) -> Vec<String> {
    let mut missing = Vec::new();

    for statement in statements(policy.as_bytes()) {
        let restricting = if is_deny(&statement) { "Resource" } else { "NotResource" };
        let resources = statement.get(restricting).map(elements).unwrap_or_default();
        let paths = resources.iter().filter_map(Value::as_str).filter_map(resource::path_in_s3);

        let present = Vec::from_iter(paths.clone().map(|path| format!("{S3}{path}")));
        let needed = paths.filter_map(|path| counterpart(path, former, new));
        missing.extend(needed.filter(|arn| !present.contains(arn)));
    }
    missing
}

/// None: the path does not apply to `former`, or applies to `new` too.
fn counterpart(path: &str, former: &str, new: &str) -> Option<String> {
    let (bucket, _) = split_bucket(path);
    if may_match(bucket, former) {
        return (!may_match(bucket, new)).then(|| with_bucket(path, new));
    }

    // A wildcard can cover the end of the bucket's name and the start of a key.
    let (start, end) = path.split_once('*')?;
    let start = format!("{start}*");
    (may_match(&start, former) && !may_match(&start, new)).then(|| format!("{S3}{new}*{end}"))
}

/// A variable may have any value.
fn may_match(pattern: &str, bucket: &str) -> bool {
    match pattern.split_once("${") {
        Some((start, _)) => resource::matches(&format!("{start}*"), bucket),
        None => resource::matches(pattern, bucket),
    }
}

fn split_bucket(path: &str) -> (&str, &str) {
    path.split_at(path.find('/').unwrap_or(path.len()))
}

fn with_bucket(path: &str, name: &str) -> String {
    let (bucket, keys) = split_bucket(path);
    let wildcard = if bucket.ends_with('*') { "*" } else { "" };

    format!("{S3}{name}{wildcard}{keys}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Policy;

    fn policy(effect: &str, element: &str, paths: &[&str]) -> String {
        let arns = Vec::from_iter(paths.iter().map(|path| format!("{S3}{path}")));
        let statement =
            json!({ "Effect": effect, "Principal": "*", "Action": "s3:*", element: arns });

        json!({ "Version": VERSION, "Statement": [statement] }).to_string()
    }

    #[test]
    fn the_denials_of_a_bucket_policy_follow_its_name() {
        let former = policy("Deny", "Resource", &["logs-prod", "logs*", "*-prod/secret/*"]);
        let renamed = of_recovered_bucket(&former, "saved", "ann");
        let expected = policy("Deny", "Resource", &["saved", "saved*", "saved/secret/*"]);

        assert_eq!(statements(renamed.as_bytes())[..1], statements(expected.as_bytes()));
        assert!(Policy::parse(&renamed, "saved").is_ok());
        assert_eq!(of_recovered_bucket(&renamed, "saved", "ann"), renamed);

        let public = policy("Allow", "Resource", &["logs-prod"]);
        assert!(!of_recovered_bucket(&public, "saved", "ann").contains("Allow"));
    }

    #[test]
    fn a_restriction_of_the_former_name_needs_a_counterpart() {
        let cases: [(&str, &str, &[&str], &[&str]); 9] = [
            ("Deny", "Resource", &["logs-prod/secret/*"], &["saved/secret/*"]),
            ("Deny", "Resource", &["logs-prod/secret/*", "saved/secret/*"], &[]),
            ("Deny", "Resource", &["*-prod/*"], &["saved/*"]),
            ("Deny", "Resource", &["logs*"], &["saved*"]),
            ("Deny", "Resource", &["logs*.key"], &["saved*.key"]),
            ("Deny", "Resource", &["logs-${aws:username}/*"], &["saved/*"]),
            ("Deny", "Resource", &["*/secret/*", "other/*"], &[]),
            ("Allow", "NotResource", &["logs-prod"], &["saved"]),
            ("Allow", "Resource", &["logs-prod"], &[]),
        ];

        for (effect, element, paths, expected) in cases {
            let missing = missing_resources(&policy(effect, element, paths), "logs-prod", "saved");
            let expected = Vec::from_iter(expected.iter().map(|path| format!("{S3}{path}")));
            assert_eq!(missing, expected, "{effect} {element} {paths:?}");
        }
    }
}
