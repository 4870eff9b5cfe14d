//! Admin calls for roles, and for the temporary sessions that STS issues. `providers` and `signatures` verify the
//! OpenID Connect tokens with which clients assume roles.

pub mod providers;
mod inheritance;
mod key_cache;
mod token;
mod signatures;
mod trust;

use std::cmp::Reverse;
use std::collections::HashMap;

use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::EVALUATOR_LEVEL;
use vaultaire_proto::policy::{Policy, account_text};
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::Entity;
use vaultaire_proto::row::role::{Role, Session};
use vaultaire_proto::{Consistency, Operation, Rejection, UserId};
use vaultaire_router::ops::sts::{HOUR_S, ROLE_DURATION_MAX_S};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::sign_in;
use crate::users::{IdentityContext, directory, revisions, rules};

const FRESH: Consistency = Consistency::Linearizable;

/// What the resource name of a role begins with.
pub const ROLES: &str = "roles/";

const ROLES_MAX: usize = 1000;
const NAME_LEN_MAX: usize = 64;

/// How many users or subjects a role trusts at most.
const TRUSTED_MAX: usize = 100;

const LISTED_SESSIONS_MAX: usize = 1000;

handlers! {
    context: IdentityContext;
    ListRolesRequest => list, reads;
    PutRoleRequest => put, |request| Effect::on(request.role.as_ref().map_or("", |role| &role.name)).with_revision();
    DeleteRoleRequest => delete, |request| Effect::on(&request.name).with_revision();
    ListSessionsRequest => list_sessions, reads;
    RevokeSessionsRequest => revoke_sessions, |request| Effect::on(&request.holder);
}

async fn all(ctx: &IdentityContext) -> Result<Vec<Role>, Error> {
    let catalog = ctx.proposer.catalog();
    match queries::knows_roles(catalog).await? {
        true => Ok(queries::roles(catalog, FRESH, None).await?),
        false => Ok(Vec::new()),
    }
}

async fn list(
    ctx: &IdentityContext,
    _: admin::ListRolesRequest,
) -> Result<admin::ListRolesResponse, Error> {
    // Revisions are read first, so that none is newer than the content beside it.
    let mut revisions = HashMap::new();
    for Role { name, .. } in all(ctx).await? {
        revisions.insert(name.clone(), revisions::current(ctx, &Entity::Role(name)).await?);
    }

    let mut roles = Vec::new();
    for row in all(ctx).await? {
        let (rules, _) = queries::user_rules(ctx.proposer.catalog(), FRESH, row.user).await?;
        let trusted_tokens = row.trusted_tokens.map(trust::to_proto);
        roles.push(admin::AccessRole {
            arn: format!("arn:aws:iam::{}:role/{}", account_text(row.user.0), row.name),
            name: row.name,
            policy: rules.policy,
            trusted_users: row.trusted_users,
            trusted_tokens,
            duration_max_s: row.duration_max_s,
        });
    }
    Ok(admin::ListRolesResponse { roles, revisions })
}

async fn put(
    ctx: &IdentityContext,
    request: admin::PutRoleRequest,
) -> Result<admin::PutRoleResponse, Error> {
    let admin::AccessRole { name, policy, trusted_users, trusted_tokens, duration_max_s, .. } =
        request.role.unwrap_or_default();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+=,".contains(&byte);
    if !(1..=NAME_LEN_MAX).contains(&name.len()) || !name.bytes().all(is_plain) {
        return Err(Error::Usage(format!(
            "role name `{name}` may hold letters, digits and . _ - @ + = , only, 1 to {NAME_LEN_MAX}"
        )));
    }
    Policy::parse_of_user(&policy).map_err(|error| Error::Usage(error.to_string()))?;
    rules::check_policy(ctx, &policy).await?;
    let duration_max_s = if duration_max_s == 0 { HOUR_S } else { duration_max_s };
    if !(HOUR_S..=ROLE_DURATION_MAX_S).contains(&duration_max_s) {
        return Err(Error::Usage(
            "the longest session of a role must be from 1 to 12 hours".to_owned(),
        ));
    }
    if trusted_users.len() > TRUSTED_MAX || trusted_users.is_empty() && trusted_tokens.is_none() {
        return Err(Error::Usage(format!(
            "a role trusts 1 to {TRUSTED_MAX} users, or the tokens of an issuer"
        )));
    }
    for user in &trusted_users {
        names::find_user(&ctx.proposer, &format!("{}{user}", names::USERS)).await?;
    }
    let present = all(ctx).await?;
    if present.iter().filter(|other| other.name != name).count() >= ROLES_MAX {
        return Err(Error::Unmet(format!(
            "a cluster has {ROLES_MAX} roles at most; delete one first"
        )));
    }

    if present.iter().all(|role| role.name != name) {
        inheritance::refuse(ctx, &name).await?;
    }

    let stored =
        present.iter().find(|role| role.name == name).and_then(|role| role.trusted_tokens.as_ref());
    let skips_check = trusted_tokens.as_ref().is_some_and(|asked| asked.skip_check);
    let trusted_tokens =
        trusted_tokens.map(|asked| trust::from_proto(ctx, asked, stored)).transpose()?;
    let warning = match &trusted_tokens {
        Some(trusted) if !skips_check => trust::check(ctx, trusted, stored).await?,
        _ => None,
    };

    let entity = Entity::Role(name.clone());
    let subject = format!("role {name}");
    let role = Role { name, trusted_users, trusted_tokens, duration_max_s, ..Role::default() };
    revisions::propose(ctx, &subject, entity, Operation::PutRole { role, policy }).await?;
    Ok(admin::PutRoleResponse { warning: warning.unwrap_or_default() })
}

