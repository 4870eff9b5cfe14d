//! Replicates between sites which SSO accounts are blocked because their user was deleted. Each such account has its
//! own replicated entry, since the entry of a user passes to the next user of that name.

use crate::row::identity::SsoAccount;
use crate::site::entry::SiteEntry;
use crate::site::problem::Problem;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::context::Context;
use crate::state::site::effect::Effect;
use crate::state::{rows, sso};
use crate::tables::Reader;

/// Records that a local command has blocked the account, or has linked it again.
pub(super) fn observe(reader: &dyn Reader, entry: &mut SiteEntry) {
    let is_blocked =
        entry.subject.account().is_some_and(|account| sso::is_blocked(reader, &account));
    if is_blocked && !entry.exists() {
        entry.create();
    } else if !is_blocked && entry.exists() {
        entry.delete();
    }
}

pub(super) fn is_blocked(reader: &dyn Reader, account: &SsoAccount) -> bool {
    rows::site::get(reader, &Subject::of_account(account)).is_some_and(|entry| entry.exists())
}

/// A block wins over a concurrent sign-in or link.
pub(super) fn apply(context: &mut Context<'_>, entry: &SiteEntry) -> Effect {
    let account = entry.subject.account().ok_or(Problem::InvalidName)?;
    if let Some(id) = sso::holder(context.tables, &account) {
        if !entry.exists() {
            return Ok(());
        }
        sso::link(context, id, None)?;

        // The retries of the user's entry link the account again if the block is lifted.
        let holder = SubjectKind::User.named(&rows::user::get(context.tables, id)?.name);
        if let Some(mut holder) = rows::site::get(context.tables, &holder) {
            holder.local.problem = Some(Problem::AccountBlocked);
            rows::site::put(context, holder);
        }
    }

    if sso::is_blocked(context.tables, &account) != entry.exists() {
        sso::set_blocked(context, &account, entry.exists());
    }
    Ok(())
}
