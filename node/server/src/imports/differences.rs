//! Compares the settings of a migrated bucket with those of its source bucket, which may have changed since they
//! were imported. A policy that cannot be updated from the source is a conflict. Other differences are only
//! reported.

use std::collections::BTreeSet;

use vaultaire_proto::BucketName;
use vaultaire_proto::row::BucketExtras;
use vaultaire_proto::row::import::{
    ImportedSettings, is_imported_policy, marked_cors, marked_policy,
};
use vaultaire_proto::row::quota::Quota;

/// Whether an import changes the bucket's policy or CORS rules, or restricts its public access.
pub fn changes_access(here: &BucketExtras, source: &ImportedSettings) -> bool {
    let must_restrict = source.restricts_public_access() && !restricts(here);
    source.replaces_policy(&here.policy, here.import.is_none())
        || source.replaces_cors(&here.cors, here.import.is_none())
        || must_restrict && is_imported_policy(&here.policy)
}

/// Why the bucket may allow more than the source after an import.
pub fn policy_conflict(
    name: &BucketName,
    here: &BucketExtras,
    source: &ImportedSettings,
    skips_policy: bool,
) -> Option<String> {
    if skips_policy {
        return is_imported_policy(&here.policy).then(|| {
            format!(
                "it still has the policy that was copied earlier, which may allow more than the \
                 source does now; replace or delete it in the cluster, or omit --skip-policy {name}"
            )
        });
    }

    // A user may have given it the source's policy, in any spelling.
    let is_same = here.policy == source.policy
        || marked_policy(&here.policy).is_some_and(|marked| marked == source.policy);
    let is_as_strict = restricts(here) || !source.restricts_public_access();
    let follows = is_imported_policy(&here.policy)
        || source.replaces_policy(&here.policy, here.import.is_none());
    if follows || is_same && is_as_strict {
        return None;
    }

    Some(format!(
        "its policy or public access block differs from the source's, and the cluster's policy is \
         not an unchanged copy; set the policy that you need in the cluster, and pass --skip-policy \
         {name} to keep it"
    ))
}

fn restricts(here: &BucketExtras) -> bool {
    here.public_access.is_some_and(|block| block.restrict_buckets)
}

pub fn notes(here: &BucketExtras, source: &ImportedSettings) -> Vec<String> {
    let is_imported = here.import.is_some();
    let is_complete = here.import.as_ref().is_some_and(|record| record.is_complete);

    let has_same_tags = BTreeSet::from_iter(&here.tags) == BTreeSet::from_iter(&source.tags);
    let replaces_cors = source.replaces_cors(&here.cors, !is_imported);
    // A run without MinIO's bucket export does not know the quota.
    let has_same_quota = source.quota == Quota::default() || here.quota == source.quota;

    // Each entry: the setting, whether the cluster keeps its own value, and whether that equals the source's.
    let settings = [
        ("tags", is_imported || !here.tags.is_empty(), has_same_tags),
        ("CORS rules", !replaces_cors, marked_cors(&here.cors) == source.cors),
        ("lifecycle rules", is_complete, here.lifecycle == source.lifecycle),
        ("quota", is_complete, has_same_quota),
    ];

    let mut notes = Vec::new();
    for (name, stays, is_same) in settings {
        if stays && !is_same {
            notes.push(format!(
                "the source and the cluster differ in its {name}, and this command does not change \
                 the cluster's; compare the two"
            ));
        }
    }

    if source.replaces_policy(&here.policy, !is_imported) && is_imported {
        notes.push(
            "its policy has changed at the source; a run without blockers copies it".to_owned(),
        );
    }
    if replaces_cors && is_imported {
        notes.push(
            "its CORS rules have changed at the source; a run without blockers copies them"
                .to_owned(),
        );
    }
    if restricts(here) && source.public_access.is_some_and(|block| !block.restrict_buckets) {
        notes.push(
            "its policy is public, but RestrictPublicBuckets stays on in the cluster".to_owned(),
        );
    }

    for id in here.import.iter().flat_map(|record| &record.enabled_rules) {
        if !is_complete && source.lifecycle.iter().all(|rule| rule.id != *id) {
            notes.push(format!(
                "lifecycle rule {id:?} was removed at the source, and is not migrated; set it in \
                 the cluster when the bucket is complete"
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::row::import::ImportRecord;

    use super::*;

    fn imported(record: ImportRecord) -> BucketExtras {
        BucketExtras { import: Some(record), ..BucketExtras::default() }
    }

    #[test]
    fn a_policy_that_cannot_follow_the_source_is_a_conflict() {
        let name = BucketName::parse("photos").unwrap();
        let conflicts = |here: &str, source: &str, skips_policy| {
            let here = BucketExtras { policy: here.into(), ..imported(ImportRecord::default()) };
            let source = ImportedSettings { policy: source.into(), ..ImportedSettings::default() };
            policy_conflict(&name, &here, &source, skips_policy).is_some()
        };
        let own = r#"{"Statement": "public"}"#;
        let copied = marked_policy(own).unwrap();

        assert!(!conflicts(&copied, "", false));
        assert!(!conflicts(own, &copied, false));
        assert!(!conflicts("", "", false));
        assert!(!conflicts(own, "", true));

        assert!(conflicts(own, "", false));
        assert!(conflicts("", &copied, false));
        assert!(conflicts(&copied, "", true));
    }

    #[test]
    fn a_quota_that_comes_too_late_is_named() {
        let quota = Quota { size_bytes: Some(100), objects: None };
        let source = ImportedSettings { quota, ..ImportedSettings::default() };
        let complete = ImportRecord { is_complete: true, ..ImportRecord::default() };

        assert!(notes(&imported(ImportRecord::default()), &source).is_empty());
        assert!(notes(&imported(complete), &source).concat().contains("quota"));
    }

    #[test]
    fn a_rule_that_was_removed_instead_of_disabled_is_named() {
        let record =
            ImportRecord { enabled_rules: vec!["scratch".into()], ..ImportRecord::default() };
        assert!(
            notes(&imported(record), &ImportedSettings::default()).concat().contains("scratch")
        );
    }
}
