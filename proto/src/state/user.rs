//! Users and their access keys, in the control group. Secrets are encrypted before they are
//! proposed.

use crate::id::UserId;
use crate::policy::NO_RIGHTS;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::rules::UserRules;
use crate::row::{AccessKey, User};
use crate::state::context::{Context, Outcome};
use crate::state::{key, role, rows, user_rules};
use crate::tables::Reader;

/// The user that has this name.
pub fn by_name(reader: &(impl Reader + ?Sized), name: &str) -> Option<User> {
    let id = reader.get(&key::user_by_name(name))?;
    let id: [u8; 8] = id.as_ref().try_into().ok()?;
    rows::get(reader, &key::user(UserId(u64::from_be_bytes(id))))
}

/// Adds a user under a name that nobody has.
pub(crate) fn create(context: &mut Context<'_>, name: &str) -> Outcome {
    if name.is_empty() {
        return Err(Rejection::Malformed);
    }
    if by_name(context.tables, name).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    Ok(Response::User(add(context, name)))
}

/// An account never gets a user that exists: people choose their names at the provider.
pub(crate) fn enrol(
    context: &mut Context<'_>,
    (issuer, subject): (&str, &str),
    name: &str,
) -> Outcome {
    let row_key = key::account(issuer, subject);
    if let Some(known) = rows::get(context.tables, &row_key) {
        return Ok(Response::User(known));
    }
    let created = create(context, name)?;
    if let Response::User(row) = &created {
        let (policy, changed) = (NO_RIGHTS.to_owned(), context.position_number());
        user_rules::put(context, row.id, |former| UserRules { policy, changed, ..former })?;
        rows::put(context.tables, row_key, row);
    }
    Ok(created)
}

pub(crate) fn add(context: &mut Context<'_>, name: &str) -> User {
    let row =
        User { id: UserId(context.position_number()), name: name.to_owned(), created: context.now };
    context.tables.put(key::user_by_name(name), row.id.0.to_be_bytes().to_vec());
    rows::put(context.tables, key::user(row.id), &row);
    row
}

pub(crate) fn create_access_key(
    context: &mut Context<'_>,
    user: UserId,
    access_key: &str,
    sealed_secret: &[u8],
) -> Outcome {
    if access_key.is_empty() {
        return Err(Rejection::Malformed);
    }
    rows::get::<User>(context.tables, &key::user(user)).ok_or(Rejection::NoSuchUser)?;
    let row_key = key::access_key(access_key);
    if context.tables.get(&row_key).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    let row = AccessKey {
        access_key: access_key.to_owned(),
        user,
        sealed_secret: sealed_secret.to_vec(),
        created: context.now,
        policies_changed: 0,
        session: None,
    };
    rows::put(context.tables, row_key, &row);
    Ok(Response::AccessKey(row))
}

/// Revokes an access key, lasting or not: no later request can use it.
pub(crate) fn delete_access_key(context: &mut Context<'_>, access_key: &str) -> Outcome {
    let row_key = key::access_key(access_key);
    if context.tables.get(&row_key).is_none() {
        return role::delete_session(context, access_key);
    }
    context.tables.delete(&row_key);
    Ok(Response::Done)
}
