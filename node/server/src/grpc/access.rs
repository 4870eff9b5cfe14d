//! Policies of users and groups, and the keys of the ring, over the admin API.

use vaultaire_cluster::catalog::commands::{accepted, rejected};
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::{Answer, Consistency, Operation, Query, Rejection, UserId};

use crate::admin;
use crate::grpc::names;
use crate::operator::context::AdminContext;
use crate::operator::key_ring;

const FRESH: Consistency = Consistency::Linearizable;

/// The longest name of a group, in bytes.
const GROUP_LEN_MAX: usize = 64;

pub async fn user(ctx: &AdminContext, name: &str) -> Result<UserId, Error> {
    let found = queries::user_by_name(ctx.proposer.catalog(), names::user(name)?).await?;
    found.map(|user| user.id).ok_or_else(|| rejected(name, Rejection::NoSuchUser))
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

pub async fn user_rules(
    ctx: &AdminContext,
    request: &admin::GetUserRulesRequest,
) -> Result<admin::GetUserRulesResponse, Error> {
    let query = Query::UserRules(user(ctx, &request.user).await?);
    match ctx.proposer.catalog().query(query, FRESH).await? {
        Answer::UserRules { row, .. } => {
            Ok(admin::GetUserRulesResponse { policy: row.policy, groups: row.groups })
        }
        _ => Err(Error::UnexpectedAnswer { question: "rules of a user" }),
    }
}

pub async fn set_user_policy(
    ctx: &AdminContext,
    request: admin::SetUserPolicyRequest,
) -> Result<admin::SetUserPolicyResponse, Error> {
    check_policy(&request.policy)?;
    let user = user(ctx, &request.user).await?;
    let policy = request.policy;
    change(ctx, &request.user, UserRulesChange::UserPolicy { user, policy }).await?;
    Ok(admin::SetUserPolicyResponse {})
}

pub async fn set_user_groups(
    ctx: &AdminContext,
    request: admin::SetUserGroupsRequest,
) -> Result<admin::SetUserGroupsResponse, Error> {
    let user = user(ctx, &request.user).await?;
    let groups = request.groups;
    change(ctx, &request.user, UserRulesChange::UserGroups { user, groups }).await?;
    Ok(admin::SetUserGroupsResponse {})
}

pub async fn list_groups(ctx: &AdminContext) -> Result<admin::ListUserGroupsResponse, Error> {
    match ctx.proposer.catalog().query(Query::UserGroups, FRESH).await? {
        Answer::UserGroups(rows) => {
            let to_proto = |row: vaultaire_proto::row::rules::UserGroup| admin::UserGroup {
                name: row.name,
                policy: row.policy,
            };
            Ok(admin::ListUserGroupsResponse { groups: rows.into_iter().map(to_proto).collect() })
        }
        _ => Err(Error::UnexpectedAnswer { question: "groups of users" }),
    }
}

pub async fn put_group(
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

pub async fn delete_group(
    ctx: &AdminContext,
    request: admin::DeleteUserGroupRequest,
) -> Result<admin::DeleteUserGroupResponse, Error> {
    let subject = format!("group {}", request.name);
    change(ctx, &subject, UserRulesChange::DeleteGroup { name: request.name }).await?;
    Ok(admin::DeleteUserGroupResponse {})
}

pub async fn key_ring(ctx: &AdminContext) -> Result<admin::GetKeyRingResponse, Error> {
    let ring = key_ring::read(&ctx.proposer, FRESH).await?;
    let to_proto = |row: vaultaire_proto::row::RingKey| admin::get_key_ring_response::Key {
        number: row.number,
        sealed_key: row.sealed_key,
        created_ms: row.created.0,
    };
    Ok(admin::GetKeyRingResponse {
        exported: ring.exported,
        keys: ring.keys.into_iter().map(to_proto).collect(),
        cluster_id: ctx.proposer.catalog().cluster().cluster.to_string(),
        secrets_file: ctx.sealer.path().display().to_string(),
    })
}

pub async fn add_ring_key(
    ctx: &AdminContext,
    request: admin::AddRingKeyRequest,
) -> Result<admin::AddRingKeyResponse, Error> {
    let admin::AddRingKeyRequest { number, sealed_key } = request;
    ctx.ensure_groups()?;
    let probe = Operation::AddRingKey { number, sealed_key: Vec::new() };
    ctx.ensure_supported(&probe).await?;
    if number > 0 {
        // A key that this node cannot open would make every object unreadable that it encrypts.
        ctx.sealer.unseal_ring_key(number, &sealed_key).ok_or_else(|| {
            Error::Usage(format!("key {number} is not encrypted with this cluster's secrets.key"))
        })?;
        ctx.propose(&format!("key {number}"), Operation::AddRingKey { number, sealed_key }).await?;
        return Ok(admin::AddRingKeyResponse { number });
    }
    let number = key_ring::read(&ctx.proposer, FRESH).await?.newest().saturating_add(1);
    let response = key_ring::add(&ctx.proposer, &ctx.sealer, number).await?;
    accepted(&format!("key {number}"), response)?;
    Ok(admin::AddRingKeyResponse { number })
}

pub async fn note_export(
    ctx: &AdminContext,
    request: &admin::NoteKeyExportRequest,
) -> Result<admin::NoteKeyExportResponse, Error> {
    let operation = Operation::NoteKeyExport { number: request.number };
    ctx.propose("the export of the keys", operation).await?;
    Ok(admin::NoteKeyExportResponse {})
}
