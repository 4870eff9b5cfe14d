//! Reads the policies, groups and limits of a user.

use crate::id::UserId;
use crate::row::rules::{UserGroup, UserRules};
use crate::state::{key, rows};
use crate::tables::Reader;

pub fn of(reader: &(impl Reader + ?Sized), user: UserId) -> UserRules {
    rows::get(reader, &key::user_rules(user)).unwrap_or_default()
}

/// The groups that a user is in.
pub fn groups_of(reader: &(impl Reader + ?Sized), rules: &UserRules) -> Vec<UserGroup> {
    rules.groups.iter().filter_map(|name| rows::get(reader, &key::user_group(name))).collect()
}
