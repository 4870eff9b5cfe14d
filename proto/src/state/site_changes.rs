//! Tells site replication what a command has changed. To *touch* a subject, such as a user or a bucket, has it compared
//! with its site entry after the command. To *restate* a field replicates it although its value is unchanged, so that
//! it wins over a concurrent change at another site.

use crate::command::changes::BucketChange;
use crate::id::{BucketId, UserId};
use crate::level::MIRROR_LEVEL;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::named_key::NamedKey;
use crate::row::{Bucket, User, role};
use crate::site::entry::{FieldDigest, SiteEntry};
use crate::site::field;
use crate::site::membership::SiteMembership;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, rows};

/// A restored site lacks later writes and revocations, so it is filled again like a new one.
pub(crate) fn set_restored(context: &mut Context<'_>, is_restored: bool) {
    if let Some(row) = rows::site::membership(context.tables) {
        let is_known = cluster_status::get(context.tables).command_level >= MIRROR_LEVEL;
        let is_filling = row.is_filling || is_restored && is_known;
        rows::site::put_membership(context, &SiteMembership { is_restored, is_filling, ..row });
    }
}

/// The backup of an older release is restored at a level that cannot record the filling.
pub(crate) fn fill_if_restored(context: &mut Context<'_>) {
    if rows::site::membership(context.tables).is_some_and(|row| row.is_restored) {
        set_restored(context, true);
    }
}

/// Named encryption keys stay local, but clients name them in uploads, so each site must know which ones it lacks.
pub(crate) fn publish_key_names(context: &mut Context<'_>) {
    let Some(site) = rows::site::membership(context.tables) else { return };
    if cluster_status::get(context.tables).command_level < MIRROR_LEVEL {
        return;
    }

    let keys: Vec<NamedKey> = rows::all(context.tables, &key::all(Prefix::NamedKey));
    let names = Vec::from_iter(keys.into_iter().filter(|key| !key.is_deleted).map(|key| key.name));
    let value = names.join("\n").into_bytes();

    // After a rollback, a write that this site has forgotten is concurrent with its later ones.
    let mut own = rows::site::get_or_new(context.tables, &SubjectKind::Member.named(&site.name));
    let is_outdated = own.value(field::KEY_NAMES) != value || own.has_conflict(field::KEY_NAMES);
    if own.exists() && is_outdated {
        own.write(field::KEY_NAMES, rows::site::stamp(context), value);
        rows::site::put(context, own);
    }
}

fn touch(context: &mut Context<'_>, subject: Subject) {
    if rows::site::is_member(context.tables) {
        context.touched.insert(subject);
    }
}

pub(crate) fn touch_entity(context: &mut Context<'_>, entity: &Entity) {
    let subject = match entity {
        Entity::User(name) | Entity::UserPolicy(name) | Entity::UserGroups(name) => of_user(name),
        Entity::Group(name) => SubjectKind::Group.named(name),
        Entity::Role(name) => SubjectKind::Role.named(name),
        Entity::Key(id) => SubjectKind::Key.named(id),
        // The rows of a bucket report their own changes.
        Entity::Bucket(_) | Entity::BucketPolicy(_) | Entity::Sharing => return,
    };
    touch(context, subject);
}

pub(crate) fn touch_user(context: &mut Context<'_>, id: UserId) {
    if let Some(user) = rows::get::<User>(context.tables, &key::user(id)) {
        touch(context, of_user(&user.name));
    }
}

pub(crate) fn touch_account(context: &mut Context<'_>, account: &SsoAccount) {
    touch(context, Subject::of_account(account));
}

pub(crate) fn touch_bucket(context: &mut Context<'_>, id: BucketId) {
    if let Some(bucket) = rows::get::<Bucket>(context.tables, &key::bucket(id)) {
        touch(context, SubjectKind::Bucket.named(bucket.name.as_str()));
    }
}

pub(crate) fn touch_all_buckets(context: &mut Context<'_>) {
    for entry in rows::site::of_kind(context.tables, SubjectKind::Bucket) {
        touch(context, entry.subject);
    }
}

