//! Copies the notification rules of a source bucket for `vaultaire migrate`. The source sends events until the cutover,
//! and the copied rules apply from then on, so that no write goes unreported.

use std::collections::BTreeSet;

use vaultaire_proto::row::events::{EventRule, Webhook};
use vaultaire_proto::row::{Bucket, BucketExtras};
use vaultaire_router::ops::bucket_notification::{self, ImportedRules};

use super::lifecycle;

#[derive(Debug, Default)]
pub struct Plan {
    /// Empty: the bucket's rules stay as they are.
    pub rules: Vec<EventRule>,
    pub notes: Vec<String>,
}

/// `here` is the bucket in the cluster, if it is adopted already.
pub fn plan(xml: &str, webhooks: &[Webhook], here: Option<&(Bucket, BucketExtras)>) -> Plan {
    if xml.is_empty() {
        return Plan::default();
    }
    let ImportedRules { rules, mut notes } = bucket_notification::parse_imported(xml)
        .unwrap_or_else(|error| {
            let why = lifecycle::reason(&error);
            let note = format!("its notification rules are not migrated: {why}");
            ImportedRules { rules: Vec::new(), notes: vec![note] }
        });
    if rules.is_empty() {
        return Plan { rules, notes };
    }

    let names = BTreeSet::from_iter(rules.iter().map(|rule| rule.webhook.as_str()));
    let find = |name: &str| webhooks.iter().find(|one| one.name == name && one.database.is_none());
    let is_from_minio = rules.iter().any(|rule| rule.arn.starts_with("arn:minio:"));
    let format = if is_from_minio { " --format minio" } else { "" };

    for name in &names {
        if is_from_minio && find(name).is_some_and(|webhook| !webhook.has_minio_format) {
            notes.push(format!(
                "webhook {name:?} receives messages in the format of Amazon S3; for MinIO's format, \
                 set the webhook again with --format minio"
            ));
        }
    }

    // Rules that were set or removed in the cluster are the user's.
    if let Some((_, extras)) = here.filter(|(row, _)| row.rules.has_reports) {
        if extras.events != rules {
            let note = "the source and the cluster differ in its notification rules, and this \
                        command does not change the cluster's; compare the two";
            notes.push(note.to_owned());
        }
        return Plan { rules: Vec::new(), notes };
    }

    let missing = Vec::from_iter(names.into_iter().filter(|name| find(name).is_none()));
    notes.extend(missing.iter().map(|name| {
        format!(
            "its events are lost from the cutover on, because the cluster has no webhook {name:?}. \
             Before --cut-over, run `vaultaire bucket webhook set {name} --url URL{format}`; this command \
             then copies the notification rules"
        )
    }));

    let rules = if missing.is_empty() { rules } else { Vec::new() };
    Plan { rules, notes }
}
