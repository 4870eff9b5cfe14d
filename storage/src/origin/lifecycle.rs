//! Reads an origin's lifecycle rules into the JSON of AWS's command line. Elements are taken over by their
//! names, so that rules keep what this release does not know.

use http::StatusCode;
use quick_xml::escape::unescape;
use serde_json::{Map, Value, json};

use super::documents::{children, garbled, wrapped};
use super::refusal::OriginError;
use super::{OriginClient, OriginRequest, whole};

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

/// S3's own have four levels.
const DEPTH_MAX: usize = 8;

/// As `aws s3api get-bucket-lifecycle-configuration` prints them.
pub async fn configuration(client: &OriginClient) -> Result<Value, OriginError> {
    let request = OriginRequest { query: vec![("lifecycle", "")], ..OriginRequest::default() };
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

/// The same for one rule, in S3's form or in Google's.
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
        let is_list = name == "Rule"
            || name.ends_with("Transition")
            || (parent, name.as_str()) == ("And", "Tag");
        match is_list {
            true => {
                fields.entry(name + "s").or_insert_with(|| json!([])).as_array_mut()?.push(value)
            }
            false => _ = fields.insert(name, value),
        }
    }
    Some(fields.into())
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
