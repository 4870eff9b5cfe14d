//! Creates, changes and deletes IAM roles, in the control group.

use crate::id::UserId;
use crate::level::EVALUATOR_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::identity::Entity;
use crate::row::role::{Role, USER_PREFIX};
use crate::row::rules::UserRules;
use crate::site::field;
use crate::site::subject::SubjectKind;
use crate::state::context::{ApplyResult, Context};
use crate::state::revision::{self, Event};
use crate::state::{cluster_status, key, rows, session, site_changes, user, user_rules};
use crate::tables::Reader;

/// An operator states the whole role, so that also wins over concurrent grants at other sites.
pub(crate) fn set(context: &mut Context<'_>, role: &Role, policy: &str) -> ApplyResult {
    if predecessor(context.tables, &role.name).is_some_and(|id| owns_buckets(context.tables, id)) {
        return Err(Rejection::UserOwnsBuckets);
    }

    let former: Option<Role> = rows::get(context.tables, &key::role(&role.name));
    let response = put(context, role, policy)?;

    let subject = SubjectKind::Role.named(&role.name);
    for name in [field::POLICY, field::PROVIDER] {
        site_changes::restate(context, subject.clone(), name);
    }
    if former.is_some_and(|former| {
        !site_changes::is_addition(&former.trusted_users, &role.trusted_users)
    }) {
        site_changes::restate_empty_set(context, subject);
    }
    Ok(response)
}

/// Adds a role or replaces it. Without a policy its user would have no limits.
pub(crate) fn put(context: &mut Context<'_>, role: &Role, policy: &str) -> ApplyResult {
    if role.name.is_empty() || policy.is_empty() {
        return Err(Rejection::Malformed);
    }
    // The role of a replication rule names a remote.
    if context.tables.get(&key::remote(&role.name)).is_some() {
        return Err(Rejection::RoleAndRemote);
    }
    // A later user would inherit the trust in a name that was deleted meanwhile.
    let is_unknown = |name: &String| rows::user::by_name(context.tables, name).is_none();
    if revision::is_enabled(context.tables) && role.trusted_users.iter().any(is_unknown) {
        return Err(Rejection::NoSuchUser);
    }

    // A user that owns buckets here has received them from another site, for the new role.
    if let Some(id) = predecessor(context.tables, &role.name)
        && !owns_buckets(context.tables, id)
    {
        user::delete(context, id)?;
    }

    let name = format!("{USER_PREFIX}{}", role.name);
    let user =
        rows::user::by_name(context.tables, &name).unwrap_or_else(|| user::add(context, &name)).id;
    let (policy, changed) = (policy.to_owned(), context.position_number());
    user_rules::put(context, user, |former| UserRules { policy, changed, ..former })?;
    rows::put(context.tables, key::role(&role.name), &Role { user, ..role.clone() });
    revision::note(context, Entity::Role(role.name.clone()), Event::Changed);
    Ok(Response::Done)
}

/// The user of a deleted role, whose grants must not pass to a new role of that name.
pub(crate) fn predecessor(reader: &dyn Reader, name: &str) -> Option<UserId> {
    if cluster_status::get(reader).command_level < EVALUATOR_LEVEL
        || reader.get(&key::role(name)).is_some()
    {
        return None;
    }
    rows::user::by_name(reader, &format!("{USER_PREFIX}{name}")).map(|user| user.id)
}

fn owns_buckets(reader: &dyn Reader, user: UserId) -> bool {
    !rows::bucket::of_owner(reader, user).is_empty()
}

pub(crate) fn delete(context: &mut Context<'_>, name: &str) -> ApplyResult {
    let row: Role = rows::get(context.tables, &key::role(name)).ok_or(Rejection::NoSuchRole)?;
    session::revoke_all(context, row.user)?;
    context.tables.delete(&key::role(name));
    revision::note(context, Entity::Role(name.to_owned()), Event::Deleted);
    Ok(Response::Done)
}
