//! Writes recommended lifecycle rules as Terraform, to be pasted next to the bucket resources.

use std::fmt::Write as _;

use serde_json::Value;

use crate::lifecycle::change::{Change, NamedTransition, NewRule, UPLOAD_DAYS, UPLOADS, VERSIONS};
use crate::lifecycle::json::{azure_rules, azure_versions};
use crate::provider::{AZURE_RESTORED_DAYS, Provider};

pub fn resources(provider: Provider, change: &Change) -> String {
    let dropped = change
        .dropped_names()
        .map(|name| format!("# Remove the transitions of the present rule {}.\n", quoted(name)));
    let dropped: String = dropped.collect();
    match provider {
        Provider::Amazon => dropped + &amazon(change),
        Provider::Azure => dropped + &azure(change),
        Provider::Google => dropped + &google(change),
    }
}

fn amazon(change: &Change) -> String {
    let mut text = String::from(
        "# A bucket has one lifecycle configuration. If there is one already, add these rules to it.\n# This file lacks the current rules, and replaces them if it is applied alone.\n",
    );
    for bucket in &change.buckets {
        let mut namer = change.namer(Provider::Amazon, bucket);
        let mut rule = |name: &str, body: String| {
            let id = quoted(&namer(name));
            format!("\n  rule {{\n    id     = {id}\n    status = \"Enabled\"\n{body}  }}\n")
        };
        let moving = change.rules_of(bucket).map(|new| rule(&new.name(), amazon_moves(new)));
        let mut rules: String = moving.collect();
        let of_all = |block: &str, field: &str, days: u32| {
            format!("\n    filter {{}}\n\n    {block} {{\n      {field} = {days}\n    }}\n")
        };
        if let Some(days) = change.new_versions_days(bucket) {
            rules +=
                &rule(VERSIONS, of_all("noncurrent_version_expiration", "noncurrent_days", days));
        }
        if change.needs_uploads_rule(bucket) {
            let block = "abort_incomplete_multipart_upload";
            rules += &rule(UPLOADS, of_all(block, "days_after_initiation", UPLOAD_DAYS));
        }
        if !rules.is_empty() {
            let (name, bucket) = (resource_name(bucket), quoted(bucket));
            let _ = writeln!(
                text,
                "\nresource \"aws_s3_bucket_lifecycle_configuration\" \"{name}\" {{\n  bucket = {bucket}\n{rules}}}"
            );
        }
    }
    text
}

fn amazon_moves(rule: &NewRule) -> String {
    let prefix = quoted(&rule.prefix);
    let filter = match rule.larger_than {
        Some(bytes) if rule.prefix.is_empty() => format!("object_size_greater_than = {bytes}"),
        Some(bytes) => format!(
            "and {{\n        prefix                   = {prefix}\n        object_size_greater_than = {bytes}\n      }}"
        ),
        None => format!("prefix = {prefix}"),
    };
    let mut text = format!("\n    filter {{\n      {filter}\n    }}\n");
    for NamedTransition { days, storage_class } in &rule.transitions {
        let class = quoted(storage_class);
        let _ = write!(
            text,
            "\n    transition {{\n      days          = {days}\n      storage_class = {class}\n    }}\n"
        );
    }
    text
}

fn azure(change: &Change) -> String {
    let mut text = String::from(
        "# An account has one policy. If there is one already, add these rules to it.\n# This file lacks the current rules, and replaces them if it is applied alone.\nresource \"azurerm_storage_management_policy\" \"colder\" {\n  storage_account_id = azurerm_storage_account.this.id # the account of the containers\n",
    );
    let mut namer = change.namer(Provider::Azure, "");
    let mut rule = |name: &str, paths: &[String], (block, fields): (&str, String)| {
        let paths: Vec<String> = paths.iter().map(|path| quoted(path)).collect();
        format!(
            "\n  rule {{\n    name    = \"{}\"\n    enabled = true\n\n    filters {{\n      prefix_match = [{}]\n      blob_types   = [\"blockBlob\"]\n    }}\n\n    actions {{\n      {block} {{\n{fields}      }}\n    }}\n  }}\n",
            namer(name),
            paths.join(", ")
        )
    };
    for (transitions, paths) in azure_rules(&change.rules) {
        let mut fields = String::new();
        for NamedTransition { days, storage_class } in transitions {
            let field =
                format!("        tier_to_{}_after_days_since", storage_class.to_lowercase());
            let _ = writeln!(fields, "{field}_modification_greater_than = {days}");
            if storage_class == "Archive" {
                let _ = writeln!(
                    fields,
                    "{field}_last_tier_change_greater_than = {AZURE_RESTORED_DAYS}"
                );
            }
        }
        text += &rule("colder", &paths, ("base_blob", fields));
    }
    for (days, paths) in azure_versions(change) {
        let fields = format!("        delete_after_days_since_creation = {days}\n");
        text += &rule("formerVersions", &paths, ("version", fields));
    }
    text + "}\n"
}

