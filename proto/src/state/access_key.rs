//! Long-term access keys, in the control group. Secrets are encrypted before they are proposed.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::AccessKey;
use crate::row::identity::Entity;
use crate::state::context::{ApplyResult, Context};
use crate::state::revision::{self, Event};
use crate::state::{key, rows, session, site_changes};
use crate::time::TimeMs;

/// Adds a key without limits.
pub(crate) fn create_plain(
    context: &mut Context<'_>,
    user: UserId,
    id: &str,
    encrypted_secret: &[u8],
) -> ApplyResult {
    let new = AccessKey {
        access_key: id.to_owned(),
        user,
        encrypted_secret: encrypted_secret.to_vec(),
        ..AccessKey::default()
    };
    create(context, new)
}

pub(crate) fn create(context: &mut Context<'_>, new: AccessKey) -> ApplyResult {
    if new.access_key.is_empty() || new.session.is_some() {
        return Err(Rejection::Malformed);
    }
    // An import also brings the keys of disabled users.
    match context.origin_time {
        Some(_) => rows::user::get(context.tables, new.user)?,
        None => rows::user::get_enabled(context.tables, new.user)?,
    };
    let row_key = key::access_key(&new.access_key);
    if context.tables.get(&row_key).is_some() {
        return Err(Rejection::AlreadyExists);
    }

    let row = AccessKey { created: context.now, policies_changed: 0, ..new };
    rows::put(context.tables, row_key, &row);
    revision::note(context, Entity::Key(row.access_key.clone()), Event::Created);
    Ok(Response::AccessKey(row))
}

/// Unlike a deletion and a creation, this leaves no record that looks like a revocation.
pub(crate) fn replace(context: &mut Context<'_>, new: AccessKey) -> ApplyResult {
    let former = rows::access_key::get(context.tables, &new.access_key)?;
    rows::user::get(context.tables, new.user)?;

    let row = AccessKey {
        user: new.user,
        encrypted_secret: new.encrypted_secret,
        limits: new.limits,
        description: new.description,
        ..former
    };
    rows::put(context.tables, key::access_key(&row.access_key), &row);

    // Sessions have copies of the former limits.
    revoke_sessions(context, &row.access_key);
    revision::note(context, Entity::Key(row.access_key), Event::Changed);
    Ok(Response::Done)
}

pub(crate) fn set_status(context: &mut Context<'_>, id: &str, is_inactive: bool) -> ApplyResult {
    let row = AccessKey { is_inactive, ..rows::access_key::get(context.tables, id)? };
    rows::put(context.tables, key::access_key(id), &row);
    if is_inactive {
        revoke_sessions(context, id);
    }

    revision::note(context, Entity::Key(id.to_owned()), Event::StatusChanged);
    Ok(Response::Done)
}

/// Ends the sessions that a key has issued, including those of roles.
pub(crate) fn revoke_sessions(context: &mut Context<'_>, id: &str) {
    let position = context.position_number();
    rows::update(context.tables, key::access_key(id), |row: &mut AccessKey| {
        row.sessions_revoked = position;
    });
    site_changes::touch_entity(context, &Entity::Key(id.to_owned()));
}

/// Revokes a long-term or temporary key: no later request can use it.
pub(crate) fn delete(context: &mut Context<'_>, id: &str) -> ApplyResult {
    let row_key = key::access_key(id);
    if context.tables.get(&row_key).is_none() {
        return session::delete(context, id);
    }

    context.tables.delete(&row_key);
    revision::note(context, Entity::Key(id.to_owned()), Event::Deleted);
    Ok(Response::Done)
}

/// A use is not a change: it leaves the revision and cached policies as they are.
pub(crate) fn note_uses(context: &mut Context<'_>, uses: &[(String, TimeMs)]) -> Response {
    for (id, at) in uses {
        let at = context.now.min(*at);
        rows::update(context.tables, key::access_key(id), |row: &mut AccessKey| {
            row.last_used = row.last_used.max(Some(at));
        });
    }
    Response::Done
}
