//! Describes a lifecycle rule in words. Every filter is named, so that no rule appears to cover more than it does.

use crate::html::words::counted;
use crate::s3::xml::Element;

/// The objects that a lifecycle or replication rule applies to.
pub fn scope(rule: &Element) -> String {
    let filters = rule.all("Filter").flat_map(|filter| &filter.children);
    let conditions: Vec<_> = rule.all("Prefix").chain(filters).flat_map(conditions).collect();

    if conditions.is_empty() {
        return "All objects".to_owned();
    }
    format!("Objects with {}", conditions.join(" and "))
}

fn conditions(filter: &Element) -> Vec<String> {
    let value = &filter.content;
    let condition = match filter.name.as_str() {
        "And" => return filter.children.iter().flat_map(conditions).collect(),
        "Prefix" if value.is_empty() => return Vec::new(),
        "Prefix" => format!("prefix {value}"),
        "Tag" => format!("tag {}={}", filter.text("Key"), filter.text("Value")),
        "ObjectSizeGreaterThan" => format!("size above {}", count(value, "byte")),
        "ObjectSizeLessThan" => format!("size below {}", count(value, "byte")),
        other => format!("{other} {value}"),
    };
    vec![condition]
}

pub fn actions(rule: &Element) -> Vec<String> {
    rule.children.iter().filter_map(action).collect()
}

fn action(element: &Element) -> Option<String> {
    let class = element.text("StorageClass");
    let verb = match element.name.as_str() {
        "Expiration" if element.text("ExpiredObjectDeleteMarker") == "true" => {
            return Some("Remove expired delete markers".to_owned());
        }
        "Expiration" => "Expire".to_owned(),
        "Transition" => format!("Transition to {class}"),
        "NoncurrentVersionExpiration" => "Delete noncurrent versions".to_owned(),
        "NoncurrentVersionTransition" => format!("Transition noncurrent versions to {class}"),
        "AbortIncompleteMultipartUpload" => "Abort incomplete uploads".to_owned(),
        _ => return None,
    };

    let details: String = element.children.iter().filter_map(detail).collect();
    (!details.is_empty()).then(|| verb + &details)
}

fn detail(element: &Element) -> Option<String> {
    let value = &element.content;
    match element.name.as_str() {
        "Days" | "NoncurrentDays" | "DaysAfterInitiation" => {
            Some(format!(" after {}", count(value, "day")))
        }
        "Date" => Some(format!(" on {}", value.split('T').next().unwrap_or_default())),
        "NewerNoncurrentVersions" => Some(format!(" (except the newest {value})")),
        _ => None,
    }
}

fn count(number: &str, noun: &str) -> String {
    number.parse().map_or_else(|_| format!("{number} {noun}s"), |number| counted(number, noun))
}
