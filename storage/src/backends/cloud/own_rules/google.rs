//! The lifecycle rules of a bucket of Google. All of its classes can be read at once, so only rules that
//! delete do harm.

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
pub struct Rules {
    #[serde(default, rename = "Rule")]
    rules: Vec<Rule>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rule {
    action: Action,
    #[serde(default)]
    condition: Condition,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Action {
    delete: Option<Present>,
}

#[derive(Debug, Deserialize)]
struct Present {}

/// All that are given must hold.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Condition {
    is_live: Option<String>,
    number_of_newer_versions: Option<String>,
    days_since_noncurrent_time: Option<String>,
    noncurrent_time_before: Option<String>,
    days_since_custom_time: Option<String>,
    custom_time_before: Option<String>,
    #[serde(default)]
    matches_prefix: Vec<Prefixes>,
}

/// One of them must hold. Each is an element of its own, or one below this.
#[derive(Debug, Deserialize)]
struct Prefixes {
    #[serde(rename = "$text")]
    text: Option<String>,
    #[serde(default, rename = "Prefix")]
    prefixes: Vec<String>,
}

impl Condition {
    /// Whether it can hold for blobs under a prefix. They are live, and have no time of their own.
    fn covers(&self, prefix: &str) -> bool {
        let of_others = [
            &self.number_of_newer_versions,
            &self.days_since_noncurrent_time,
            &self.noncurrent_time_before,
            &self.days_since_custom_time,
            &self.custom_time_before,
        ];
        let mut named =
            self.matches_prefix.iter().flat_map(|one| one.text.iter().chain(&one.prefixes));
        self.is_live.as_deref() != Some("false")
            && of_others.iter().all(|condition| condition.is_none())
            && (self.matches_prefix.is_empty()
                || named.any(|own| own.starts_with(prefix) || prefix.starts_with(own.as_str())))
    }
}

impl Rules {
    /// Whether the rule with this index may apply to blobs under a prefix.
    pub fn covers(&self, index: usize, prefix: &str) -> bool {
        self.rules.get(index).is_none_or(|rule| rule.condition.covers(prefix))
    }

    /// The rules that delete blobs under a prefix, as sentences. They have no names.
    pub fn told(&self, prefix: &str) -> Vec<String> {
        let deletes = |rule: &Rule| rule.action.delete.is_some() && rule.condition.covers(prefix);
        let harmful = (1..).zip(&self.rules).filter(|(_, rule)| deletes(rule));
        harmful
            .map(|(number, _)| {
                format!(
                    "lifecycle rule {number} of the bucket deletes blobs: remove it, or limit it to other prefixes"
                )
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_delete_blobs_are_told() {
        for (action, condition, is_harmful) in [
            ("<Delete/>", "<Age>30</Age>", true),
            ("<Delete></Delete>", "<Age>30</Age><IsLive>true</IsLive>", true),
            ("<Delete/>", "<Age>30</Age><IsLive>false</IsLive>", false),
            ("<Delete/>", "<NumberOfNewerVersions>1</NumberOfNewerVersions>", false),
            ("<Delete/>", "<DaysSinceNoncurrentTime>7</DaysSinceNoncurrentTime>", false),
            ("<Delete/>", "<DaysSinceCustomTime>7</DaysSinceCustomTime>", false),
            ("<Delete/>", "<Age>1</Age><MatchesPrefix>logs/</MatchesPrefix>", false),
            (
                "<Delete/>",
                "<MatchesPrefix>logs/</MatchesPrefix><MatchesPrefix>vault/w</MatchesPrefix>",
                true,
            ),
            (
                "<Delete/>",
                "<MatchesPrefix><Prefix>a</Prefix><Prefix>va</Prefix></MatchesPrefix>",
                true,
            ),
            ("<Delete/>", "<MatchesPrefix><Prefix>logs/</Prefix></MatchesPrefix>", false),
            ("<SetStorageClass>ARCHIVE</SetStorageClass>", "<Age>30</Age>", false),
            ("<AbortIncompleteMultipartUpload/>", "<Age>7</Age>", false),
        ] {
            let document = format!(
                "<?xml version='1.0' encoding='UTF-8'?><LifecycleConfiguration><Rule><Action>{action}</Action>\
                 <Condition>{condition}</Condition></Rule></LifecycleConfiguration>"
            );
            let rules: Rules = quick_xml::de::from_str(&document).unwrap();
            let told = rules.told("vault/");
            assert_eq!(told.len(), usize::from(is_harmful), "{action} {condition}: {told:?}");
        }
        let none: Rules = quick_xml::de::from_str("<LifecycleConfiguration/>").unwrap();
        assert!(none.told("").is_empty());
    }
}
