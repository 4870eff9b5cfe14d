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

/// S3's own have four levels.
const DEPTH_MAX: usize = 8;

/// As `aws s3api get-bucket-lifecycle-configuration` prints them.
pub async fn configuration(client: &OriginClient) -> Result<Value, OriginError> {
    let request = OriginRequest { query: vec![("lifecycle", "")], ..OriginRequest::default() };
    let (head, body) = match client.send(request).await {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(json!({ "Rules": [] })),
        answer => answer?.into_parts(),
    };
    let mut configuration = structure(&whole(body).await?, "", DEPTH_MAX).ok_or_else(garbled)?;
    let minimum = head.headers.get("x-amz-transition-default-minimum-object-size");
    if let Some(minimum) = minimum.and_then(|minimum| minimum.to_str().ok()) {
        configuration["TransitionDefaultMinimumObjectSize"] = minimum.into();
    }
    Ok(configuration)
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
