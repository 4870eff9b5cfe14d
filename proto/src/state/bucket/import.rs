//! Gives a migrated bucket the settings of its source. The policy and the CORS rules follow the source until a user
//! changes them. Every other setting is imported at most once, and never replaces one that the bucket has, so a
//! repeated migration does not undo its change or deletion.

use crate::id::BucketId;
use crate::level::DEFAULT_BACKUPS_LEVEL;
use crate::rejection::Rejection;
use crate::row::identity::Entity;
use crate::row::import::{ImportRecord, ImportedSettings, is_imported_policy};
use crate::row::lifecycle::LifecycleState;
use crate::row::quota::Quota;
use crate::row::source_bucket::AdoptionMode;
use crate::row::{Bucket, BucketExtras};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{bucket, cluster_status, rows};
use crate::tables::Reader;

pub(crate) fn apply(
    context: &mut Context<'_>,
    mut row: Bucket,
    record: &ImportRecord,
    settings: &ImportedSettings,
) -> ApplyResult {
    let mut extras = rows::bucket::extras(context.tables, row.id);
    let is_adopted = row.rules.adoption.is_some();
    match &extras.import {
        None if !is_adopted => return Err(Rejection::NotAdopted),
        Some(former) if former.source != record.source => return Err(Rejection::Malformed),
        None | Some(_) => {}
    }
    if record.is_complete && is_adopted {
        return Err(Rejection::Adopted);
    }

    follow_policy(context, &mut row, &mut extras, settings);
    if settings.replaces_cors(&extras.cors, extras.import.is_none()) {
        extras.cors.clone_from(&settings.cors);
    }
    if extras.import.is_none() && extras.tags.is_empty() {
        extras.tags.clone_from(&settings.tags);
    }

    let former = extras.import.clone().unwrap_or_default();
    if !former.is_complete {
        if record.is_complete {
            add_last_settings(&mut row, &mut extras, settings);
        }

        // A check is made before a finish. Any other command may carry one that is no longer valid.
        let is_checked =
            record.compared.is_some() && row.rules.adoption == Some(AdoptionMode::Owned);
        let check = if is_checked { record } else { &former };
        extras.import = Some(ImportRecord {
            compared: check.compared,
            has_searched_drives: check.has_searched_drives,
            ..record.clone()
        });
    }

    bucket::change_extras(context, row.id, |stored| *stored = extras);
    Ok(bucket::put_changed(context, row))
}

/// A deleted bucket keeps only the record of its migration, so that a repeated one does not recreate it.
pub(crate) fn delete_other_extras(context: &mut Context<'_>, id: BucketId) {
    let import =
        rows::bucket::extras(context.tables, id).import.filter(|record| record.is_complete);

    if import.is_some()
        && cluster_status::get(context.tables).command_level >= DEFAULT_BACKUPS_LEVEL
    {
        rows::put(
            context.tables,
            key::bucket_extras(id),
            &BucketExtras { import, ..BucketExtras::default() },
        );
    } else {
        context.tables.delete(&key::bucket_extras(id));
    }
}

/// Compares only the name of the source bucket, because a server can have several URLs.
pub(crate) fn find(reader: &dyn Reader, source: &str) -> BucketExtras {
    let all: Vec<BucketExtras> = rows::all(reader, &key::all(Prefix::BucketExtras));
    let import = all
        .into_iter()
        .filter_map(|extras| extras.import)
        .find(|record| record.source.rsplit('/').next() == Some(source));
    BucketExtras { import, ..BucketExtras::default() }
}

fn follow_policy(
    context: &mut Context<'_>,
    row: &mut Bucket,
    extras: &mut BucketExtras,
    settings: &ImportedSettings,
) {
    if settings.replaces_policy(&extras.policy, extras.import.is_none()) {
        let event = if settings.policy.is_empty() { Event::Deleted } else { Event::Changed };
        revision::note(context, Entity::BucketPolicy(row.name.to_string()), event);
        extras.policy.clone_from(&settings.policy);
        extras.public_access = extras.public_access.or(settings.public_access);
        row.has_policy = !settings.policy.is_empty();
    }

    // A block that the bucket has is only ever made stricter.
    if is_imported_policy(&extras.policy) && settings.restricts_public_access() {
        let block = extras.public_access.get_or_insert_default();
        block.restrict_buckets = true;
        block.is_removed = false;
    }
}

