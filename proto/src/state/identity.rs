//! Applies `ChangeIdentity`, which changes users, access keys and share links. It checks the caller, and dispatches
//! the change to the module for its subject.

use crate::command::identity::{ChangeIdentity, IdentityChange};
use crate::rejection::Rejection;
use crate::row::identity::KeyLimits;
use crate::row::rules::UserRules;
use crate::site::field;
use crate::state::context::{ApplyResult, Context};
use crate::state::{access_key, bucket, rows, session, share, site_changes, sso, user, user_rules};

/// Users who have this many keys cannot create more for themselves.
pub const OWN_KEYS_MAX: usize = 100;

pub(crate) fn change(context: &mut Context<'_>, request: &ChangeIdentity) -> ApplyResult {
    if !request.caller.is_empty() {
        check_caller(context, &request.caller, &request.change)?;
    }

    context.origin_time = request.origin_time;
    match &request.change {
        IdentityChange::CreateUser { name, policy, groups, is_restricted } => {
            let rules = UserRules {
                policy: policy.clone(),
                groups: groups.clone(),
                is_restricted: *is_restricted,
                ..UserRules::default()
            };
            user::create_with(context, name, rules, None)
        }
        IdentityChange::ImportUser { name, account, is_restricted, is_disabled } => {
            let rules = UserRules {
                is_restricted: *is_restricted,
                is_disabled: *is_disabled,
                ..UserRules::default()
            };
            user::create_with(context, name, rules, account.as_ref())
        }
        IdentityChange::ImportRules { rules } => user_rules::change(context, rules),
        IdentityChange::ImportBucketPolicy { bucket, policy } => {
            bucket::set_policy(context, *bucket, policy)
        }
        IdentityChange::SetUserStatus { user, is_disabled } => {
            user::set_status(context, *user, *is_disabled)
        }
        IdentityChange::DeleteUser { user } => user::delete(context, *user),
        IdentityChange::SetRestricted { user, is_restricted } => {
            let subject = user_rules::subject_of(context.tables, *user)?;
            site_changes::restate(context, subject, field::RESTRICTED);
            user_rules::set_restricted(context, *user, *is_restricted)
        }
        IdentityChange::LinkAccount { user, account } => {
            let response = sso::link(context, *user, account.as_ref())?;
            let subject = user_rules::subject_of(context.tables, *user)?;
            site_changes::restate(context, subject, field::ACCOUNT);
            Ok(response)
        }
        IdentityChange::CreateKey { key } => access_key::create(context, key.clone()),
        IdentityChange::ReplaceKey { key } => access_key::replace(context, key.clone()),
        IdentityChange::SetKeyStatus { access_key, is_inactive } => {
            access_key::set_status(context, access_key, *is_inactive)
        }
        IdentityChange::CreateShare { share } => share::put(context, share),
        IdentityChange::RestoreShare { user, id } => share::restore(context, *user, id),
        IdentityChange::SetSharing { settings } => Ok(share::set_settings(context, *settings)),
    }
}

/// A caller must still be valid and cannot remove itself. So of two administrators who disable each
/// other at the same moment, one remains.
fn check_caller(
    context: &Context<'_>,
    caller: &str,
    change: &IdentityChange,
) -> Result<(), Rejection> {
    let caller =
        session::key_with_rules(context.tables, caller).ok_or(Rejection::NoSuchAccessKey)?;

    let granted = match change {
        IdentityChange::SetUserStatus { user, .. } | IdentityChange::DeleteUser { user }
            if *user == caller.user =>
        {
            return Err(Rejection::OwnUser);
        }
        IdentityChange::CreateKey { key } => {
            if key.user == caller.user
                && rows::access_key::of_user(context.tables, key.user).len() >= OWN_KEYS_MAX
            {
                return Err(Rejection::TooManyKeys);
            }
            key.limits.clone()
        }
        IdentityChange::ReplaceKey { key } => key.limits.clone(),
        IdentityChange::SetKeyStatus { access_key, is_inactive: false } => {
            rows::access_key::get(context.tables, access_key)?.limits
        }
        IdentityChange::CreateShare { share } => {
            KeyLimits { expires: Some(share.expires), policy: String::new() }
        }
        IdentityChange::CreateUser { .. }
        | IdentityChange::ImportUser { .. }
        | IdentityChange::ImportRules { .. }
        | IdentityChange::ImportBucketPolicy { .. }
        | IdentityChange::SetUserStatus { .. }
        | IdentityChange::DeleteUser { .. }
        | IdentityChange::SetRestricted { .. }
        | IdentityChange::LinkAccount { .. }
        | IdentityChange::SetKeyStatus { .. }
        | IdentityChange::RestoreShare { .. }
        | IdentityChange::SetSharing { .. } => return Ok(()),
    };

    let of_session = KeyLimits {
        policy: caller.session.map(|session| session.policy).unwrap_or_default(),
        expires: None,
    };
    if !granted.is_within(&caller.limits) || !granted.is_within(&of_session) {
        return Err(Rejection::WiderThanCaller);
    }
    Ok(())
}
