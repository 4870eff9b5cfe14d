//! Reads and interprets the lifecycle rules of source buckets and cloud backends, in S3's format and in
//! Google's. Rules are converted to the JSON that the AWS CLI prints. Elements are copied by name, so that
//! those unknown to this release are preserved.

use http::StatusCode;
use quick_xml::escape::unescape;
use serde_json::{Map, Value, json};

use super::documents::{garbled, wrapped};
use super::refusal::SourceError;
use super::{SourceClient, SourceRequest, whole};
use crate::source_bucket::xml::children;

const STRUCTURES: [&str; 9] = [
    "AbortIncompleteMultipartUpload",
    "And",
    "Expiration",
    "Filter",
    "NoncurrentVersionExpiration",
    "NoncurrentVersionTransition",
    "Rule",
    "Tag",
    "Transition",
];

const NUMBERS: [&str; 6] = [
    "Days",
    "DaysAfterInitiation",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
];

/// The elements of an S3 rule that delete no current object. `DelMarkerExpiration` is MinIO's.
const HARMLESS: [&str; 9] = [
    "AbortIncompleteMultipartUpload",
    "DelMarkerExpiration",
    "Filter",
    "ID",
    "NoncurrentVersionExpiration",
    "NoncurrentVersionTransitions",
    "Prefix",
    "Status",
    "Transitions",
];

/// The deepest XML nesting that is read. S3's own rules have four levels.
const DEPTH_MAX: usize = 8;

/// As `aws s3api get-bucket-lifecycle-configuration` prints them.
pub async fn configuration(client: &SourceClient) -> Result<Value, SourceError> {
    let request = SourceRequest { query: vec![("lifecycle", "")], ..SourceRequest::default() };
    let (head, body) = match client.send(request).await {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(json!({ "Rules": [] })),
        answer => answer?.into_parts(),
    };
    let mut configuration = parse(&whole(body).await?).ok_or_else(garbled)?;
    let minimum = head.headers.get("x-amz-transition-default-minimum-object-size");
    if let Some(minimum) = minimum.and_then(|minimum| minimum.to_str().ok()) {
        configuration["TransitionDefaultMinimumObjectSize"] = minimum.into();
    }
    Ok(configuration)
}

pub(crate) fn parse(document: &[u8]) -> Option<Value> {
    structure(document, "", DEPTH_MAX)
}

pub(crate) fn rules(configuration: &Value) -> &[Value] {
    configuration["Rules"].as_array().map_or(&[], Vec::as_slice)
}

/// Whether any rule deletes current objects. `None`: something has an unknown form, and may do so.
pub(crate) fn has_expiry(configuration: &Value) -> Option<bool> {
    let verdicts = Vec::from_iter(rules(configuration).iter().map(expires));
    if verdicts.contains(&Some(true)) {
        return Some(true);
    }

    let known = ["Rules", "ExpiryUpdatedAt", "TransitionDefaultMinimumObjectSize"];
    (has_only(configuration, &known) && !verdicts.contains(&None)).then_some(false)
}

/// Whether any rule deletes noncurrent versions or delete markers.
pub(crate) fn expires_versions(configuration: &Value) -> bool {
    rules(configuration).iter().filter(|rule| rule["Status"] != "Disabled").any(|rule| {
        let markers = &rule["Expiration"]["ExpiredObjectDeleteMarker"];
        markers.as_bool().unwrap_or(markers.as_str() == Some("true"))
            || rule.get("NoncurrentVersionExpiration").is_some()
            || rule.get("DelMarkerExpiration").is_some()
            || rule["Action"].get("Delete").is_some()
    })
}

/// Whether one rule deletes current objects, in S3's form or in Google's.
pub(crate) fn expires(rule: &Value) -> Option<bool> {
    if let Some(action) = rule.get("Action") {
        if action.get("Delete").is_some() {
            return Some(!is_for_noncurrent(&rule["Condition"]));
        }

        let is_known = has_only(rule, &["Action", "Condition"])
            && has_only(action, &["SetStorageClass", "AbortIncompleteMultipartUpload"]);
        return is_known.then_some(false);
    }

    if rule["Status"] == "Disabled" {
        return Some(false);
    }
    if ["Days", "Date"].iter().any(|name| !rule["Expiration"][name].is_null()) {
        return Some(true);
    }

    let is_known = rule.as_object()?.iter().all(|(name, value)| match name.as_str() {
        "Expiration" => has_only(value, &["ExpiredObjectDeleteMarker"]),
        name => HARMLESS.contains(&name),
    });
    is_known.then_some(false)
}

/// Whether a rule may apply to current objects under a prefix that have no tags and no custom time.
pub(crate) fn covers(rule: &Value, prefix: &str) -> bool {
    let overlaps = |own: &Value| {
        own.as_str().is_none_or(|own| own.starts_with(prefix) || prefix.starts_with(own))
    };

    if let Some(condition) = rule.get("Condition") {
        let needs_custom_time = ["DaysSinceCustomTime", "CustomTimeBefore"]
            .iter()
            .any(|name| !condition[name].is_null());

        // Each prefix is an element of its own, or one below that.
        let matches = |one: &Value| match one["Prefixes"].as_array() {
            Some(prefixes) => prefixes.iter().any(overlaps),
            None => overlaps(one),
        };
        let prefixes = condition["MatchesPrefixes"].as_array();

        return !is_for_noncurrent(condition)
            && !needs_custom_time
            && prefixes.is_none_or(|prefixes| prefixes.iter().any(matches));
    }

    let filter = &rule["Filter"];
    let needs_tags = !filter["Tag"].is_null() || !filter["And"]["Tags"].is_null();
    let prefixes = [&rule["Prefix"], &filter["Prefix"], &filter["And"]["Prefix"]];
    !needs_tags && prefixes.into_iter().all(overlaps)
}