fn add_last_settings(row: &mut Bucket, extras: &mut BucketExtras, settings: &ImportedSettings) {
    if extras.lifecycle.is_empty() && !settings.lifecycle.is_empty() {
        extras.lifecycle.clone_from(&settings.lifecycle);
        row.rules.lifecycle = LifecycleState::Unchecked;
    }

    if extras.quota == Quota::default() && settings.quota != Quota::default() {
        extras.quota = settings.quota;
        row.rules.has_quota = true;
    }

    row.rules.encrypts |= settings.encrypts;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::command::Operation;
    use crate::command::changes::BucketChange;
    use crate::command::migration::MigrationChange;
    use crate::name::BucketName;
    use crate::response::Response;
    use crate::row::import::{marked_cors, marked_policy};
    use crate::row::lifecycle::LifecycleRule;
    use crate::row::source_bucket::SourceBucket;
    use crate::row::{CorsRule, PublicAccessBlock};
    use crate::state::tests::control::Control;

    use crate::time::TimeMs;

    fn settled(control: &mut Control, operation: Operation) -> Response {
        let response = control.run(operation);
        if let Response::Bucket(Bucket { id: bucket, generation, settled: false, .. }) = response {
            control.run(Operation::SettleBucket { bucket, generation, empty: true });
        }
        response
    }

    fn adopted() -> (Control, BucketId) {
        let mut control = Control::new();
        control.run(Operation::CreateUser { name: "ann".into() });
        let name = BucketName::parse("photos").unwrap();
        let adopt = Operation::AdoptBucket {
            name: name.clone(),
            owner: rows::user::by_name(&control.tables, "ann").unwrap().id,
            source_bucket: SourceBucket::default(),
            mode: AdoptionMode::Shared,
        };

        settled(&mut control, adopt);
        let bucket = rows::bucket::by_name(&control.tables, &name).unwrap().id;
        (control, bucket)
    }

    /// Skips the steps of a migration, which need shards.
    fn set_mode(control: &mut Control, bucket: BucketId, mode: Option<AdoptionMode>) {
        let mut row: Bucket = rows::get(&control.tables, &key::bucket(bucket)).unwrap();
        row.rules.adoption = mode;
        rows::put(&mut control.tables, key::bucket(bucket), &row);
    }

    fn settings() -> ImportedSettings {
        ImportedSettings {
            policy: "imported".into(),
            public_access: Some(PublicAccessBlock::REMOVED),
            tags: vec![("team".into(), "blue".into())],
            lifecycle: vec![LifecycleRule { expire_days: Some(30), ..LifecycleRule::default() }],
            quota: Quota { size_bytes: Some(100), objects: None },
            ..ImportedSettings::default()
        }
    }

    fn import(bucket: BucketId, is_complete: bool) -> Operation {
        let record = ImportRecord { is_complete, ..ImportRecord::default() };
        let change = BucketChange::Import { record, settings: settings() };
        Operation::ChangeBucket { bucket, change }
    }

    fn marked(statement: &str) -> String {
        marked_policy(&format!(r#"{{"Id": "own", "Statement": "{statement}"}}"#)).unwrap()
    }

    fn import_policy(bucket: BucketId, policy: &str, block: PublicAccessBlock) -> Operation {
        let settings =
            ImportedSettings { policy: policy.into(), public_access: Some(block), ..settings() };
        let change = BucketChange::Import { record: ImportRecord::default(), settings };
        Operation::ChangeBucket { bucket, change }
    }

    fn import_check(bucket: BucketId) -> Operation {
        let record = ImportRecord { compared: Some(TimeMs(7)), ..ImportRecord::default() };
        let change = BucketChange::Import { record, settings: settings() };
        Operation::ChangeBucket { bucket, change }
    }

    fn compared(control: &Control, bucket: BucketId) -> Option<TimeMs> {
        rows::bucket::extras(&control.tables, bucket).import.unwrap().compared
    }

    #[test]
    fn an_imported_policy_follows_the_source() {
        let (mut control, bucket) = adopted();
        for policy in [marked("wide"), marked("narrow"), String::new()] {
            settled(&mut control, import_policy(bucket, &policy, PublicAccessBlock::REMOVED));
            assert_eq!(rows::bucket::extras(&control.tables, bucket).policy, policy);
        }
    }

    #[test]
    fn an_edited_policy_does_not_follow_the_source() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import_policy(bucket, &marked("wide"), PublicAccessBlock::REMOVED));

        let edited = marked("wide").replace("wide", "edited");
        settled(&mut control, Operation::SetPolicy { bucket, policy: edited.clone() });
        settled(&mut control, import_policy(bucket, "", PublicAccessBlock::REMOVED));
        assert_eq!(rows::bucket::extras(&control.tables, bucket).policy, edited);
    }

    fn cors(origin: &str) -> Vec<CorsRule> {
        marked_cors(&[CorsRule {
            origins: vec![origin.into()],
            methods: vec!["GET".into()],
            ..CorsRule::default()
        }])
    }

    /// Returns the rules that the bucket then has.
    fn import_cors(control: &mut Control, bucket: BucketId, cors: Vec<CorsRule>) -> Vec<CorsRule> {
        let settings = ImportedSettings { cors, ..settings() };
        let change = BucketChange::Import { record: ImportRecord::default(), settings };
        settled(control, Operation::ChangeBucket { bucket, change });
        rows::bucket::extras(&control.tables, bucket).cors
    }

    #[test]
    fn imported_cors_rules_follow_the_source() {
        let (mut control, bucket) = adopted();
        for rules in [cors("*"), cors("https://app.example.com"), Vec::new()] {
            assert_eq!(import_cors(&mut control, bucket, rules.clone()), rules);
        }
    }

    #[test]
    fn edited_cors_rules_do_not_follow_the_source() {
        let (mut control, bucket) = adopted();
        let mut edited = cors("*");
        edited.first_mut().unwrap().methods.push("PUT".into());

        import_cors(&mut control, bucket, edited.clone());
        assert_eq!(import_cors(&mut control, bucket, cors("*")), edited);
    }

    #[test]
    fn public_access_is_restricted_with_the_source_and_stays_so() {
        let (mut control, bucket) = adopted();
        let open = PublicAccessBlock::REMOVED;

        for (block, restricts) in
            [(open, false), (PublicAccessBlock::default(), true), (open, true)]
        {
            settled(&mut control, import_policy(bucket, &marked("public"), block));
            let stored = rows::bucket::extras(&control.tables, bucket).public_access.unwrap();
            assert_eq!(stored.restrict_buckets, restricts);
        }
    }

    #[test]
    fn a_check_is_recorded_only_before_a_finish() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import_check(bucket));
        assert_eq!(compared(&control, bucket), None);

        set_mode(&mut control, bucket, Some(AdoptionMode::Owned));
        settled(&mut control, import_check(bucket));
        settled(&mut control, import(bucket, false));
        assert_eq!(compared(&control, bucket), Some(TimeMs(7)));
    }

    #[test]
    fn a_check_does_not_outlast_its_finish() {
        use AdoptionMode::{Finished, Finishing, Owned, Returning};

        for (next, is_kept) in [(Finished, true), (Owned, false), (Returning, false)] {
            let (mut control, bucket) = adopted();
            set_mode(&mut control, bucket, Some(Owned));
            settled(&mut control, import_check(bucket));

            for mode in [Finishing, next] {
                let row: Bucket = rows::get(&control.tables, &key::bucket(bucket)).unwrap();
                let change = MigrationChange::Mode { generation: row.generation, mode: Some(mode) };
                settled(&mut control, Operation::ChangeMigration { bucket, change });
            }
            assert_eq!(compared(&control, bucket).is_some(), is_kept, "{next:?}");
        }
    }

    #[test]
    fn a_repeated_import_does_not_restore_a_deleted_policy() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import(bucket, false));
        assert_eq!(rows::bucket::extras(&control.tables, bucket).policy, "imported");

        settled(&mut control, Operation::SetPolicy { bucket, policy: String::new() });
        settled(&mut control, import(bucket, false));
        assert_eq!(rows::bucket::extras(&control.tables, bucket).policy, "");
    }

    #[test]
    fn a_policy_of_the_cluster_stays_and_is_not_made_public() {
        let (mut control, bucket) = adopted();
        settled(&mut control, Operation::SetPolicy { bucket, policy: "own".into() });
        settled(&mut control, import(bucket, false));

        let extras = rows::bucket::extras(&control.tables, bucket);
        assert_eq!((extras.policy.as_str(), extras.public_access), ("own", None));
        assert_eq!(extras.tags, settings().tags);
    }

    #[test]
    fn lifecycle_and_quota_are_imported_once_after_the_adoption() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import(bucket, false));
        assert_eq!(control.run(import(bucket, true)), Response::Rejected(Rejection::Adopted));
        assert!(rows::bucket::extras(&control.tables, bucket).lifecycle.is_empty());

        set_mode(&mut control, bucket, None);
        settled(&mut control, import(bucket, true));
        let extras = rows::bucket::extras(&control.tables, bucket);
        assert_eq!((extras.lifecycle, extras.quota), (settings().lifecycle, settings().quota));

        let change = BucketChange::Lifecycle(Vec::new());
        settled(&mut control, Operation::ChangeBucket { bucket, change });
        settled(&mut control, import(bucket, true));
        assert!(rows::bucket::extras(&control.tables, bucket).lifecycle.is_empty());
    }

    #[test]
    fn a_bucket_that_was_not_migrated_takes_no_import() {
        let (mut control, bucket) = adopted();
        set_mode(&mut control, bucket, None);
        assert_eq!(control.run(import(bucket, true)), Response::Rejected(Rejection::NotAdopted));
    }
}
