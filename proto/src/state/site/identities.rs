//! Applies the *entries* that sites replicate for groups, users, keys and roles to the local identities. It uses the
//! same code as local changes.

use crate::command::changes::UserRulesChange;
use crate::id::UserId;
use crate::rejection::Rejection;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::role::{Role, TrustedTokens, USER_PREFIX};
use crate::row::rules::UserRules;
use crate::row::{AccessKey, Bucket, User};
use crate::site::entry::SiteEntry;
use crate::site::field::{self, Fields, SiteReference, SiteSecret};
use crate::site::membership::is_local_user;
use crate::site::policy::or_no_permissions;
use crate::site::problem::{Problem, QUARANTINE_GROUP};
use crate::site::subject::{Subject, SubjectKind};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::rows::site::Referent;
use crate::state::site::effect::{self, Effect};
use crate::state::site::{accounts, epochs, export, principals, quarantine, roles};
use crate::state::{access_key, bucket, role, rows, session, sso, user, user_rules};
use crate::tables::Reader;

/// The elements of a set that can be in effect here.
struct Elements {
    names: Vec<String>,
    /// The first that refers to a subject which has not arrived.
    awaited: Option<Subject>,
}

pub(super) fn apply_group(context: &mut Context<'_>, entry: &mut SiteEntry) -> Effect {
    let name = entry.subject.name.clone();
    if entry.is_outdated() {
        delete_group(context, &name)?;
        epochs::detach(entry);
    }
    if !entry.exists() {
        return Ok(());
    }

    let policy = or_no_permissions(entry.fields().text(field::POLICY));
    let local = export::fields(context.tables, entry);
    if local.is_none_or(|local| local.text(field::POLICY) != policy) {
        user_rules::change(context, &UserRulesChange::PutGroup { name, policy })?;
    }
    entry.local.epoch = entry.epoch;
    Ok(())
}

/// Deletes a group. Any remaining members were added concurrently with the deletion. Each is quarantined (denied all
/// access), unless the removal of its membership is still to arrive.
fn delete_group(context: &mut Context<'_>, name: &str) -> Effect {
    for user in rows::all::<User>(context.tables, &key::all(Prefix::User)) {
        let mut groups = rows::user_rules::of(context.tables, user.id).groups;
        if groups.iter().any(|group| group == name) {
            quarantine::create_group(context)?;
            groups.retain(|group| group != name && group != QUARANTINE_GROUP);
            groups.push(QUARANTINE_GROUP.to_owned());
            user_rules::set_grants(context, user.id, |former| UserRules { groups, ..former })?;

            if let Some(mut member) =
                rows::site::get(context.tables, &SubjectKind::User.named(&user.name))
            {
                member.local.problem = Some(Problem::LostGroup { group: name.to_owned() });
                rows::site::put(context, member);
            }
        }
    }

    user_rules::change(context, &UserRulesChange::DeleteGroup { name: name.to_owned() })?;
    Ok(())
}

pub(super) fn apply_user(context: &mut Context<'_>, entry: &mut SiteEntry) -> Effect {
    let name = entry.subject.name.clone();
    if is_local_user(&name) {
        return Ok(());
    }
    if entry.is_outdated() {
        match inherited_buckets(context.tables, entry) {
            Some(owned) => replace_owner(context, &name, owned)?,
            None => delete_user(context, &name)?,
        }
        epochs::detach(entry);
    }

    let wanted = entry.fields();
    if !entry.exists() {
        return record_deleted_user(context, &name);
    }

    let existing = rows::user::by_name(context.tables, &name);
    let current =
        existing.as_ref().map(|user| rows::user_rules::of(context.tables, user.id).groups);
    let mut groups =
        elements(context.tables, &wanted, SubjectKind::Group, &current.unwrap_or_default());
    let id = match (existing, &groups.awaited) {
        (Some(user), _) => user.id,
        // The group may deny something.
        (None, Some(group)) => return Err(effect::awaiting(group)),
        (None, None) => {
            principals::refuse_inheritance(context.tables, entry)?;
            user::add(context, &name).id
        }
    };
    entry.local.epoch = entry.epoch;

    let lost = quarantine::lost_groups(context.tables, entry).pop();
    let is_quarantined = lost.is_some() || wanted.is_set(field::QUARANTINED);
    if is_quarantined {
        quarantine::create_group(context)?;
        groups.names.push(QUARANTINE_GROUP.to_owned());
    }
    update_user(context, entry, id, groups.names)?;
    if !is_quarantined && entry.local.problem.is_some() {
        quarantine::delete_group_if_empty(context);
    }

    let account: Option<SsoAccount> = wanted.decoded(field::ACCOUNT);
    let local = export::fields(context.tables, entry).unwrap_or_default();
    if !local.agrees(&wanted, field::ACCOUNT) {
        // The former account loses access even if the new one cannot be linked yet.
        sso::link(context, id, None)?;
        if account.as_ref().is_some_and(|account| accounts::is_blocked(context.tables, account)) {
            return Err(Problem::AccountBlocked);
        }
        sso::link(context, id, account.as_ref())?;
    }
    if let Some(group) = lost {
        return Err(Problem::LostGroup { group });
    }
    groups.awaited.map_or(Ok(()), |group| Err(effect::awaiting(&group)))
}

