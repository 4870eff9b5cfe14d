//! Describes the signer of a request: a user, or a session of a user or of a role. STS responses, policy variables and
//! audit records all take that description from here, so they cannot disagree.

use std::sync::Arc;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::policy::{self, Policy, account_text};
use vaultaire_proto::row::identity::SsoAccount;
use vaultaire_proto::row::role::{self, Session};
use vaultaire_proto::{Consistency, UserId};

use crate::access::rules::{self, SignerPolicies};
use crate::auth::Identity;
use crate::call::Context;
use crate::error::Error;

/// A user, or a session of a user or of a role.
#[derive(Clone, Debug)]
pub struct Principal<'a> {
    user: UserId,
    name: Arc<str>,
    session: Option<&'a Session>,
    /// Read only where it is needed, by [`Self::with_sso_account`].
    sso_account: Option<SsoAccount>,
}

impl<'a> Principal<'a> {
    pub fn new(user: UserId, name: Arc<str>, session: Option<&'a Session>) -> Self {
        Self { user, name, session, sso_account: None }
    }

    /// Refuses an anonymous request.
    pub async fn of(ctx: &Context, identity: &'a Identity) -> Result<Self, Error> {
        let user = identity.signer()?;
        Ok(Self::new(user, rules::user_name(ctx, user).await?, identity.session.as_deref()))
    }

    /// Like [`Self::of`], with all that the conditions and variables of these policies need.
    pub async fn for_policies(
        ctx: &Context,
        identity: &'a Identity,
        signer: &SignerPolicies,
        of_bucket: Option<&Policy>,
    ) -> Result<Self, Error> {
        let principal = Self::of(ctx, identity).await?;
        if !signer.all().chain(of_bucket).flat_map(Policy::keys).any(is_of_web_identity) {
            return Ok(principal);
        }
        Box::pin(principal.with_sso_account(ctx)).await
    }

    /// Every credential of an SSO user has its web identity: console sessions, keys and share links.
    /// Otherwise the user could evade a Deny on `jwt:sub` by creating one of them.
    pub async fn with_sso_account(self, ctx: &Context) -> Result<Self, Error> {
        if self.web_identity().is_some() || self.role().is_some() {
            return Ok(self);
        }

        let fresh = Consistency::Linearizable;
        let (rules, _) = queries::user_rules(&*ctx.catalog, fresh, self.user).await?;
        let account = SsoAccount { issuer: rules.sso_issuer, subject: rules.sso_subject };
        Ok(Self { sso_account: (!account.subject.is_empty()).then_some(account), ..self })
    }

    /// The name of the user, which is `role/NAME` for a role.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn role(&self) -> Option<&str> {
        role::of_user(&self.name)
    }

    pub fn account(&self) -> String {
        account_text(self.user.0)
    }

    pub fn arn(&self) -> String {
        let account = self.account();
        match self.role().zip(self.session) {
            Some((role, session)) => {
                format!("arn:aws:sts::{account}:assumed-role/{role}/{}", session.name)
            }
            None => format!("arn:aws:iam::{account}:user/{}", self.name),
        }
    }

    /// `UserId` in STS responses, and the variable `${aws:userid}`.
    pub fn user_id(&self) -> String {
        match self.role().and(self.session) {
            Some(session) => format!("{}:{}", self.user, session.name),
            None => self.user.to_string(),
        }
    }

    /// The values of the condition key `aws:userid`. A role session also matches the id of its role,
    /// which stored policies may deny.
    pub fn user_ids(&self) -> Vec<String> {
        let of_role = self.role().and(self.session).map(|_| self.user.to_string());
        [self.user_id()].into_iter().chain(of_role).collect()
    }

    /// The issuer and subject of the token that the session began with, or of the user's SSO account.
    pub fn web_identity(&self) -> Option<(&str, &str)> {
        if let Some(account) = &self.sso_account {
            return Some((&account.issuer, &account.subject));
        }

        let session = self.session.filter(|session| !session.web_subject.is_empty())?;
        Some((&session.web_issuer, &session.web_subject))
    }

    /// The user itself, or the one behind a role session.
    pub fn acting_user(&self) -> Option<UserId> {
        if self.role().is_some() { self.session?.assuming_user() } else { Some(self.user) }
    }

    pub fn in_policies(&self) -> policy::Principal<'_> {
        policy::Principal::User { id: self.user.0, name: &self.name }
    }

    /// Empty if the user and the signing key identify it.
    pub fn in_audit(&self) -> String {
        let Some(session) = self.session else { return String::new() };
        if let Some(token) = admin_token_of(session) {
            return token;
        }

        let mut text = match self.web_identity() {
            Some((issuer, subject)) => {
                format!("{} (subject {subject}, issuer {issuer})", self.arn())
            }
            None if self.role().is_some() || !session.issuer.is_empty() => self.arn(),
            None => String::new(),
        };

        for (label, name) in [(" assumed by ", &session.caller), (" with key ", &session.issuer)] {
            if !name.is_empty() {
                text.extend([label, name.as_str()]);
            }
        }
        text
    }
}

/// Names the admin token behind a console session that began with a sign-in code. The session's name
/// ends with a label of that token, and no session name from STS contains a space.
pub fn admin_token_of(session: &Session) -> Option<String> {
    let (_, label) = session.name.split_once(" (node ")?;
    let (node, _) = label.split_once(", admin token ")?;
    Some(format!("admin token of node {node}"))
}

fn is_of_web_identity(key: &str) -> bool {
    key.starts_with("jwt:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::principal::Principal;

    #[test]
    fn records_name_the_admin_token_behind_a_sign_in_code() {
        for (name, expected) in [
            ("console (node 2, admin token 0123456789abcdef)", "admin token of node 2"),
            ("console", ""),
        ] {
            let session = Session { name: name.to_owned(), ..Session::default() };
            assert_eq!(
                Principal::new(UserId(1), "ann".into(), Some(&session)).in_audit(),
                expected
            );
        }
    }
}
