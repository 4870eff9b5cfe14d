//! Policies of users, and their groups.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::{Consistency, Operation};

use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::names;
use crate::{admin, handlers};

const FRESH: Consistency = Consistency::Linearizable;

/// The longest name of a group, in bytes.
const GROUP_LEN_MAX: usize = 64;

handlers! {
    GetUserRulesRequest => user_rules, reads;
    SetUserPolicyRequest => set_user_policy, |request| Effect::on(&request.user);
    SetUserGroupsRequest => set_user_groups, |request| Effect::on(&request.user);
    ListUserGroupsRequest => list_groups, reads;
    PutUserGroupRequest => put_group,
        |request| Effect::on(request.group.as_ref().map_or("", |group| &group.name));
    DeleteUserGroupRequest => delete_group, |request| Effect::on(&request.name);
}

async fn change(ctx: &AdminContext, subject: &str, change: UserRulesChange) -> Result<(), Error> {
    ctx.propose(subject, Operation::ChangeUserRules(change)).await
}

/// Refuses a policy that would not work, before anybody loses access by it.
fn check_policy(text: &str) -> Result<(), Error> {
    match text {
        "" => Ok(()),
        text => {
            Policy::parse_of_user(text).map(|_| ()).map_err(|error| Error::Usage(error.to_string()))
        }
    }
}

fn check_group(name: &str) -> Result<(), Error> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+".contains(&byte);
    match !name.is_empty() && name.len() <= GROUP_LEN_MAX && name.bytes().all(plain) {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "group name `{name}` may hold letters, digits and . _ - @ + only, 1 to {GROUP_LEN_MAX}"
        ))),
    }
}

async fn user_rules(
    ctx: &AdminContext,
    request: admin::GetUserRulesRequest,
) -> Result<admin::GetUserRulesResponse, Error> {
    let user = names::find_user(ctx, &request.user).await?;
    let (row, _) = queries::user_rules(ctx.proposer.catalog(), FRESH, user).await?;
    Ok(admin::GetUserRulesResponse { policy: row.policy, groups: row.groups })
}

async fn set_user_policy(
    ctx: &AdminContext,
    request: admin::SetUserPolicyRequest,
) -> Result<admin::SetUserPolicyResponse, Error> {
    check_policy(&request.policy)?;
    let user = names::find_user(ctx, &request.user).await?;
    let policy = request.policy;
    change(ctx, &request.user, UserRulesChange::UserPolicy { user, policy }).await?;
    Ok(admin::SetUserPolicyResponse {})
}

async fn set_user_groups(
    ctx: &AdminContext,
    request: admin::SetUserGroupsRequest,
) -> Result<admin::SetUserGroupsResponse, Error> {
    let user = names::find_user(ctx, &request.user).await?;
    let groups = request.groups;
    change(ctx, &request.user, UserRulesChange::UserGroups { user, groups }).await?;
    Ok(admin::SetUserGroupsResponse {})
}

async fn list_groups(
    ctx: &AdminContext,
    _: admin::ListUserGroupsRequest,
) -> Result<admin::ListUserGroupsResponse, Error> {
    let rows = queries::user_groups(ctx.proposer.catalog(), FRESH).await?.into_iter();
    let groups = rows.map(|row| admin::UserGroup { name: row.name, policy: row.policy });
    Ok(admin::ListUserGroupsResponse { groups: groups.collect() })
}

async fn put_group(
    ctx: &AdminContext,
    request: admin::PutUserGroupRequest,
) -> Result<admin::PutUserGroupResponse, Error> {
    let admin::UserGroup { name, policy } = request.group.unwrap_or_default();
    check_group(&name)?;
    check_policy(&policy)?;
    let subject = format!("group {name}");
    change(ctx, &subject, UserRulesChange::PutGroup { name, policy }).await?;
    Ok(admin::PutUserGroupResponse {})
}

async fn delete_group(
    ctx: &AdminContext,
    request: admin::DeleteUserGroupRequest,
) -> Result<admin::DeleteUserGroupResponse, Error> {
    let subject = format!("group {}", request.name);
    change(ctx, &subject, UserRulesChange::DeleteGroup { name: request.name }).await?;
    Ok(admin::DeleteUserGroupResponse {})
}