/// The buckets of a deleted user, if another site has given all of them to the next user of that name.
/// Neither the deletion nor the transfers could come first, so one command makes all.
fn inherited_buckets(reader: &dyn Reader, entry: &SiteEntry) -> Option<Vec<Bucket>> {
    let former = rows::user::by_name(reader, &entry.subject.name).filter(|_| entry.exists())?;
    let heir = SiteReference { name: former.name, epoch: entry.epoch };

    let owned = rows::bucket::of_owner(reader, former.id);
    let groups = elements(reader, &entry.fields(), SubjectKind::Group, &[]);
    let is_ready = !owned.is_empty()
        && owned.iter().all(|row| is_given_to(reader, row, &heir))
        && groups.awaited.is_none()
        && principals::refuse_inheritance(reader, entry).is_ok();
    is_ready.then_some(owned)
}

fn is_given_to(reader: &dyn Reader, row: &Bucket, heir: &SiteReference) -> bool {
    let fields = principals::shared_entry(reader, row).map(|entry| entry.fields());
    fields.and_then(|fields| fields.decoded::<SiteReference>(field::OWNER)).as_ref() == Some(heir)
}

fn replace_owner(context: &mut Context<'_>, name: &str, owned: Vec<Bucket>) -> Effect {
    for row in &owned {
        context.tables.delete(&key::bucket_by_owner(row.owner, row.name.as_str()));
    }
    delete_user(context, name)?;

    let heir = user::add(context, name).id;
    for row in owned {
        bucket::transfer(context, row, heir)?;
    }
    Ok(())
}

fn update_user(
    context: &mut Context<'_>,
    entry: &SiteEntry,
    id: UserId,
    groups: Vec<String>,
) -> Effect {
    let wanted = entry.fields();
    let local = export::fields(context.tables, entry).unwrap_or_default();
    let rules = rows::user_rules::of(context.tables, id);

    let keeps_policy = local.agrees(&wanted, field::POLICY);
    let policy = if keeps_policy { rules.policy } else { wanted.text(field::POLICY) };
    if !keeps_policy || groups != rules.groups {
        user_rules::set_grants(context, id, |former| UserRules { policy, groups, ..former })?;
    }

    let is_restricted = wanted.is_set(field::RESTRICTED) || entry.has_conflict(field::POLICY);
    if rows::user_rules::of(context.tables, id).is_restricted != is_restricted {
        user_rules::set_restricted(context, id, is_restricted)?;
    }

    // Two people may have received the same name, and each would get the other's buckets.
    let is_ambiguous = entry.has_conflict(field::ACCOUNT) || entry.has_namesakes();
    let is_disabled = wanted.is_set(field::DISABLED) || is_ambiguous;
    if rules.is_disabled != is_disabled {
        user::set_status(context, id, is_disabled)?;
    }

    if !local.agrees(&wanted, field::QUOTA) {
        let quota = wanted.decoded(field::QUOTA).unwrap_or_default();
        user_rules::change(context, &UserRulesChange::UserQuota { user: id, quota })?;
    }
    Ok(())
}

/// A user who owns buckets here loses all access, and is deleted once the buckets are gone.
fn delete_user(context: &mut Context<'_>, name: &str) -> Effect {
    let Some(deleted) = rows::user::by_name(context.tables, name) else { return Ok(()) };
    let id = deleted.id;
    let Some(owned) = rows::bucket::of_owner(context.tables, id).into_iter().next() else {
        user::delete(context, id)?;
        return Ok(());
    };

    if !rows::user_rules::of(context.tables, id).is_disabled {
        user::set_status(context, id, true)?;
    }
    user::remove_from_roles(context, &deleted);
    for row in rows::access_key::of_user(context.tables, id) {
        access_key::delete(context, &row.access_key)?;
    }
    Err(Problem::OwnsBucket { bucket: owned.name.to_string() })
}