/// Makes a command count as a write of the field even if the value is unchanged here. It then wins over
/// a concurrent grant, as the caller expects of a revocation that has succeeded.
pub(crate) fn restate(context: &mut Context<'_>, subject: Subject, field: &str) {
    let entry = rows::site::get(context.tables, &subject).filter(SiteEntry::is_shared_here);
    let Some(mut entry) = entry else { return };

    // Without its option, the setting is local.
    if field::OPTIONS.iter().any(|(option, setting)| *setting == field && !entry.is_set(option)) {
        return;
    }

    // No value has this digest, so the capture finds the field changed.
    entry.local.digests.push(FieldDigest { field: field.to_owned(), digest: [0; 16] });
    rows::site::put(context, entry);
    touch(context, subject);
}

/// Share links stay at their site, so only this record tells a restored site that it has forgotten a revocation.
pub(crate) fn note_revoked_link(context: &mut Context<'_>, user: UserId) {
    if cluster_status::get(context.tables).command_level < MIRROR_LEVEL {
        return;
    }
    let Some(site) = rows::site::membership(context.tables) else { return };
    let Ok(user) = rows::user::get(context.tables, user) else { return };

    let entry = rows::site::get(context.tables, &of_user(&user.name));
    if let Some(mut entry) = entry.filter(SiteEntry::is_shared_here) {
        entry.write(&field::link_revoked_at(&site.name), rows::site::stamp(context), Vec::new());
        rows::site::put(context, entry);
    }
}

/// Restates the shared settings that a change of a bucket sets.
pub(crate) fn restate_settings(context: &mut Context<'_>, bucket: &Subject, change: &BucketChange) {
    let names: &[&str] = match change {
        BucketChange::Encryption(_) | BucketChange::EncryptionRule(_) => {
            &[field::ENCRYPTION, field::ENCRYPTION_RULE]
        }
        BucketChange::Lifecycle(_) | BucketChange::TieringLifecycle(_) => &[field::EXPIRATION],
        BucketChange::Lock(_) => &[field::RETENTION],
        BucketChange::Ownership(_) => &[field::OWNERSHIP],
        BucketChange::Quota(_) => &[field::QUOTA],
        BucketChange::Sharing(_) => &[field::SHARING],
        BucketChange::Website(_) => &[field::WEBSITE],
        BucketChange::Compression(_) => &[field::COMPRESSION],
        // Grants are a set, and a conflict of owners excludes the bucket.
        BucketChange::Acl(_) | BucketChange::Owner(_) => &[],
        // An import must not win over a concurrent change by a user.
        BucketChange::Import { .. } => &[],
        // These stay local.
        BucketChange::AllowStaleReads(_)
        | BucketChange::Archive(_)
        | BucketChange::CheckLifecycle { .. }
        | BucketChange::Events(_)
        | BucketChange::BlockWrites(_)
        | BucketChange::SourceBucket { .. }
        | BucketChange::Packing(_)
        | BucketChange::Replication(_)
        | BucketChange::SetFunction { .. }
        | BucketChange::SetFunctionInput { .. }
        | BucketChange::Subscribe { .. }
        | BucketChange::SwitchedOff(_) => &[],
    };

    for name in names {
        restate(context, bucket.clone(), name);
    }
}

/// Whether a command only adds elements to a set. Any other command revokes those that it omits.
pub(crate) fn is_addition<T: PartialEq>(former: &[T], new: &[T]) -> bool {
    new.len() > former.len() && former.iter().all(|element| new.contains(element))
}

/// Restates a whole set, including the absence of elements that this site does not know.
pub(crate) fn restate_empty_set(context: &mut Context<'_>, subject: Subject) {
    let Some(entry) = rows::site::get(context.tables, &subject) else { return };
    let names = entry.registers.iter().map(|register| register.field.as_str());
    for name in names.filter(|name| field::is_element(name)).chain([field::EMPTIED]) {
        restate(context, subject.clone(), name);
    }
}

fn of_user(name: &str) -> Subject {
    match role::of_user(name) {
        Some(role) => SubjectKind::Role.named(role),
        None => SubjectKind::User.named(name),
    }
}
