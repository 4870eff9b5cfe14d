//! Applies the caller's policies to STS. Only a Deny counts: a role's trust is the Allow, and a user's own
//! session has no more permissions than the key that asks for it.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::row::identity::SsoAccount;
use vaultaire_proto::{Consistency, UserId};

use super::parameters::Parameters;
use crate::access::Refusal;
use crate::access::account::{self, AccountAction};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

/// Refuses the request's action on a role or a user if a policy denies it.
pub(super) async fn check(
    ctx: &Context,
    call: &Call,
    asked: &Parameters,
    resource: &str,
) -> Result<(), Error> {
    let action = format!("sts:{}", asked.required("Action")?);
    let session_name = asked.session_name()?;
    let wanted = AccountAction { session_name, ..AccountAction::new(&action, resource) };
    let Some(Refusal::Denied { policy, statement }) = account::refusal(ctx, call, wanted).await?
    else {
        return Ok(());
    };

    tracing::info!(source = policy, statement, action, resource, "a policy denies a request");
    let message =
        format!("Access Denied: a policy of this user or key explicitly denies {action}.");
    Err(Error::with(Code::AccessDenied, message))
}

/// The user that signs in with this SSO account.
pub(super) async fn linked_user(
    ctx: &Context,
    issuer: &str,
    subject: &str,
) -> Result<Option<UserId>, Error> {
    if !queries::knows(&*ctx.catalog, IDENTITY_LEVEL).await? {
        return Ok(None);
    }

    let after = SsoAccount { issuer: issuer.to_owned(), subject: just_before(subject) };
    let next =
        queries::sso_bindings(&*ctx.catalog, Consistency::Linearizable, Some(after), 1).await?;
    let found =
        next.iter().find(|row| row.account.issuer == issuer && row.account.subject == subject);
    Ok(found.map(|row| row.user))
}

/// Only text with the noncharacter U+10FFFF sorts between the result and `subject`.
fn just_before(subject: &str) -> String {
    let mut text = subject.to_owned();
    if let Some(previous) = text.pop().and_then(|last| ('\0'..last).next_back()) {
        text.extend([previous, char::MAX]);
    }
    text
}