/// Reserves the name of a deleted user that this site never had.
fn record_deleted_user(context: &mut Context<'_>, name: &str) -> Effect {
    if revision::record(context.tables, &Entity::User(name.to_owned())).is_none() {
        let user = user::add(context, name);
        user::delete(context, user.id)?;
    }
    Ok(())
}

pub(super) fn apply_key(context: &mut Context<'_>, entry: &mut SiteEntry) -> Effect {
    let id = entry.subject.name.clone();
    let wanted = entry.fields();
    let owner: SiteReference = wanted.decoded(field::OWNER).unwrap_or_default();
    let owner_subject = SubjectKind::User.named(&owner.name);
    let referent = rows::site::referent(context.tables, &owner_subject, owner.epoch);

    // A key that was created concurrently with the deletion of its user is deleted too.
    if entry.exists() && referent == Referent::Deleted {
        entry.delete();
    }
    if entry.is_outdated() {
        access_key::delete(context, &id)?;
        epochs::detach(entry);
    }
    if !entry.exists() {
        return Ok(());
    }

    let existing = rows::access_key::get(context.tables, &id).ok();
    if existing.is_some() && entry.local.epoch == 0 {
        return Err(Problem::ReplicationKey);
    }

    let is_ambiguous = entry.has_conflict(field::OWNER) || entry.has_conflict(field::LIMITS);
    let is_inactive = wanted.is_set(field::DISABLED) || is_ambiguous;
    if existing.as_ref().is_some_and(|row| row.is_inactive != is_inactive) {
        access_key::set_status(context, &id, is_inactive)?;
    }

    let user =
        rows::user::by_name(context.tables, &owner.name).filter(|_| referent == Referent::Present);
    let user = user.ok_or_else(|| effect::awaiting(&owner_subject))?;
    let local = export::fields(context.tables, entry).unwrap_or_default();
    let parts = [field::OWNER, field::LIMITS, field::SECRET];
    if !parts.iter().all(|part| local.agrees(&wanted, part)) {
        let row = AccessKey {
            access_key: id.clone(),
            user: user.id,
            encrypted_secret: entry.secret().unwrap_or_default().bytes,
            created: context.now,
            is_inactive,
            ..wanted.decoded(field::LIMITS).unwrap_or_default()
        };
        rows::put(context.tables, key::access_key(&id), &row);
        revision::note(context, Entity::Key(id), Event::Created);
    }
    entry.local.epoch = entry.epoch;
    Ok(())
}

pub(super) fn apply_role(context: &mut Context<'_>, entry: &mut SiteEntry) -> Effect {
    let name = entry.subject.name.clone();
    if entry.is_outdated() {
        role::delete(context, &name)?;
        epochs::detach(entry);
    }
    if !entry.exists() {
        return record_deleted_role(context, &name);
    }
    principals::refuse_role_inheritance(context.tables, entry)?;
    take_over_buckets(context, entry)?;

    let wanted = entry.fields();
    let local = export::fields(context.tables, entry).unwrap_or_default();
    let existing: Role = rows::get(context.tables, &key::role(&name)).unwrap_or_default();
    let trusted = elements(context.tables, &wanted, SubjectKind::User, &existing.trusted_users);
    if !local.differences(&wanted).is_empty() {
        let policy = if local.agrees(&wanted, field::POLICY) {
            rows::user_rules::of(context.tables, existing.user).policy
        } else {
            wanted.text(field::POLICY)
        };
        let duration_s = field::to_number(wanted.get(field::DURATION)).unwrap_or_default();
        let role = Role {
            name,
            user: existing.user,
            trusted_users: trusted.names,
            trusted_tokens: trusted_tokens(&wanted),
            duration_max_s: u32::try_from(duration_s).unwrap_or_default(),
        };
        role::put(context, &role, &or_no_permissions(policy))?;
    }

    entry.local.epoch = entry.epoch;
    trusted.awaited.map_or(Ok(()), |user| Err(effect::awaiting(&user)))
}

