//! Parses a Google Cloud Storage lifecycle rule, as `gcloud storage buckets describe` and `gsutil lifecycle get` print
//! it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use vaultaire_proto::prices::Book;

use crate::lifecycle::Rule;
use crate::lifecycle::file::FileRule;
use crate::lifecycle::noncurrent::{AgeFrom, NoncurrentRule};

#[derive(Debug, Deserialize)]
struct GoogleRule {
    action: Action,
    condition: Condition,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    #[serde(rename = "type")]
    kind: String,
    storage_class: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Condition {
    age: Option<u32>,
    matches_prefix: Vec<String>,
    is_live: Option<bool>,
    days_since_noncurrent_time: Option<u32>,
    num_newer_versions: Option<u32>,
    /// Users typically list the classes that an object passes through anyway.
    matches_storage_class: Vec<String>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

pub fn rule(value: &Value, book: &Book) -> Result<FileRule, serde_json::Error> {
    let GoogleRule { action, condition } = GoogleRule::deserialize(value)?;
    let days = condition.age.unwrap_or(0);
    let mut rule = FileRule {
        name: format!(
            "{} after {days} days",
            action.storage_class.as_ref().unwrap_or(&action.kind)
        ),
        written: value.clone(),
        ..FileRule::default()
    };
    let is_of_noncurrent = condition.is_live == Some(false)
        || condition.days_since_noncurrent_time.is_some()
        || condition.num_newer_versions.is_some();
    let is_of_all = condition.matches_prefix.is_empty();
    let days = condition.days_since_noncurrent_time.unwrap_or(days);

    let mut part = Rule::default();
    match (action.kind.as_str(), &action.storage_class, condition.others.keys().next()) {
        (_, _, Some(other)) => rule.unpriced.push(format!("has the condition {other}")),
        ("Delete", ..) if is_of_noncurrent => {
            rule.versions_days = is_of_all.then_some(days);
            part.expires_days = Some(days);
        }
        ("Delete", ..) if condition.matches_storage_class.is_empty() => {
            part.expires_days = Some(days)
        }
        ("Delete", ..) => rule.unpriced.push("is for some storage classes only".to_owned()),
        (_, Some(class), _) => part.transitions.extend(rule.transition(book, days, class)),
        _ => rule.uploads_days = is_of_all.then_some(days),
    }
    if part == Rule::default() {
        return Ok(rule);
    }

    let age_from = match condition.days_since_noncurrent_time {
        Some(_) => AgeFrom::Replacement,
        None => AgeFrom::Creation,
    };
    // Google counts the live version among the newer ones.
    let newer_versions = condition.num_newer_versions.unwrap_or(0).saturating_sub(1);

    for prefix in condition.matches_prefix.into_iter().chain(is_of_all.then(String::new)) {
        let part = Rule { prefix, ..part.clone() };

        // Without `isLive`, a rule applies to all versions.
        if condition.is_live != Some(true) {
            let noncurrent = NoncurrentRule { rule: part.clone(), age_from, newer_versions };
            rule.noncurrent_parts.push((None, noncurrent));
        }
        if !is_of_noncurrent {
            rule.parts.push((None, part));
        }
    }
    Ok(rule)
}

/// Each of Google's rules has one action.
pub fn without_transitions(rule: Value, is_kept: impl Fn(&str) -> bool) -> Option<Value> {
    rule["action"]["storageClass"].as_str().is_none_or(is_kept).then_some(rule)
}
