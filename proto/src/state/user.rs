//! Users, in the control group. An id is never used again, so a later user of the same name has none
//! of the keys, links, objects or ACL grants of a deleted one.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::User;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::rules::UserRules;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{access_key, bucket, member, role, rows, share, site, sso, user_rules};
use crate::tables::Reader;

/// The user that has this name.
pub fn by_name(reader: &(impl Reader + ?Sized), name: &str) -> Option<User> {
    let id = reader.get(&key::user_by_name(name))?;
    let id: [u8; 8] = id.as_ref().try_into().ok()?;
    rows::get(reader, &key::user(UserId(u64::from_be_bytes(id))))
}

/// A user, even if it was deleted. It then has a name that no other user can have.
pub fn for_display(reader: &dyn Reader, id: UserId) -> Option<User> {
    rows::get(reader, &key::user(id)).or_else(|| {
        let deleted: User = rows::get(reader, &key::deleted_user(id))?;
        Some(User { name: format!("{} (deleted)", deleted.name), ..deleted })
    })
}

pub fn last_deleted(reader: &dyn Reader, name: &str) -> Option<User> {
    let deleted: Vec<User> = rows::all(reader, &key::all(Prefix::DeletedUser));
    deleted.into_iter().rfind(|user| user.name == name)
}

pub(crate) fn get(reader: &dyn Reader, id: UserId) -> Result<User, Rejection> {
    rows::get(reader, &key::user(id)).ok_or(Rejection::NoSuchUser)
}

pub(crate) fn get_enabled(reader: &dyn Reader, id: UserId) -> Result<User, Rejection> {
    let user = get(reader, id)?;
    if user_rules::of(reader, id).is_disabled {
        return Err(Rejection::UserDisabled);
    }
    Ok(user)
}

/// Adds a user for its first key or sign-in. That never brings a deleted name back.
pub(crate) fn create(context: &mut Context<'_>, name: &str) -> ApplyResult {
    check_name(context.tables, name)?;
    if revision::record(context.tables, &Entity::User(name.to_owned())).is_some() {
        return Err(Rejection::UserDeleted);
    }
    Ok(Response::User(add(context, name)))
}

pub(crate) fn create_with(
    context: &mut Context<'_>,
    name: &str,
    rules: UserRules,
    account: Option<&SsoAccount>,
) -> ApplyResult {
    check_name(context.tables, name)?;
    user_rules::check_groups(context.tables, &rules.groups)?;
    if account.is_some_and(|account| sso::holder(context.tables, account).is_some()) {
        return Err(Rejection::AccountLinked);
    }

    let user = add(context, name);
    user_rules::set_grants(context, user.id, |_| rules)?;
    if let Some(account) = account {
        sso::bind(context, account, &user);
    }
    Ok(Response::User(user))
}

pub(crate) fn add(context: &mut Context<'_>, name: &str) -> User {
    let row =
        User { id: UserId(context.position_number()), name: name.to_owned(), created: context.now };
    context.tables.put(key::user_by_name(name), row.id.0.to_be_bytes().to_vec());
    rows::put(context.tables, key::user(row.id), &row);
    revision::note(context, Entity::User(name.to_owned()), Event::Created);
    row
}

pub(crate) fn set_status(context: &mut Context<'_>, id: UserId, is_disabled: bool) -> ApplyResult {
    let user = get(context.tables, id)?;
    let changed = context.position_number();
    user_rules::put(context, id, |former| UserRules { is_disabled, changed, ..former })?;

    if is_disabled {
        role::revoke_sessions(context, id)?;
        share::delete_all(context, id);
        member::withdraw_tokens_of(context, id);
        site::tokens::revoke_those_of(context, &user.name);
        for row in access_key::of_user(context.tables, id) {
            access_key::revoke_sessions(context, &row.access_key);
        }
    }

    revision::note(context, Entity::User(user.name), Event::StatusChanged);
    Ok(Response::Done)
}

pub(crate) fn delete(context: &mut Context<'_>, id: UserId) -> ApplyResult {
    let user = get(context.tables, id)?;
    if !bucket::of_owner(context.tables, id).is_empty() {
        return Err(Rejection::UserOwnsBuckets);
    }

    for row in access_key::of_user(context.tables, id) {
        access_key::delete(context, &row.access_key)?;
    }
    share::delete_all(context, id);
    site::tokens::revoke_those_of(context, &user.name);
    role::forget_user(context, &user);

    let UserRules { sso_issuer, sso_subject, .. } = user_rules::of(context.tables, id);
    if !sso_subject.is_empty() {
        site::touch_account(context, &SsoAccount { issuer: sso_issuer, subject: sso_subject });
    }

    // Without a row of rules, a credential that still has this ID would count as unrestricted.
    let changed = context.position_number();
    user_rules::put(context, id, |_| UserRules {
        is_disabled: true,
        is_restricted: true,
        changed,
        ..UserRules::default()
    })?;

    context.tables.delete(&key::user(id));
    context.tables.delete(&key::user_by_name(&user.name));
    for part in [Entity::UserPolicy, Entity::UserGroups] {
        context.tables.delete(&key::change_record(&part(user.name.clone())));
    }
    rows::put(context.tables, key::deleted_user(id), &user);
    revision::note(context, Entity::User(user.name), Event::Deleted);
    Ok(Response::Done)
}

fn check_name(reader: &dyn Reader, name: &str) -> Result<(), Rejection> {
    if name.is_empty() {
        return Err(Rejection::Malformed);
    }
    if by_name(reader, name).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    Ok(())
}