/// Whether an enabled rule in S3's form moves current objects to one of these classes.
pub(crate) fn moves_to(rule: &Value, classes: &[&str]) -> bool {
    let mut transitions = rule["Transitions"].as_array().into_iter().flatten();
    rule["Status"] != "Disabled"
        && transitions.any(|to| classes.iter().any(|class| to["StorageClass"] == *class))
}

/// Whether a condition of Google's excludes every current object.
fn is_for_noncurrent(condition: &Value) -> bool {
    condition["IsLive"] == "false"
        || condition.get("NumberOfNewerVersions").is_some_and(|count| count != "0")
        || condition.get("DaysSinceNoncurrentTime").is_some()
        || condition.get("NoncurrentTimeBefore").is_some()
}

fn has_only(structure: &Value, names: &[&str]) -> bool {
    structure
        .as_object()
        .is_some_and(|fields| fields.keys().all(|name| names.contains(&name.as_str())))
}

fn structure(document: &[u8], parent: &str, depth_left: usize) -> Option<Value> {
    let mut fields = Map::new();
    for (name, inner) in children(document)? {
        let value = match name.as_str() {
            name if STRUCTURES.contains(&name) || inner.contains('<') => {
                structure(wrapped(&inner).as_bytes(), name, depth_left.checked_sub(1)?)?
            }
            name if NUMBERS.contains(&name) => inner.trim().parse::<u64>().ok()?.into(),
            "ExpiredObjectDeleteMarker" => (inner.trim() == "true").into(),
            _ => unescape(&inner).ok()?.into(),
        };

        match plural(parent, &name) {
            Some(list) => {
                fields.entry(list).or_insert_with(|| json!([])).as_array_mut()?.push(value)
            }
            None => _ = fields.insert(name, value),
        }
    }
    Some(fields.into())
}

/// The name of the list, for an element that may be repeated.
fn plural(parent: &str, name: &str) -> Option<String> {
    match (parent, name) {
        (_, "MatchesPrefix") | ("MatchesPrefix", "Prefix") => Some(format!("{name}es")),
        (_, "Rule" | "IntelligentTieringConfiguration") | ("And", "Tag") => {
            Some(format!("{name}s"))
        }
        _ => name.ends_with("Transition").then(|| format!("{name}s")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_of_unknown_form_is_never_harmless() {
        for (rule, expected) in [
            ("<Status>Enabled</Status><Expiration><Days>30</Days></Expiration>", Some(true)),
            ("<Status>enabled</Status><Expiration><Days>30</Days></Expiration>", Some(true)),
            ("<Status>Disabled</Status><Expiration><Days>30</Days></Expiration>", Some(false)),
            ("<Status>Enabled</Status><Transition><Days>30</Days></Transition>", Some(false)),
            ("<Status>Enabled</Status><Expiration><Hours>1</Hours></Expiration>", None),
            ("<Status>Enabled</Status><Purge/>", None),
            ("<Action><Delete/></Action><Condition><Age>30</Age></Condition>", Some(true)),
            (
                "<Action><Delete/></Action><Condition><IsLive>false</IsLive></Condition>",
                Some(false),
            ),
            ("<Action><SetStorageClass>ARCHIVE</SetStorageClass></Action>", Some(false)),
            ("<Action><Purge/></Action>", None),
            ("<Action>Delete</Action>", None),
        ] {
            let configuration = parse(format!("<L><Rule>{rule}</Rule></L>").as_bytes()).unwrap();
            assert_eq!(has_expiry(&configuration), expected, "{rule}");
        }

        assert_eq!(has_expiry(&parse(b"<L/>").unwrap()), Some(false));
        assert_eq!(has_expiry(&parse(b"<L><Policy/></L>").unwrap()), None);
    }

    #[test]
    fn rules_become_what_the_command_line_prints() {
        let document = "<L><Rule><ID>7</ID><Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule>\
            <Rule><Filter><And><Prefix> a&amp;</Prefix><Tag><Key>k</Key><Value/></Tag></And></Filter>\
            <Transition><Days>30</Days></Transition><New><Field>x</Field></New></Rule></L>";
        let expected = json!({ "Rules": [
            { "ID": "7", "Filter": {}, "Expiration": { "ExpiredObjectDeleteMarker": true } },
            { "Filter": { "And": { "Prefix": " a&", "Tags": [{ "Key": "k", "Value": "" }] } },
              "Transitions": [{ "Days": 30 }], "New": { "Field": "x" } },
        ]});
        assert_eq!(structure(document.as_bytes(), "", DEPTH_MAX), Some(expected));
        assert_eq!(structure(&document.as_bytes()[..document.len() - 2], "", DEPTH_MAX), None);
    }
}
