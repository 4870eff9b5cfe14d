//! Parses an Azure lifecycle rule, as `az storage account management-policy show` prints it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use vaultaire_proto::prices::Book;

use crate::lifecycle::Rule;
use crate::lifecycle::file::FileRule;
use crate::lifecycle::noncurrent::{AgeFrom, NoncurrentRule};

const MOVE: &str = "tierTo";

#[derive(Debug, Deserialize)]
struct AzureRule {
    #[serde(default)]
    name: String,
    enabled: Option<bool>,
    definition: Definition,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Definition {
    filters: Filters,
    actions: BTreeMap<String, BTreeMap<String, Value>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Filters {
    prefix_match: Vec<String>,
    blob_index_match: Vec<Value>,
    blob_types: Vec<String>,
}

pub fn rule(value: &Value, book: &Book) -> Result<FileRule, serde_json::Error> {
    let written = without_nulls(value);
    let AzureRule { name, enabled, definition } = AzureRule::deserialize(&written)?;
    let mut rule = FileRule { name, written, ..FileRule::default() };
    let Definition { filters, actions } = definition;
    if enabled == Some(false) {
        return Ok(rule);
    }

    // Only block blobs are priced, and new rules are only for them.
    let types = &filters.blob_types;
    if !types.is_empty() && !types.iter().any(|name| name.eq_ignore_ascii_case("blockBlob")) {
        return Ok(rule);
    }

    rule.is_for_noncurrent = actions.contains_key("version");
    let versions_days = actions.get("version").and_then(|all| age_days(all.get("delete")?));
    if !filters.blob_index_match.is_empty() {
        rule.selected_versions_days = versions_days;
        rule.deletes_by_tag = actions.values().any(|all| all.contains_key("delete"));
        rule.unpriced.push("is for blobs with tags, which logs do not show".to_owned());
        return Ok(rule);
    }

    let current = part(&mut rule, actions.get("baseBlob"), book);
    let noncurrent = part(&mut rule, actions.get("version"), book);
    rule.unpriced.dedup();

    let paths = filters.prefix_match.iter().map(|path| {
        let (container, prefix) =
            path.split_at(path.find('/').map_or(path.len(), |slash| slash + 1));
        (Some(container.to_owned()), prefix.to_owned())
    });
    let mut paths: Vec<(Option<String>, String)> = paths.collect();
    if paths.is_empty() {
        rule.versions_days = versions_days;
        paths.push((None, String::new()));
    }

    for (container, prefix) in paths {
        let of_versions = NoncurrentRule {
            rule: Rule { prefix: prefix.clone(), ..noncurrent.clone() },
            age_from: AgeFrom::Creation,
            newer_versions: 0,
        };
        rule.noncurrent_parts.push((container.clone(), of_versions));
        rule.parts.push((container, Rule { prefix, ..current.clone() }));
    }
    Ok(rule)
}

/// The actions of a rule on blobs or on versions.
fn part(rule: &mut FileRule, actions: Option<&BTreeMap<String, Value>>, book: &Book) -> Rule {
    let mut part = Rule::default();

    for (action, when) in actions.into_iter().flatten() {
        match (action.strip_prefix(MOVE), age_days(when)) {
            _ if !when.is_object() => {}
            (_, None) => rule.unpriced.push("depends on the last access of a blob".to_owned()),
            (Some(class), Some(days)) => {
                part.transitions.extend(rule.transition(book, days, class))
            }
            (None, days) => part.expires_days = days,
        }
    }
    part
}

fn age_days(when: &Value) -> Option<u32> {
    let ages = ["daysAfterModificationGreaterThan", "daysAfterCreationGreaterThan"];
    ages.iter().find_map(|age| when[age].as_f64()).map(|days| days as u32)
}

/// The command prints every field that a rule could have.
fn without_nulls(value: &Value) -> Value {
    let Some(fields) = value.as_object() else { return value.clone() };
    let fields = fields.iter().filter(|(_, value)| !value.is_null());
    fields.map(|(name, value)| (name.clone(), without_nulls(value))).collect()
}

/// None: no action remains.
pub fn without_transitions(mut rule: Value, is_kept: impl Fn(&str) -> bool) -> Option<Value> {
    let actions = rule.pointer_mut("/definition/actions")?.as_object_mut()?;
    if let Some(base) = actions.get_mut("baseBlob").and_then(Value::as_object_mut) {
        base.retain(|action, _| {
            action == "delete" || action.strip_prefix(MOVE).is_some_and(&is_kept)
        });
    }
    actions.retain(|_, of_kind| of_kind.as_object().is_some_and(|all| !all.is_empty()));
    (!actions.is_empty()).then_some(rule)
}
