//! Reads the rows of users.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::row::User;
use crate::state::key::{self, Prefix};
use crate::state::rows;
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
    if rows::user_rules::of(reader, id).is_disabled {
        return Err(Rejection::UserDisabled);
    }
    Ok(user)
}
