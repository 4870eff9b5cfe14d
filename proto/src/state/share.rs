//! Shared links, in the control group. Every visit reads the row, so a link ends at once on all nodes.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::share::Share;
use crate::state::context::{Context, Outcome};
use crate::state::{key, rows};
use crate::tables::Reader;

/// How many links one user has at most.
pub const SHARES_MAX: usize = 1000;

/// All links of a user, or the one with an id. Some may have expired.
pub fn of(reader: &dyn Reader, user: UserId, id: Option<&str>) -> Vec<Share> {
    match id {
        Some(id) => rows::get(reader, &key::share(user, id)).into_iter().collect(),
        None => rows::all(reader, &key::share(user, "")),
    }
}

pub(crate) fn put(context: &mut Context<'_>, new: &Share) -> Outcome {
    context.tables.get(&key::user(new.user)).ok_or(Rejection::NoSuchUser)?;
    let (expired, valid): (Vec<_>, Vec<_>) =
        of(context.tables, new.user, None).into_iter().partition(|row| row.expires <= context.now);
    if valid.len() >= SHARES_MAX {
        return Err(Rejection::TooManyShares);
    }
    expired.iter().for_each(|row| context.tables.delete(&key::share(row.user, &row.id)));
    rows::put(context.tables, key::share(new.user, &new.id), new);
    Ok(Response::Done)
}

pub(crate) fn delete(context: &mut Context<'_>, user: UserId, id: &str) -> Outcome {
    let row_key = key::share(user, id);
    context.tables.get(&row_key).ok_or(Rejection::NoSuchShare)?;
    context.tables.delete(&row_key);
    Ok(Response::Done)
}