async fn delete(
    ctx: &IdentityContext,
    request: admin::DeleteRoleRequest,
) -> Result<admin::DeleteRoleResponse, Error> {
    let name = request.name;
    let entity = Entity::Role(name.clone());
    revisions::propose(ctx, &format!("role {name}"), entity, Operation::DeleteRole { name })
        .await?;
    Ok(admin::DeleteRoleResponse {})
}

/// The user that the sessions of `roles/NAME` or `users/NAME` act as.
async fn find_holder(ctx: &IdentityContext, holder: &str) -> Result<UserId, Error> {
    let Some(name) = holder.strip_prefix(ROLES) else {
        return names::find_user(&ctx.proposer, holder).await;
    };
    let role = all(ctx).await?.into_iter().find(|role| role.name == name);
    Ok(role.ok_or_else(|| rejected(&format!("role {name}"), Rejection::NoSuchRole))?.user)
}

async fn list_sessions(
    ctx: &IdentityContext,
    request: admin::ListSessionsRequest,
) -> Result<admin::ListSessionsResponse, Error> {
    let (catalog, user) = (ctx.proposer.catalog(), find_holder(ctx, &request.holder).await?);
    if !queries::knows_roles(catalog).await? {
        return Ok(admin::ListSessionsResponse::default());
    }
    let now = ctx.proposer.clock().now();
    let mut rows = queries::sessions(catalog, FRESH, user, LISTED_SESSIONS_MAX).await?;
    if !request.holder.starts_with(ROLES) {
        add_assumed_sessions(ctx, user, &mut rows).await?;
    }

    let sessions = rows.into_iter().filter_map(|row| {
        let session = row.session.filter(|session| session.expires > now)?;
        Some(admin::Session {
            access_key: row.access_key,
            name: session.name,
            created_ms: row.created.0,
            expires_ms: session.expires.0,
            policy: session.policy,
            issuer: session.issuer,
            web_issuer: session.web_issuer,
            web_subject: session.web_subject,
        })
    });
    Ok(admin::ListSessionsResponse { sessions: sessions.collect() })
}

/// Adds the role sessions that a revocation of the user's sessions would end.
async fn add_assumed_sessions(
    ctx: &IdentityContext,
    user: UserId,
    rows: &mut Vec<AccessKey>,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let keys = directory::keys(catalog, Some(user)).await?;
    let is_assumed = |session: &Session| {
        session.assumed_by == user || keys.iter().any(|key| key.access_key == session.issuer)
    };

    for role in queries::roles(catalog, FRESH, None).await? {
        let of_role = queries::sessions(catalog, FRESH, role.user, LISTED_SESSIONS_MAX).await?;
        rows.extend(of_role.into_iter().filter(|row| row.session.as_ref().is_some_and(is_assumed)));

        rows.sort_by_key(|row| Reverse(row.session.as_ref().map(|session| session.expires)));
        rows.truncate(LISTED_SESSIONS_MAX);
    }
    Ok(())
}

async fn revoke_sessions(
    ctx: &IdentityContext,
    request: admin::RevokeSessionsRequest,
) -> Result<admin::RevokeSessionsResponse, Error> {
    let user = find_holder(ctx, &request.holder).await?;
    ctx.control.propose(&request.holder, Operation::RevokeSessions { user }).await?;

    if !queries::knows(ctx.proposer.catalog(), EVALUATOR_LEVEL).await? {
        delete_assumed_sessions(ctx, user).await?;
    }
    Ok(admin::RevokeSessionsResponse {})
}

/// Below command level 23, a revocation misses the role sessions that an earlier release has issued to a key.
async fn delete_assumed_sessions(ctx: &IdentityContext, user: UserId) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let keys = directory::keys(catalog, Some(user)).await?;
    let is_assumed = |session: &Session| keys.iter().any(|key| key.access_key == session.issuer);

    for role in queries::roles(catalog, FRESH, None).await? {
        sign_in::delete_sessions(ctx, role.user, is_assumed).await?;
    }
    Ok(())
}
