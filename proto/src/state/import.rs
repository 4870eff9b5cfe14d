//! Gives a migrated bucket the settings of its source. Each setting is imported at most once, in the
//! command that records the import, and never replaces one that the bucket has. A repeated
//! migration therefore undoes no change of a user, including a deletion.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::identity::Entity;
use crate::row::import::{ImportRecord, ImportedSettings};
use crate::row::lifecycle::LifecycleState;
use crate::row::quota::Quota;
use crate::row::{Bucket, BucketExtras};
use crate::state::bucket;
use crate::state::context::{Context, Outcome};
use crate::state::revision::{self, Event};

pub(super) fn apply(
    context: &mut Context<'_>,
    mut row: Bucket,
    record: &ImportRecord,
    settings: &ImportedSettings,
) -> Outcome {
    let mut extras = bucket::extras(context.tables, row.id);
    let is_adopted = row.rules.adoption.is_some();
    match &extras.import {
        None if !is_adopted => return Err(Rejection::NotAdopted),
        Some(former) if former.source != record.source => return Err(Rejection::Malformed),
        Some(former) if former.is_complete => return Ok(Response::Bucket(row)),
        None | Some(_) => {}
    }
    if record.is_complete && is_adopted {
        return Err(Rejection::Adopted);
    }

    if extras.import.is_none() {
        add_first_settings(context, &mut row, &mut extras, settings);
    }
    if record.is_complete {
        add_last_settings(&mut row, &mut extras, settings);
    }
    extras.import = Some(record.clone());

    bucket::change_extras(context, row.id, |stored| *stored = extras);
    Ok(bucket::put_changed(context, row))
}

fn add_first_settings(
    context: &mut Context<'_>,
    row: &mut Bucket,
    extras: &mut BucketExtras,
    settings: &ImportedSettings,
) {
    if extras.policy.is_empty() && !settings.policy.is_empty() {
        revision::note(context, Entity::BucketPolicy(row.name.to_string()), Event::Changed);
        extras.policy.clone_from(&settings.policy);
        extras.public_access = extras.public_access.or(settings.public_access);
        row.has_policy = true;
    }

    if extras.tags.is_empty() {
        extras.tags.clone_from(&settings.tags);
    }
    if extras.cors.is_empty() {
        extras.cors.clone_from(&settings.cors);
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
    use crate::id::BucketId;
    use crate::name::BucketName;
    use crate::row::PublicAccessBlock;
    use crate::row::lifecycle::LifecycleRule;
    use crate::row::origin::{AdoptionMode, OriginBucket};
    use crate::state::tests::control::Control;
    use crate::state::{key, rows, user};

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
            owner: user::by_name(&control.tables, "ann").unwrap().id,
            origin: OriginBucket::default(),
            mode: AdoptionMode::Shared,
        };

        settled(&mut control, adopt);
        let bucket = bucket::by_name(&control.tables, &name).unwrap().id;
        (control, bucket)
    }

    /// Skips the steps of a migration, which need shards.
    fn end_adoption(control: &mut Control, bucket: BucketId) {
        let mut row: Bucket = rows::get(&control.tables, &key::bucket(bucket)).unwrap();
        row.rules.adoption = None;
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

    #[test]
    fn a_repeated_import_does_not_restore_a_deleted_policy() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import(bucket, false));
        assert_eq!(bucket::extras(&control.tables, bucket).policy, "imported");

        settled(&mut control, Operation::SetPolicy { bucket, policy: String::new() });
        settled(&mut control, import(bucket, false));
        assert_eq!(bucket::extras(&control.tables, bucket).policy, "");
    }

    #[test]
    fn a_policy_of_the_cluster_stays_and_is_not_made_public() {
        let (mut control, bucket) = adopted();
        settled(&mut control, Operation::SetPolicy { bucket, policy: "own".into() });
        settled(&mut control, import(bucket, false));

        let extras = bucket::extras(&control.tables, bucket);
        assert_eq!((extras.policy.as_str(), extras.public_access), ("own", None));
        assert_eq!(extras.tags, settings().tags);
    }

    #[test]
    fn lifecycle_and_quota_are_imported_once_after_the_adoption() {
        let (mut control, bucket) = adopted();
        settled(&mut control, import(bucket, false));
        assert_eq!(control.run(import(bucket, true)), Response::Rejected(Rejection::Adopted));
        assert!(bucket::extras(&control.tables, bucket).lifecycle.is_empty());

        end_adoption(&mut control, bucket);
        settled(&mut control, import(bucket, true));
        let extras = bucket::extras(&control.tables, bucket);
        assert_eq!((extras.lifecycle, extras.quota), (settings().lifecycle, settings().quota));

        let change = BucketChange::Lifecycle(Vec::new());
        settled(&mut control, Operation::ChangeBucket { bucket, change });
        settled(&mut control, import(bucket, true));
        assert!(bucket::extras(&control.tables, bucket).lifecycle.is_empty());
    }

    #[test]
    fn a_bucket_that_was_not_migrated_takes_no_import() {
        let (mut control, bucket) = adopted();
        end_adoption(&mut control, bucket);
        assert_eq!(control.run(import(bucket, true)), Response::Rejected(Rejection::NotAdopted));
    }
}
