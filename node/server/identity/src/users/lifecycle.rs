//! Creating, disabling and deleting users, and linking them to SSO accounts.

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::identity::{Entity, SsoAccount};
use vaultaire_proto::{Consistency, Rejection, UserId};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers, outside};

use crate::users::{IdentityContext, revisions, rules};

const FRESH: Consistency = Consistency::Linearizable;

/// How many buckets a refusal names.
const BUCKETS_NAMED_MAX: usize = 20;

const CLAIM_LEN_MAX: usize = 512;

handlers! {
    context: IdentityContext;
    CreateUserRequest => create, |request| Effect::on(&request.user).with_revision();
    SetUserStatusRequest => set_status,
        |request| effect(&request.user, if request.is_disabled { "disabled" } else { "enabled" });
    DeleteUserRequest => delete, |request| Effect::on(&request.user).with_revision();
    SetUserRestrictedRequest => set_restricted, |request| {
        effect(&request.user, if request.is_restricted { "restricted" } else { "unrestricted" })
    };
    LinkUserRequest => link, |request| match &request.sso {
        Some(sso) => effect(&request.user, &format!("{} at {}", sso.subject, sso.issuer)),
        None => effect(&request.user, "unlinked"),
    };
}

async fn create(
    ctx: &IdentityContext,
    request: admin::CreateUserRequest,
) -> Result<admin::CreateUserResponse, Error> {
    let admin::CreateUserRequest { user, policy, groups, is_unrestricted } = request;
    let name = names::user(&user)?.to_owned();
    if is_unrestricted && !(policy.is_empty() && groups.is_empty()) {
        return Err(Error::Usage(
            "a user with a policy or a group cannot be unrestricted".to_owned(),
        ));
    }

    revisions::require_upgraded(ctx).await?;
    rules::check_policy(ctx, &policy).await?;
    refuse_inheritance(ctx, &name).await?;

    change(
        ctx,
        &user,
        IdentityChange::CreateUser { name, policy, groups, is_restricted: !is_unrestricted },
    )
    .await?;
    Ok(admin::CreateUserResponse {})
}

async fn set_status(
    ctx: &IdentityContext,
    request: admin::SetUserStatusRequest,
) -> Result<admin::SetUserStatusResponse, Error> {
    let user = names::find_user(&ctx.proposer, &request.user).await?;
    let is_disabled = request.is_disabled;
    change(ctx, &request.user, IdentityChange::SetUserStatus { user, is_disabled }).await?;
    Ok(admin::SetUserStatusResponse {})
}

async fn delete(
    ctx: &IdentityContext,
    request: admin::DeleteUserRequest,
) -> Result<admin::DeleteUserResponse, Error> {
    let user = names::find_user(&ctx.proposer, &request.user).await?;
    match change(ctx, &request.user, IdentityChange::DeleteUser { user }).await {
        Ok(()) => Ok(admin::DeleteUserResponse {}),
        Err(Error::Rejected { rejection: Rejection::UserOwnsBuckets, .. }) => {
            let name = names::user(&request.user)?;
            let commands = transfer_commands(ctx, user).await?;
            Err(Error::Unmet(format!(
                "user {name} owns buckets, so it was not deleted. `vaultaire user disable {name}` ends its access now. To delete it, first run {commands}"
            )))
        }
        Err(error) => Err(error),
    }
}

async fn set_restricted(
    ctx: &IdentityContext,
    request: admin::SetUserRestrictedRequest,
) -> Result<admin::SetUserRestrictedResponse, Error> {
    let user = names::find_user(&ctx.proposer, &request.user).await?;
    let is_restricted = request.is_restricted;
    let (rules, _) = queries::user_rules(ctx.proposer.catalog(), FRESH, user).await?;
    if !is_restricted && rules.has_policies() {
        return Err(Error::Unmet(
            "a user with a policy or a group is always restricted; remove those first".to_owned(),
        ));
    }

    change(ctx, &request.user, IdentityChange::SetRestricted { user, is_restricted }).await?;
    Ok(admin::SetUserRestrictedResponse {})
}

async fn link(
    ctx: &IdentityContext,
    request: admin::LinkUserRequest,
) -> Result<admin::LinkUserResponse, Error> {
    let account = request.sso.map(checked_account).transpose()?;
    let user = names::find_user(&ctx.proposer, &request.user).await?;
    change(ctx, &request.user, IdentityChange::LinkAccount { user, account }).await?;
    Ok(admin::LinkUserResponse {})
}

/// Bucket policies name users, so a new user would get what they granted to a deleted namesake.
async fn refuse_inheritance(ctx: &IdentityContext, name: &str) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    if queries::deleted_user(catalog, FRESH, name.to_owned()).await?.is_none()
        || queries::user_by_name(catalog, name).await?.is_some()
    {
        return Ok(());
    }

    let mut naming = Vec::new();
    for bucket in buckets::all(&ctx.proposer).await? {
        if bucket.has_policy && naming.len() < BUCKETS_NAMED_MAX {
            let extras = queries::bucket_extras(catalog, FRESH, bucket.id).await?;
            if names_user(&extras.policy, bucket.name.as_str(), name) {
                naming.push(bucket.name.to_string());
            }
        }
    }
    if naming.is_empty() {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "the policies of these buckets still name the deleted user {name}: {}. Remove the name from them, or choose another",
        naming.join(", ")
    )))
}

/// Whether a bucket policy has the user as a principal, or as a value beside a condition on principals.
pub(super) fn names_user(text: &str, bucket: &str, name: &str) -> bool {
    let Ok(policy) = Policy::parse(text, bucket) else { return text.contains(name) };
    let compares =
        |key, value: String| policy.keys().any(|own| own == key) && text.contains(&value);
    policy.users().any(|user| user == name)
        || compares("aws:username", format!("\"{name}\""))
        || compares("aws:principalarn", format!("/{name}\""))
}

async fn transfer_commands(ctx: &IdentityContext, user: UserId) -> Result<String, Error> {
    let catalog = ctx.proposer.catalog();
    let owned =
        queries::buckets_of(catalog, FRESH, Some(user), None, String::new(), BUCKETS_NAMED_MAX)
            .await?;
    let commands =
        owned.iter().map(|row| format!("`vaultaire bucket transfer {} --to USER`", row.name));
    Ok(commands.collect::<Vec<_>>().join(", "))
}

fn checked_account(account: admin::SsoAccount) -> Result<SsoAccount, Error> {
    let admin::SsoAccount { issuer, subject } = account;
    let is_claim =
        |text: &str| (1..=CLAIM_LEN_MAX).contains(&text.len()) && !text.contains(char::is_control);
    if !is_claim(&issuer) || !is_claim(&subject) {
        return Err(Error::Usage(format!(
            "issuer and subject are each one line of 1 to {CLAIM_LEN_MAX} bytes"
        )));
    }

    // The issuer only identifies an account here, and is never contacted.
    outside::check_url(&issuer, "https://accounts.google.com", true)?;
    Ok(SsoAccount { issuer, subject })
}

async fn change(ctx: &IdentityContext, user: &str, change: IdentityChange) -> Result<(), Error> {
    revisions::change(ctx, user, Entity::User(names::user(user)?.to_owned()), change).await
}

fn effect(user: &str, outcome: &str) -> Effect {
    Effect::on(&format!("{user}: {outcome}")).with_revision()
}
