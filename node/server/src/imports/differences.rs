//! Names the settings of a source bucket that a migration does not copy, because it copies each setting
//! once and replaces none. The source may have changed since, for example to revoke public access.

use std::collections::BTreeSet;

use vaultaire_proto::row::BucketExtras;
use vaultaire_proto::row::import::ImportedSettings;
use vaultaire_proto::row::quota::Quota;

pub fn notes(here: &BucketExtras, source: &ImportedSettings) -> Vec<String> {
    let is_imported = here.import.is_some();
    let is_complete = here.import.as_ref().is_some_and(|record| record.is_complete);

    let has_same_tags = BTreeSet::from_iter(&here.tags) == BTreeSet::from_iter(&source.tags);
    // A run without MinIO's bucket export does not know the quota.
    let has_same_quota = source.quota == Quota::default() || here.quota == source.quota;

    // The setting, whether the cluster's stays, and whether it equals the source's.
    let settings = [
        ("policy", is_imported || !here.policy.is_empty(), here.policy == source.policy),
        ("tags", is_imported || !here.tags.is_empty(), has_same_tags),
        ("CORS rules", is_imported || !here.cors.is_empty(), here.cors == source.cors),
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
    use vaultaire_proto::row::import::ImportRecord;

    use super::*;

    fn imported(record: ImportRecord) -> BucketExtras {
        BucketExtras { import: Some(record), ..BucketExtras::default() }
    }

    #[test]
    fn a_policy_that_was_removed_at_the_source_is_named() {
        let here = BucketExtras { policy: "public".into(), ..imported(ImportRecord::default()) };
        let source = ImportedSettings { policy: "public".into(), ..ImportedSettings::default() };

        assert!(notes(&here, &source).is_empty());
        assert!(notes(&BucketExtras::default(), &source).is_empty());
        assert!(notes(&here, &ImportedSettings::default()).concat().contains("policy"));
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
