//! The lifecycle rules for tiering an adopted bucket in place: a plan tags an object, and a rule of the source bucket
//! then moves it. Unlike a copy, such a transition keeps the ETag and date, fires no `ObjectCreated`, and needs no
//! write permission. This file generates these rules, and checks the bucket's other rules for conflicts.

use std::fmt::Write as _;

use serde_json::{Value, json};
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::lifecycle::terraform::quoted;
use crate::lifecycle::{Rule, due_s};
use crate::logs::times;
use crate::pricing::is_colder;
use crate::stock::StockedObject;

/// The tag's key. Its value is the storage class to which the object should move.
pub const TAG: &str = "vaultaire-class";

/// The rules wait for this age, so that a new object that overwrites a tagged one stays in its class for a while.
pub const AGE_DAYS_MIN: u32 = 30;

/// The horizon of a plan. An expiration after it does not prevent a move.
const HORIZON_S: u64 = 365 * DAY_S;

const MINIMUM_SIZE: &str = "TransitionDefaultMinimumObjectSize";

/// The lifecycle configuration of a bucket.
#[derive(Clone, Debug, Default)]
pub struct StoreRules {
    /// As `aws s3api get-bucket-lifecycle-configuration` prints it.
    configuration: Value,
    /// The enabled rules without a tag filter. Other rules do not matter, since no plan touches an object with other
    /// tags.
    own: Vec<OwnRule>,
}

#[derive(Clone, Debug)]
struct OwnRule {
    filter: Rule,
    classes: Vec<String>,
    expires_s: Option<u64>,
}

impl StoreRules {
    pub fn new(configuration: Value) -> Self {
        let own = enabled(&configuration).filter_map(OwnRule::of).collect();
        Self { configuration, own }
    }

    /// Whether every object with the tag for a class moves there.
    pub fn moves_tagged(&self, class: &str) -> bool {
        let wanted = rule(class);
        enabled(&self.configuration).any(|rule| {
            let filter = filter(rule);
            let tags = filter.get("Tag").into_iter().chain(list(filter, "Tags"));
            let is_for_all = conditions(rule) == Rule::default();
            is_for_all
                && tags.eq([&wanted["Filter"]["Tag"]])
                && rule["Transitions"] == wanted["Transitions"]
        })
    }

    /// Whether the bucket's own rules will move an object, or will delete it within a year. Then a move of the
    /// cluster might pay a minimum storage duration for nothing, and its saving could not be determined.
    pub fn will_act(&self, book: &Book, object: &StockedObject, now_s: u64) -> bool {
        let tier = |class: &str| book.tier(class).map(|tier| &book.tiers[tier]);
        let is_ahead = |class: &String| {
            *class != object.tier
                && tier(&object.tier).zip(tier(class)).is_none_or(|(from, to)| is_colder(from, to))
        };
        self.own.iter().filter(|rule| rule.filter.admits(&object.key, object.size_bytes)).any(
            |rule| {
                let by_age_s = rule.filter.expires_days.map(|days| due_s(object.written_s, days));
                let expires_s = by_age_s.or(rule.expires_s);
                rule.classes.iter().any(is_ahead)
                    || expires_s.is_some_and(|at_s| at_s < now_s + HORIZON_S)
            },
        )
    }

    /// The input of `aws s3api put-bucket-lifecycle-configuration --cli-input-json`. That replaces all rules, so
    /// it has the present ones as they are, and one for each class.
    pub fn with_rules_for(&self, bucket: &str, classes: &[String]) -> Value {
        let ours: Vec<Value> = classes.iter().map(|class| rule(class)).collect();
        let others = list(&self.configuration, "Rules")
            .filter(|rule| ours.iter().all(|own| own["ID"] != rule["ID"]));
        let rules: Vec<Value> = others.map(with_filter).chain(ours.clone()).collect();
        let mut input = json!({ "Bucket": bucket, "LifecycleConfiguration": { "Rules": rules } });
        if let Some(minimum) = self.configuration.get(MINIMUM_SIZE) {
            input[MINIMUM_SIZE] = minimum.clone();
        }
        input
    }
}

pub fn rule_id(class: &str) -> String {
    format!("vaultaire-{class}")
}

/// The same rules as blocks for the bucket's `aws_s3_bucket_lifecycle_configuration`.
pub fn terraform(classes: &[String]) -> String {
    let mut text = String::new();
    for class in classes {
        let (id, class) = (quoted(&rule_id(class)), quoted(class));
        let _ = write!(
            text,
            "rule {{
  id     = {id}
  status = \"Enabled\"

  filter {{
    tag {{
      key   = \"{TAG}\"
      value = {class}
    }}
  }}

  transition {{
    days          = {AGE_DAYS_MIN}
    storage_class = {class}
  }}
}}
"
        );
    }
    text
}

fn rule(class: &str) -> Value {
    json!({
        "ID": rule_id(class),
        "Status": "Enabled",
        "Filter": { "Tag": { "Key": TAG, "Value": class } },
        "Transitions": [{ "Days": AGE_DAYS_MIN, "StorageClass": class }],
    })
}

