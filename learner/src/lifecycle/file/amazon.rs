//! Parses an S3 lifecycle rule, as `aws s3api get-bucket-lifecycle-configuration` prints it.

use serde::Deserialize;
use serde_json::{Map, Value, json};
use vaultaire_proto::prices::Book;

use crate::lifecycle::Rule;
use crate::lifecycle::file::FileRule;
use crate::lifecycle::noncurrent::{AgeFrom, NoncurrentRule};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct AmazonRule {
    #[serde(rename = "ID")]
    id: String,
    status: String,
    filter: Filter,
    transitions: Vec<Action>,
    expiration: Action,
    noncurrent_version_transitions: Vec<Action>,
    noncurrent_version_expiration: Action,
    abort_incomplete_multipart_upload: Action,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Filter {
    prefix: Option<String>,
    object_size_greater_than: Option<u64>,
    object_size_less_than: Option<u64>,
    tag: Option<Value>,
    tags: Vec<Value>,
    and: Option<Box<Filter>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Action {
    #[serde(alias = "NoncurrentDays", alias = "DaysAfterInitiation")]
    days: Option<u32>,
    date: Option<Value>,
    storage_class: String,
    newer_noncurrent_versions: Option<u32>,
}

pub fn archives_small(configuration: &Value) -> bool {
    configuration["TransitionDefaultMinimumObjectSize"] == "varies_by_storage_class"
}

pub fn rule(value: &Value, book: &Book) -> Result<FileRule, serde_json::Error> {
    let written = with_filter(Map::deserialize(value)?);
    let found = AmazonRule::deserialize(&written)?;
    let mut rule = FileRule { name: found.id, written: written.into(), ..FileRule::default() };
    let filter = found.filter.and.as_deref().unwrap_or(&found.filter);
    let acts = !found.transitions.is_empty() || found.expiration.days.is_some();
    if !found.status.eq_ignore_ascii_case("Enabled") {
        return Ok(rule);
    }

    rule.some_uploads_days = found.abort_incomplete_multipart_upload.days;
    let expiration = found.noncurrent_version_expiration;
    rule.is_for_noncurrent =
        expiration.days.is_some() || !found.noncurrent_version_transitions.is_empty();

    if filter.tag.is_some() || !filter.tags.is_empty() {
        let keeps_newest = expiration.newer_noncurrent_versions.is_some_and(|count| count > 0);
        rule.selected_versions_days = if keeps_newest { Some(u32::MAX) } else { expiration.days };
        rule.deletes_by_tag = found.expiration.days.is_some() || expiration.days.is_some();

        let acts =
            acts || expiration.days.is_some() || !found.noncurrent_version_transitions.is_empty();
        rule.unpriced
            .extend(acts.then(|| "is for objects with tags, which logs do not show".to_owned()));
        return Ok(rule);
    }
    let mut part = Rule {
        prefix: filter.prefix.clone().unwrap_or_default(),
        larger_than: filter.object_size_greater_than,
        smaller_than: filter.object_size_less_than,
        ..Rule::default()
    };
    if part == Rule::default() {
        rule.versions_days = expiration.days;
        rule.uploads_days = found.abort_incomplete_multipart_upload.days;
    }

    for action in found.noncurrent_version_transitions {
        let days = action.days.unwrap_or(0);
        let transitions = Vec::from_iter(rule.transition(book, days, &action.storage_class));
        rule.noncurrent_parts.push(noncurrent_part(&action, Rule { transitions, ..part.clone() }));
    }
    if expiration.days.is_some() {
        let expiring = Rule { expires_days: expiration.days, ..part.clone() };
        rule.noncurrent_parts.push(noncurrent_part(&expiration, expiring));
    }

    if found.expiration.date.is_some() {
        rule.unpriced.push("deletes objects on a date, which ends any saving on them".to_owned());
    }

    part.expires_days = found.expiration.days;
    for Action { days, storage_class, .. } in found.transitions {
        match days {
            Some(days) => part.transitions.extend(rule.transition(book, days, &storage_class)),
            None => rule.unpriced.push("moves objects on one day only".to_owned()),
        }
    }
    rule.parts.extend(acts.then_some((None, part)));
    Ok(rule)
}

fn noncurrent_part(action: &Action, rule: Rule) -> (Option<String>, NoncurrentRule) {
    let newer_versions = action.newer_noncurrent_versions.unwrap_or(0);
    (None, NoncurrentRule { rule, age_from: AgeFrom::Replacement, newer_versions })
}

/// Former configurations have `Prefix` in place of `Filter`, and Amazon refuses a mixture of both.
fn with_filter(mut rule: Map<String, Value>) -> Map<String, Value> {
    let prefix = rule.remove("Prefix").filter(|prefix| !prefix.is_null());
    if rule.get("Filter").is_none_or(Value::is_null) {
        rule.insert("Filter".to_owned(), json!({ "Prefix": prefix.unwrap_or_else(|| "".into()) }));
    }
    rule
}

/// None: no action remains, such as an expiration or the abort of uploads.
pub fn without_transitions(mut rule: Value, is_kept: impl Fn(&str) -> bool) -> Option<Value> {
    let fields = rule.as_object_mut()?;

    if let Some(Value::Array(mut transitions)) = fields.remove("Transitions") {
        transitions.retain(|transition| transition["StorageClass"].as_str().is_some_and(&is_kept));
        if !transitions.is_empty() {
            fields.insert("Transitions".to_owned(), transitions.into());
        }
    }

    let acts = fields.keys().any(|key| !["ID", "Status", "Filter"].contains(&key.as_str()));
    acts.then_some(rule)
}
