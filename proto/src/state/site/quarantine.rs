//! Quarantines a user who has lost a group membership through concurrent changes at different sites. A group can deny
//! access, so losing a membership can grant some. The user is therefore put into a group that denies everything,
//! until an operator sets the user's groups.

use crate::command::changes::UserRulesChange;
use crate::row::rules::UserGroup;
use crate::site::entry::SiteEntry;
use crate::site::field;
use crate::site::policy::has_deny;
use crate::site::problem::QUARANTINE_GROUP;
use crate::site::register::{self, Register};
use crate::site::subject::SubjectKind;
use crate::state::context::Context;
use crate::state::rows::site::Referent;
use crate::state::site::effect::Effect;
use crate::state::{key, rows, user_rules};
use crate::tables::Reader;

const DENY_ALL: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["*","vaultaire:*"],"Resource":"*"}]}"#;

/// The groups that a user has lost through concurrent changes, and that may have denied something.
pub(super) fn lost_groups(reader: &dyn Reader, user: &SiteEntry) -> Vec<String> {
    let lost = |register: &Register| {
        let name = register.field.strip_prefix(field::GROUP_PREFIX)?;
        let group = SubjectKind::Group.named(name);
        let is_harmless =
            |entry: SiteEntry| entry.exists() && !has_deny(&entry.value(field::POLICY));
        let is_lost = match field::to_number(&register::resolve(register)) {
            Some(epoch) => rows::site::referent(reader, &group, epoch) == Referent::Deleted,
            None => {
                register.has_conflict() && !rows::site::get(reader, &group).is_some_and(is_harmless)
            }
        };
        is_lost.then(|| name.to_owned())
    };
    user.registers.iter().filter_map(lost).collect()
}

pub(super) fn create_group(context: &mut Context<'_>) -> Effect {
    let row: Option<UserGroup> = rows::get(context.tables, &key::user_group(QUARANTINE_GROUP));
    if row.is_none_or(|row| row.policy != DENY_ALL) {
        let name = QUARANTINE_GROUP.to_owned();
        let policy = DENY_ALL.to_owned();
        user_rules::change(context, &UserRulesChange::PutGroup { name, policy })?;
    }
    Ok(())
}

pub(super) fn delete_group_if_empty(context: &mut Context<'_>) {
    // It is rejected if the group has members, or does not exist.
    let name = QUARANTINE_GROUP.to_owned();
    let _ = user_rules::change(context, &UserRulesChange::DeleteGroup { name });
}
