//! Reads the rows of access keys.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::row::AccessKey;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::{Reader, scan};

pub(crate) fn get(reader: &dyn Reader, id: &str) -> Result<AccessKey, Rejection> {
    rows::get(reader, &key::access_key(id)).ok_or(Rejection::NoSuchAccessKey)
}

pub(crate) fn of_user(reader: &dyn Reader, user: UserId) -> Vec<AccessKey> {
    scan(reader, &key::all(Prefix::AccessKey))
        .map(|(row_key, value)| rows::decode::<AccessKey>(&row_key, &value))
        .filter(|row| row.user == user)
        .collect()
}
