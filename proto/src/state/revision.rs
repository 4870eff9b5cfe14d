//! Revisions and tombstones of identities, in the control group. They are kept from the log entry
//! that records level 22, so replicas of all releases apply the entries before it alike.

use crate::level::IDENTITY_LEVEL;
use crate::row::identity::{ChangeRecord, Entity, bucket_revision};
use crate::row::role::Role;
use crate::row::rules::UserGroup;
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, rows, site_changes};
use crate::tables::Reader;
use crate::time::TimeMs;

#[derive(Clone, Copy)]
pub(crate) enum Event {
    Created,
    Changed,
    StatusChanged,
    Deleted,
}

/// The revision of an entity. 0: it does not exist.
pub fn of(reader: &dyn Reader, entity: &Entity) -> u64 {
    // An entity that has not changed since the upgrade has no record.
    let unrecorded = match entity {
        Entity::User(name) | Entity::UserPolicy(name) | Entity::UserGroups(name) => {
            rows::user::by_name(reader, name)
                .map(|user| rows::user_rules::of(reader, user.id).changed)
        }
        Entity::Group(name) => {
            rows::get(reader, &key::user_group(name)).map(|row: UserGroup| row.changed)
        }
        Entity::Role(name) => rows::get(reader, &key::role(name))
            .map(|row: Role| rows::user_rules::of(reader, row.user).changed),
        Entity::Key(id) => reader.get(&key::access_key(id)).map(|_| 1),
        Entity::Bucket(id) => rows::get(reader, &key::bucket(*id))
            .map(|row| bucket_revision(&row, &rows::bucket::extras(reader, *id))),
        Entity::Sharing | Entity::BucketPolicy(_) => Some(1),
    };
    let Some(unrecorded) = unrecorded else { return 0 };

    record(reader, entity).map_or(unrecorded.max(1), |record| record.revision)
}

pub fn record(reader: &dyn Reader, entity: &Entity) -> Option<ChangeRecord> {
    rows::get(reader, &key::change_record(entity))
}

pub fn page(reader: &dyn Reader, after: Option<&Entity>, limit: usize) -> Vec<ChangeRecord> {
    rows::after_row(reader, &key::all(Prefix::ChangeRecord), after.map(key::change_record))
        .map(|(row_key, value)| rows::decode(&row_key, &value))
        .take(limit)
        .collect()
}

/// Whether older commands have the effects that level 22 gave them.
pub(crate) fn is_enabled(reader: &dyn Reader) -> bool {
    cluster_status::get(reader).command_level >= IDENTITY_LEVEL
}

pub(crate) fn note(context: &mut Context<'_>, entity: Entity, event: Event) {
    if !is_enabled(context.tables) {
        return;
    }

    site_changes::touch_entity(context, &entity);

    let is_grant = matches!(
        entity,
        Entity::UserPolicy(_) | Entity::UserGroups(_) | Entity::Group(_) | Entity::BucketPolicy(_)
    );
    let mut row = record(context.tables, &entity).unwrap_or(ChangeRecord {
        entity,
        revision: 0,
        created: TimeMs(0),
        changed: TimeMs(0),
        status_changed: TimeMs(0),
        deleted: None,
    });

    // A local change supersedes an imported grant, even if the other region's clock is ahead.
    let now = if is_grant { context.now.max(row.changed.plus_ms(1)) } else { context.now };
    let at = context.origin_time.unwrap_or(now);
    row.revision = context.position_number();
    row.changed = at;
    match event {
        Event::Created => {
            row.created = context.origin_time.unwrap_or(at.max(row.deleted.unwrap_or(at)));
            row.status_changed = TimeMs(0);
            // Importing what was created before the deletion undoes that deletion.
            row.deleted = row.deleted.filter(|deleted| *deleted <= row.created);
        }
        Event::Changed => {}
        // A change supersedes the one before it, even if that came from a region whose clock is ahead.
        Event::StatusChanged => row.status_changed = at.max(row.status_changed.plus_ms(1)),
        Event::Deleted => row.deleted = Some(at.max(row.created.plus_ms(1))),
    }
    rows::put(context.tables, key::change_record(&row.entity), &row);
}
