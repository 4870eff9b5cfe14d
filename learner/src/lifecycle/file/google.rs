//! Parses a Google Cloud Storage lifecycle rule, as `gcloud storage buckets describe` and `gsutil lifecycle get` print
//! it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use vaultaire_proto::prices::Book;

use crate::lifecycle::Rule;
use crate::lifecycle::file::FileRule;
use crate::lifecycle::noncurrent::{AgeFrom, NoncurrentRule};
use crate::pricing::idle_price;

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
    matches_storage_class: Vec<String>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

impl Condition {
    /// The days after which the rule deletes a noncurrent version that it matches. `u32::MAX`: that also depends on a
    /// date or on the number of versions.
    fn versions_days(&self) -> u32 {
        let is_by_age = self.num_newer_versions.is_none()
            && self.others.keys().all(|name| name == "matchesSuffix");

        match is_by_age {
            true => self.age.max(self.days_since_noncurrent_time).unwrap_or(0),
            false => u32::MAX,
        }
    }

    /// The tiers from which an action would apply, were it not for `matchesStorageClass`.
    fn exempt_tiers(&self, action: &Action, book: &Book) -> Vec<usize> {
        if self.matches_storage_class.is_empty() {
            return Vec::new();
        }

        let target = action.storage_class.as_ref();
        let target = book
            .tiers
            .iter()
            .find(|tier| target.is_some_and(|class| class.eq_ignore_ascii_case(&tier.name)));

        let exempt = book.tiers.iter().enumerate().filter(|(_, tier)| {
            let is_listed = self
                .matches_storage_class
                .iter()
                .any(|class| class.eq_ignore_ascii_case(&tier.name));
            let is_warmer = target.is_none_or(|target| idle_price(tier) > idle_price(target));

            tier.native.is_none() && is_warmer && !is_listed
        });
        exempt.map(|(index, _)| index).collect()
    }
}

/// None: the value is no description of a bucket. A description omits `autoclass` if that was never enabled.
pub fn has_autoclass(description: &Value) -> Option<bool> {
    let is_enabled = description["autoclass"]["enabled"].as_bool();
    is_enabled.or(description["name"].is_string().then_some(false))
}

pub fn rule(value: &Value, book: &Book) -> Result<FileRule, serde_json::Error> {
    let GoogleRule { action, condition } = GoogleRule::deserialize(value)?;
    let days = condition.days_since_noncurrent_time.max(condition.age).unwrap_or(0);
    let deletes = action.kind == "Delete";
    let exempt_tiers = condition.exempt_tiers(&action, book);

    let mut rule = FileRule {
        name: format!(
            "{} after {days} days",
            action.storage_class.as_ref().unwrap_or(&action.kind)
        ),
        written: value.clone(),
        deletes_by_class: deletes && !exempt_tiers.is_empty(),
        exempt_tiers,
        ..FileRule::default()
    };
    let is_of_noncurrent = condition.is_live == Some(false)
        || condition.days_since_noncurrent_time.is_some()
        || condition.num_newer_versions.is_some();
    rule.is_for_noncurrent = is_of_noncurrent;
    let is_of_all = condition.matches_prefix.is_empty();

    // Both ages must be reached, and neither implies the other.
    let has_two_ages =
        condition.days_since_noncurrent_time.is_some_and(|noncurrent| noncurrent < days);

    let is_selective = rule.deletes_by_class || has_two_ages || !condition.others.is_empty();
    if deletes && is_selective && condition.is_live != Some(true) {
        rule.selected_versions_days = Some(condition.versions_days());
    }

    let mut part = Rule::default();
    match (action.kind.as_str(), &action.storage_class, condition.others.keys().next()) {
        (_, _, Some(other)) => rule.unpriced.push(format!("has the condition {other}")),
        _ if has_two_ages => {
            rule.unpriced.push("has both age and daysSinceNoncurrentTime".to_owned());
        }
        _ if rule.deletes_by_class => {
            rule.unpriced.push("is for some storage classes only".to_owned());
        }
        ("Delete", ..) if is_of_noncurrent => {
            rule.versions_days = is_of_all.then_some(days);
            part.expires_days = Some(days);
        }
        ("Delete", ..) => part.expires_days = Some(days),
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
