//! Users, in the control group. An id is never used again, so a later user of the same name has none
//! of the keys, links, objects or ACL grants of a deleted one.

use crate::id::UserId;
use crate::policy::NO_PERMISSIONS;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::User;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::rules::UserRules;
use crate::state::context::{ApplyResult, Context};
use crate::state::revision::{self, Event};
use crate::state::{
    access_key, key, member, rows, session, share, site_changes, site_tokens, sso, user_rules,
};
use crate::tables::{Reader, scan};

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
    let user = rows::user::get(context.tables, id)?;
    let changed = context.position_number();
    user_rules::put(context, id, |former| UserRules { is_disabled, changed, ..former })?;

    if is_disabled {
        session::revoke_all(context, id)?;
        share::delete_all(context, id);
        member::withdraw_tokens_of(context, id);
        site_tokens::revoke_those_of(context, &user.name);
        for row in rows::access_key::of_user(context.tables, id) {
            access_key::revoke_sessions(context, &row.access_key);
        }
    }

    revision::note(context, Entity::User(user.name), Event::StatusChanged);
    Ok(Response::Done)
}

pub(crate) fn delete(context: &mut Context<'_>, id: UserId) -> ApplyResult {
    let user = rows::user::get(context.tables, id)?;
    if !rows::bucket::of_owner(context.tables, id).is_empty() {
        return Err(Rejection::UserOwnsBuckets);
    }

    for row in rows::access_key::of_user(context.tables, id) {
        access_key::delete(context, &row.access_key)?;
    }
    share::delete_all(context, id);
    site_tokens::revoke_those_of(context, &user.name);
    remove_from_roles(context, &user);

    let UserRules { sso_issuer, sso_subject, .. } = rows::user_rules::of(context.tables, id);
    if !sso_subject.is_empty() {
        site_changes::touch_account(
            context,
            &SsoAccount { issuer: sso_issuer, subject: sso_subject },
        );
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
    if rows::user::by_name(reader, name).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    Ok(())
}

/// Removes the sessions of a user that is being deleted, and the trust of roles in its name.
pub(crate) fn remove_from_roles(context: &mut Context<'_>, user: &User) {
    let index: Vec<_> = scan(context.tables, &key::sessions_of(user.id)).collect();
    for (row_key, id) in index {
        context.tables.delete(&key::session(&String::from_utf8_lossy(&id)));
        context.tables.delete(&row_key);
    }

    for mut role in rows::role::named(context.tables, None) {
        if role.trusted_users.contains(&user.name) {
            role.trusted_users.retain(|name| *name != user.name);
            rows::put(context.tables, key::role(&role.name), &role);
            revision::note(context, Entity::Role(role.name), Event::Changed);
        }
    }
}

/// Finds or creates the user of an account. An account is never bound to an existing user by name, because people
/// choose their own names at the provider.
pub(crate) fn enrol(
    context: &mut Context<'_>,
    (issuer, subject): (&str, &str),
    name: &str,
) -> ApplyResult {
    let row_key = key::account(issuer, subject);
    if let Some(known) = rows::get::<User>(context.tables, &row_key) {
        rows::user::get(context.tables, known.id).map_err(|_| Rejection::UserDeleted)?;
        return rows::user::get_enabled(context.tables, known.id).map(Response::User);
    }

    let created = create(context, name)?;
    if let Response::User(row) = &created {
        let policy = NO_PERMISSIONS.to_owned();
        let changed = context.position_number();
        user_rules::put(context, row.id, |former| UserRules { policy, changed, ..former })?;
        sso::bind(
            context,
            &SsoAccount { issuer: issuer.to_owned(), subject: subject.to_owned() },
            row,
        );
    }
    Ok(created)
}