/// Google's rules are a part of the bucket.
fn google(change: &Change) -> String {
    let rule = |condition: String, action: String| {
        format!(
            "lifecycle_rule {{\n  condition {{\n{condition}  }}\n  action {{\n{action}  }}\n}}\n"
        )
    };
    let mut text = String::new();
    for bucket in &change.buckets {
        let _ = writeln!(text, "# Into the resource google_storage_bucket of {}:", quoted(bucket));
        for new in change.rules_of(bucket) {
            for NamedTransition { days, storage_class } in &new.transitions {
                let mut condition = format!("    age = {days}\n");
                // Terraform leaves a zero out otherwise, and the rule would have no condition.
                if *days == 0 {
                    condition += "    send_age_if_zero = true\n";
                }
                if !new.prefix.is_empty() {
                    let _ = writeln!(condition, "    matches_prefix = [{}]", quoted(&new.prefix));
                }
                condition += "    with_state = \"LIVE\"\n";

                let class = quoted(storage_class);
                let action = format!(
                    "    type          = \"SetStorageClass\"\n    storage_class = {class}\n"
                );
                text += &rule(condition, action);
            }
        }
        if let Some(days) = change.new_versions_days(bucket) {
            let condition = format!("    days_since_noncurrent_time = {days}\n");
            text += &rule(condition, "    type = \"Delete\"\n".to_owned());
        }
    }
    text
}

/// A string of Terraform's language, in which `${` and `%{` begin templates.
pub(super) fn quoted(text: &str) -> String {
    let text = Value::from(text).to_string();
    text.replace("${", "$${").replace("%{", "%%{")
}

/// The name of a bucket with only what names of resources may have.
fn resource_name(bucket: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || character == '-';
    let plain = |character| if is_plain(character) { character } else { '_' };
    let name: String = bucket.chars().map(plain).collect();
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphabetic());
    if begins_well { name } else { format!("_{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::tests::new_rule;

    #[test]
    fn names_are_written_as_terraform_reads_them() {
        let mut rules = vec![new_rule("a.b", "x${y}/\"z\"/"), new_rule("2c", "")];
        rules[1].transitions[0].days = 0;
        let buckets = vec!["a.b".to_owned(), "2c".to_owned()];
        let change = Change { buckets, rules, ..Change::default() };
        let text = resources(Provider::Amazon, &change);
        for part in [
            "\"aws_s3_bucket_lifecycle_configuration\" \"a_b\" {\n  bucket = \"a.b\"",
            "\"aws_s3_bucket_lifecycle_configuration\" \"_2c\" {",
            r#"prefix = "x$${y}/\"z\"/""#,
            "days          = 30",
            "days_after_initiation = 7",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        let text = resources(Provider::Azure, &change);
        assert!(text.contains("prefix_match = [\"2c/\"]"), "{text}");
        assert!(text.contains("_after_days_since_modification_greater_than = 30"), "{text}");
        let text = resources(Provider::Google, &change);
        assert!(text.contains("google_storage_bucket of \"2c\""), "{text}");
        assert!(text.contains("age = 0\n    send_age_if_zero = true\n"), "{text}");
        assert!(text.contains("age = 30\n    matches_prefix"), "{text}");
        assert_eq!(text.matches("with_state = \"LIVE\"").count(), 2, "{text}");
    }
}