/// Old configurations have `Prefix` in place of `Filter`, and Amazon refuses a mixture of both.
fn with_filter(rule: &Value) -> Value {
    let mut rule = rule.clone();
    if let Some(fields) = rule.as_object_mut() {
        let prefix = fields.remove("Prefix").unwrap_or_else(|| "".into());
        fields.entry("Filter").or_insert_with(|| json!({ "Prefix": prefix }));
    }
    rule
}

fn list<'a>(value: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value[name].as_array().into_iter().flatten()
}

fn enabled(configuration: &Value) -> impl Iterator<Item = &Value> {
    list(configuration, "Rules").filter(|rule| rule["Status"] == "Enabled")
}

fn filter(rule: &Value) -> &Value {
    rule["Filter"].get("And").unwrap_or(&rule["Filter"])
}

/// The prefix and size conditions of a rule.
fn conditions(rule: &Value) -> Rule {
    let filter = filter(rule);
    Rule {
        prefix: filter["Prefix"]
            .as_str()
            .or(rule["Prefix"].as_str())
            .unwrap_or_default()
            .to_owned(),
        larger_than: filter["ObjectSizeGreaterThan"].as_u64().filter(|bytes| *bytes > 0),
        smaller_than: filter["ObjectSizeLessThan"].as_u64(),
        ..Rule::default()
    }
}

impl OwnRule {
    fn of(rule: &Value) -> Option<Self> {
        if filter(rule).get("Tag").is_some() || list(filter(rule), "Tags").next().is_some() {
            return None;
        }
        let days = rule["Expiration"]["Days"].as_u64().filter(|days| *days > 0);
        let classes =
            list(rule, "Transitions").filter_map(|transition| transition["StorageClass"].as_str());
        Some(Self {
            filter: Rule {
                expires_days: days.and_then(|days| days.try_into().ok()),
                ..conditions(rule)
            },
            classes: classes.map(str::to_owned).collect(),
            expires_s: rule["Expiration"]["Date"]
                .as_str()
                .map(|date| times::of_iso_8601(date).unwrap_or(0)),
        })
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;

    use super::*;

    fn present() -> Value {
        json!({ MINIMUM_SIZE: "varies_by_storage_class", "Rules": [
            { "ID": "old", "Status": "Enabled", "Prefix": "logs/", "Expiration": { "Days": 500 } },
            { "ID": "cool", "Status": "Enabled", "Filter": { "And": { "Prefix": "raw/", "ObjectSizeGreaterThan": 9 } },
              "Transitions": [{ "Days": 900, "StorageClass": "STANDARD_IA" }] },
            { "ID": "off", "Status": "Disabled", "Filter": {}, "Expiration": { "Days": 1 } },
            { "ID": "marked", "Status": "Enabled", "Filter": { "Tag": { "Key": "k", "Value": "v" } }, "Expiration": { "Days": 1 } },
            { "ID": "dated", "Status": "Enabled", "Filter": { "Prefix": "tmp/" }, "Expiration": { "Date": "1972-01-01T00:00:00Z" } },
        ]})
    }

    #[test]
    fn objects_are_left_to_rules_that_have_something_to_do_with_them() {
        let (rules, book) = (StoreRules::new(present()), books::builtin());
        let acts = |key: &str, tier: &str, day: u64| {
            let object = StockedObject {
                key: key.into(),
                tier: tier.into(),
                size_bytes: 10,
                ..Default::default()
            };
            rules.will_act(&book, &object, day * DAY_S)
        };
        assert!(!acts("logs/a", "STANDARD", 100) && acts("logs/a", "STANDARD", 200));
        assert!(
            acts("raw/a", "STANDARD", 0)
                && !acts("raw/a", "STANDARD_IA", 0)
                && !acts("raw/a", "GLACIER_IR", 0)
        );
        assert!(!acts("tmp/a", "STANDARD", 300) && acts("tmp/a", "STANDARD", 400));
        assert!(!acts("other", "STANDARD", 9_000));
    }

    #[test]
    fn the_file_keeps_the_present_rules_and_can_be_made_again() {
        let (before, classes) = (StoreRules::new(present()), ["GLACIER_IR".to_owned()]);
        let input = before.with_rules_for("photos", &classes);
        let rules = &input["LifecycleConfiguration"]["Rules"];
        assert_eq!(
            (&rules[0]["Filter"], rules[0].get("Prefix")),
            (&json!({ "Prefix": "logs/" }), None)
        );
        assert!((1..5).all(|place| rules[place] == present()["Rules"][place]));
        let after = StoreRules::new(json!({ "Rules": rules, MINIMUM_SIZE: input[MINIMUM_SIZE] }));
        assert!(!before.moves_tagged("GLACIER_IR") && after.moves_tagged("GLACIER_IR"));
        assert!(!after.moves_tagged("STANDARD_IA"));
        assert_eq!(after.with_rules_for("photos", &classes), input);
        let mut narrow = rule("GLACIER_IR");
        narrow["Filter"] = json!({ "And": { "Prefix": "a/", "Tags": [narrow["Filter"]["Tag"]] } });
        assert!(!StoreRules::new(json!({ "Rules": [narrow] })).moves_tagged("GLACIER_IR"));
    }
}
