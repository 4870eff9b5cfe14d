//! Removes unsupported rules from the lifecycle configuration of a source bucket, so that `vaultaire migrate` can
//! import the others. MinIO has several extensions of S3's format.

use quick_xml::Reader;
use quick_xml::events::Event;
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::ops::bucket_lifecycle;
use vaultaire_runtime::outside::one_line;
use vaultaire_storage::source_bucket::documents::texts;

/// The elements that a rule can have in S3.
const ELEMENTS: [&str; 23] = [
    "AbortIncompleteMultipartUpload",
    "And",
    "Date",
    "Days",
    "DaysAfterInitiation",
    "Expiration",
    "ExpiredObjectDeleteMarker",
    "Filter",
    "ID",
    "Key",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "NoncurrentVersionExpiration",
    "NoncurrentVersionTransition",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "Prefix",
    "Rule",
    "Status",
    "StorageClass",
    "Tag",
    "Transition",
    "Value",
];

/// Returns a document with the supported rules, or an empty text if there is none. Each other rule
/// gets a note.
pub fn supported(xml: &str, notes: &mut Vec<String>) -> String {
    // The parser of the whole document reports this.
    let Some(rules) = split(xml) else { return xml.to_owned() };

    let mut kept = String::new();
    for (place, rule) in rules.iter().enumerate() {
        let Some(why) = obstacle(rule) else {
            kept.push_str(rule);
            continue;
        };

        let id = one_line(&found(rule, &["ID"]).concat());
        let name = if id.is_empty() { format!("number {}", place + 1) } else { format!("{id:?}") };
        notes.push(format!(
            "lifecycle rule {name} is not migrated: {why}. If it deletes objects, disable it at the \
             source before --cut-over"
        ));
    }

    if kept.is_empty() { kept } else { document(&kept) }
}

/// Why a parser has refused a setting. S3's text for malformed XML addresses the author of a request.
pub fn reason(error: &S3Error) -> String {
    if error.is(Code::MalformedXML) {
        return "the source's XML does not follow S3's schema".to_owned();
    }
    one_line(error.message().trim_end_matches('.'))
}

/// The XML of each rule. None: the document is not well-formed.
fn split(xml: &str) -> Option<Vec<String>> {
    let mut reader = Reader::from_str(xml);
    let mut rules = Vec::new();

    loop {
        match reader.read_event().ok()? {
            Event::Start(start) if start.local_name().as_ref() == "Rule" => {
                let span = reader.read_to_end(start.name()).ok()?;
                let first = usize::try_from(span.start).ok()?;
                let end = usize::try_from(span.end).ok()?;
                rules.push(format!("<Rule>{}</Rule>", xml.get(first..end)?));
            }
            Event::Eof => return Some(rules),
            _ => {}
        }
    }
}

fn obstacle(rule: &str) -> Option<String> {
    if let Some(name) = unknown_element(rule) {
        return Some(format!("the element {} is not supported", one_line(&name)));
    }

    let action = "NoncurrentVersionExpiration";
    let has_count = !found(rule, &[action, "NewerNoncurrentVersions"]).is_empty();
    if has_count && found(rule, &[action, "NoncurrentDays"]).is_empty() {
        return Some("NewerNoncurrentVersions needs NoncurrentDays of at least 1".to_owned());
    }

    bucket_lifecycle::parse_imported(&document(rule)).err().as_ref().map(reason)
}

fn unknown_element(rule: &str) -> Option<String> {
    let mut reader = Reader::from_str(rule);
    loop {
        match reader.read_event().ok()? {
            Event::Start(element) | Event::Empty(element) => {
                let name = element.local_name().as_ref().to_owned();
                if !ELEMENTS.contains(&name.as_str()) {
                    return Some(name);
                }
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

fn found(rule: &str, path: &[&str]) -> Vec<String> {
    texts(rule.as_bytes(), path).unwrap_or_default()
}

fn document(rules: &str) -> String {
    format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(id: &str, action: &str) -> String {
        format!("<Rule><ID>{id}</ID><Status>Enabled</Status>{action}</Rule>")
    }

    #[test]
    fn a_rule_is_kept_if_minio_omits_the_zero_days_of_its_transitions() {
        let actions = "<Expiration><Days>365</Days></Expiration>\
            <Transition><StorageClass>WARM</StorageClass></Transition>\
            <NoncurrentVersionTransition><StorageClass>WARM</StorageClass></NoncurrentVersionTransition>";
        let xml = document(&rule("tiered", actions));

        let mut notes = Vec::new();
        assert_eq!(supported(&xml, &mut notes), xml, "{notes:?}");
        assert_eq!(bucket_lifecycle::parse_imported(&xml).unwrap()[0].expire_days, Some(365));
    }

    #[test]
    fn an_extension_of_minio_leaves_out_only_its_own_rule() {
        let plain = rule("a&amp;b", "<Expiration><Days>30</Days></Expiration>");
        let rules = [
            rule(
                "all",
                "<Expiration><Days>30</Days>\
                 <ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>",
            ),
            plain.clone(),
            rule(
                "two",
                "<NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions>\
                 </NoncurrentVersionExpiration>",
            ),
            rule("", "<Expiration><Days>0</Days></Expiration>"),
        ];

        let mut notes = Vec::new();
        assert_eq!(supported(&document(&rules.concat()), &mut notes), document(&plain));

        let expected = [
            ("\"all\"", "ExpiredObjectAllVersions"),
            ("\"two\"", "needs NoncurrentDays"),
            ("number 4", "positive"),
        ];
        assert_eq!(notes.len(), expected.len(), "{notes:?}");
        for (note, (name, why)) in notes.iter().zip(expected) {
            assert!(note.contains(name) && note.contains(why), "{note}");
        }
    }
}