/// Refuses to create a role while a deleted namesake owns a bucket that no site has given to the new one.
fn take_over_buckets(context: &mut Context<'_>, entry: &SiteEntry) -> Effect {
    let name = &entry.subject.name;
    let Some(former) = role::predecessor(context.tables, name) else { return Ok(()) };
    let owned = rows::bucket::of_owner(context.tables, former);
    if owned.is_empty() {
        return Ok(());
    }

    let epoch = if roles::is_distinct(entry) { entry.epoch } else { roles::FIRST_EPOCH };
    let heir = SiteReference { name: format!("{USER_PREFIX}{name}"), epoch };
    if !owned.iter().all(|row| is_given_to(context.tables, row, &heir)) {
        return Err(Rejection::UserOwnsBuckets.into());
    }

    if roles::is_distinct(entry) { replace_owner(context, &heir.name, owned) } else { Ok(()) }
}

/// The user of a role outlasts the role, and can own buckets. A site that never had the role needs it too.
fn record_deleted_role(context: &mut Context<'_>, role: &str) -> Effect {
    let name = format!("{USER_PREFIX}{role}");
    if rows::user::by_name(context.tables, &name).is_none() {
        let id = user::add(context, &name).id;
        user_rules::set_restricted(context, id, true)?;
    }
    Ok(())
}

/// A bearer token is only ever sent to the provider that it was set for.
fn trusted_tokens(fields: &Fields) -> Option<TrustedTokens> {
    let tokens: TrustedTokens = fields.decoded(field::PROVIDER)?;
    let secret = fields.decoded::<SiteSecret>(field::SECRET);
    let secret = secret.filter(|secret| secret.purpose == export::token_purpose(&tokens.issuer));
    Some(TrustedTokens { encrypted_token: secret.unwrap_or_default().bytes, ..tokens })
}

/// Repeats a revocation of temporary credentials. With `changes_status`, the user was disabled at the
/// other site, though it may be enabled again by now.
pub(super) fn revoke_sessions(context: &mut Context<'_>, subject: &Subject, changes_status: bool) {
    let name = subject.name.as_str();
    let user = match subject.kind {
        SubjectKind::Key => return access_key::revoke_sessions(context, name),
        SubjectKind::User => rows::user::by_name(context.tables, name).map(|user| user.id),
        SubjectKind::Role => rows::get(context.tables, &key::role(name)).map(|row: Role| row.user),
        SubjectKind::Member
        | SubjectKind::Group
        | SubjectKind::Bucket
        | SubjectKind::BlockedAccount => None,
    };
    let Some(user) = user else { return };

    // Both fail only for a user that does not exist.
    let _ = if changes_status {
        user::set_status(context, user, true)
    } else {
        session::revoke_all(context, user)
    };
}

/// Finds the local user that a field refers to. None: it was deleted.
pub(super) fn find_user(
    reader: &dyn Reader,
    name: &str,
    epoch: u64,
) -> Result<Option<User>, Problem> {
    let subject = SubjectKind::User.named(name);
    let found = rows::user::by_name(reader, name);
    if let Some(role) = roles::of_user(reader, name) {
        return match roles::referent(reader, &role, epoch) {
            Referent::Present if found.is_some() => Ok(found),
            Referent::Present | Referent::Awaited => Err(effect::awaiting(&role)),
            Referent::Deleted => Ok(None),
        };
    }
    if is_local_user(name) {
        return found.map(Some).ok_or_else(|| effect::awaiting(&subject));
    }

    match rows::site::referent(reader, &subject, epoch) {
        Referent::Present => Ok(found),
        Referent::Awaited => Err(effect::awaiting(&subject)),
        Referent::Deleted => Ok(None),
    }
}

/// The groups of a user, or the users that a role trusts. Those of `current` keep their order, and
/// stay in effect while their entries are awaited.
fn elements(
    reader: &dyn Reader,
    fields: &Fields,
    kind: SubjectKind,
    current: &[String],
) -> Elements {
    let prefix = if kind == SubjectKind::Group { field::GROUP_PREFIX } else { field::TRUST_PREFIX };
    let mut found = Elements { names: Vec::new(), awaited: None };
    for (name, epoch) in fields.elements(prefix) {
        let subject = kind.named(name);
        let is_local = kind == SubjectKind::User && is_local_user(name);
        let is_in_effect = match rows::site::referent(reader, &subject, epoch) {
            _ if is_local => rows::user::by_name(reader, name).is_some(),
            Referent::Present => true,
            Referent::Deleted => false,
            Referent::Awaited => {
                found.awaited.get_or_insert(subject);
                current.iter().any(|one| one == name)
            }
        };
        if is_in_effect {
            found.names.push(name.to_owned());
        }
    }

    found
        .names
        .sort_by_key(|name| current.iter().position(|one| one == name).unwrap_or(usize::MAX));
    found
}
