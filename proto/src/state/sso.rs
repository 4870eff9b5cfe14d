//! Binds SSO accounts to users, in the control group. The binding of a deleted user stays, so that
//! its account cannot get a new user by signing in.

use crate::id::UserId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::User;
use crate::row::identity::{Entity, SsoAccount, SsoBinding};
use crate::row::rules::UserRules;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{access_key, rows, session, site_changes, user_rules};
use crate::tables::Reader;

pub fn page(reader: &dyn Reader, after: Option<&SsoAccount>, limit: usize) -> Vec<SsoBinding> {
    let rows = rows::after_row(reader, &key::all(Prefix::Account), after.map(key_of));
    let bindings = rows.map(|(row_key, value)| {
        let (issuer, subject) = key::split_account(&row_key)
            .unwrap_or_else(|| rows::damaged(&row_key, "it names no account"));
        SsoBinding {
            account: SsoAccount { issuer: issuer.to_owned(), subject: subject.to_owned() },
            user: rows::decode::<User>(&row_key, &value).id,
        }
    });
    bindings.take(limit).collect()
}

/// Replaces the account of a user. Its sessions end, because each has recorded the former account.
pub(crate) fn link(
    context: &mut Context<'_>,
    id: UserId,
    account: Option<&SsoAccount>,
) -> ApplyResult {
    let user = rows::user::get(context.tables, id)?;
    match account.and_then(|account| holder(context.tables, account)) {
        Some(holder) if holder == id => return Ok(Response::Done),
        Some(_) => return Err(Rejection::AccountLinked),
        None => {}
    }

    let bindings = page(context.tables, None, usize::MAX);
    let former = bindings.iter().find(|binding| binding.user == id);
    if let Some(former) = former {
        context.tables.delete(&key_of(&former.account));
        session::forget_account(context, &former.account);
        copy_to_rules(context, id, None);
    }
    if let Some(account) = account {
        bind(context, account, &user);
    }

    if former.is_some() || account.is_some() {
        session::revoke_all(context, id)?;
        for row in rows::access_key::of_user(context.tables, id) {
            access_key::revoke_sessions(context, &row.access_key);
        }
    }

    revision::note(context, Entity::User(user.name), Event::Changed);
    Ok(Response::Done)
}

pub(crate) fn bind(context: &mut Context<'_>, account: &SsoAccount, user: &User) {
    if context.tables.get(&key_of(account)).is_some() {
        session::forget_account(context, account);
        site_changes::touch_account(context, account);
    }
    rows::put(context.tables, key_of(account), user);
    copy_to_rules(context, user.id, Some(account));
}

/// Catches up on the accounts that were bound before level 22.
pub(crate) fn copy_all_to_rules(context: &mut Context<'_>) {
    for binding in page(context.tables, None, usize::MAX) {
        copy_to_rules(context, binding.user, Some(&binding.account));
    }
}

/// Policies identify the account behind any credential of its user, and find it in the user's rules.
fn copy_to_rules(context: &mut Context<'_>, user: UserId, account: Option<&SsoAccount>) {
    if !revision::is_enabled(context.tables) {
        return;
    }

    let sso_issuer = account.map(|account| account.issuer.clone()).unwrap_or_default();
    let sso_subject = account.map(|account| account.subject.clone()).unwrap_or_default();
    // It fails only for a deleted user, who has no credentials.
    let _ =
        user_rules::put(context, user, |former| UserRules { sso_issuer, sso_subject, ..former });
}

/// The user of an account, unless it was deleted.
pub(crate) fn holder(reader: &dyn Reader, account: &SsoAccount) -> Option<UserId> {
    let bound: User = rows::get(reader, &key_of(account))?;
    reader.get(&key::user(bound.id)).map(|_| bound.id)
}

/// Whether the account belongs to a deleted user.
pub(crate) fn is_blocked(reader: &dyn Reader, account: &SsoAccount) -> bool {
    reader.get(&key_of(account)).is_some() && holder(reader, account).is_none()
}

/// Blocks or frees an account that no user has. No user ever has the ID that blocks it.
pub(crate) fn set_blocked(context: &mut Context<'_>, account: &SsoAccount, is_blocked: bool) {
    if is_blocked {
        let nobody = User { id: UserId(0), name: String::new(), created: context.now };
        rows::put(context.tables, key_of(account), &nobody);
    } else {
        context.tables.delete(&key_of(account));
    }
}

fn key_of(account: &SsoAccount) -> Vec<u8> {
    key::account(&account.issuer, &account.subject)
}
