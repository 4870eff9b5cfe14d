//! Users and access keys over the admin API. A secret is returned only when it is created.

use ring::digest;
use vaultaire_cluster::catalog::commands::{accepted, rejected, request_id};
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::{AccessKey, User};
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, UserId};

use crate::admin;
use crate::grpc::buckets::{bad_token, owner, page_size};
use crate::grpc::names;
use crate::operator::context::AdminContext;
use crate::operator::users::{create_key, ensure_user};

const PAGE_MAX: usize = 1000;

pub async fn list_users(
    ctx: &AdminContext,
    request: admin::ListUsersRequest,
) -> Result<admin::ListUsersResponse, Error> {
    let limit = page_size(request.page_size, PAGE_MAX);
    let after = match request.page_token.as_str() {
        "" => None,
        token => Some(UserId(token.parse().map_err(|_| bad_token())?)),
    };
    let catalog = ctx.proposer.catalog();
    let rows = queries::users(catalog, Consistency::Linearizable, after, limit).await?;
    let next_page_token = match rows.last() {
        Some(last) if rows.len() >= limit => last.id.to_string(),
        Some(_) | None => String::new(),
    };
    let to_proto = |user: User| admin::User {
        name: format!("{}{}", names::USERS, user.name),
        user_id: user.id.0,
        created_ms: user.created.0,
    };
    Ok(admin::ListUsersResponse {
        users: rows.into_iter().map(to_proto).collect(),
        next_page_token,
    })
}

pub async fn list(
    ctx: &AdminContext,
    request: admin::ListKeysRequest,
) -> Result<admin::ListKeysResponse, Error> {
    let limit = page_size(request.page_size, PAGE_MAX);
    let after = (!request.page_token.is_empty()).then_some(request.page_token);
    let catalog = ctx.proposer.catalog();
    let user = match request.user.as_str() {
        "" => None,
        name => match queries::user_by_name(catalog, names::user(name)?).await? {
            Some(user) => Some(user.id),
            None => return Err(rejected(name, Rejection::NoSuchUser)),
        },
    };
    let rows = queries::access_keys(catalog, Consistency::Linearizable, user, after, limit).await?;
    let next_page_token = match rows.last() {
        Some(last) if rows.len() >= limit => last.access_key.clone(),
        Some(_) | None => String::new(),
    };
    let mut keys = Vec::new();
    for row in rows {
        let user = owner(ctx, row.user).await?;
        keys.push(to_proto(row, user));
    }
    Ok(admin::ListKeysResponse { keys, next_page_token })
}

pub async fn create(
    ctx: &AdminContext,
    request: admin::CreateKeyRequest,
) -> Result<admin::CreateKeyResponse, Error> {
    let name = names::user(&request.user)?;
    let user = ensure_user(&ctx.proposer, name).await?;
    let id = request_id("CreateKey", &request.user, &request.request_id);
    let mut credentials = Credentials::generate();
    if !request.request_id.is_empty() {
        // A repeated call derives the same access key, and fails since it exists.
        let digest = digest::digest(&digest::SHA256, &id.0);
        credentials.access_key = Credentials::access_key_from(digest.as_ref());
    }
    let row = create_key(&ctx.proposer, &ctx.sealer, user.id, &credentials).await?;
    let key = to_proto(row, format!("{}{}", names::USERS, user.name));
    let secret_key = credentials.secret_key.expose().to_owned();
    Ok(admin::CreateKeyResponse { key: Some(key), secret_key })
}

pub async fn delete(
    ctx: &AdminContext,
    request: admin::DeleteKeyRequest,
) -> Result<admin::DeleteKeyResponse, Error> {
    let access_key = names::within(names::KEYS, &request.name)?.to_owned();
    let subject = format!("access key {access_key}");
    let id = request_id("DeleteKey", &request.name, &request.request_id);
    let operation = Operation::DeleteAccessKey { access_key };
    let response = ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await?;
    accepted(&subject, response)?;
    Ok(admin::DeleteKeyResponse {})
}

fn to_proto(row: AccessKey, user: String) -> admin::Key {
    admin::Key {
        name: format!("{}{}", names::KEYS, row.access_key),
        access_key: row.access_key,
        user,
        user_id: row.user.0,
        created_ms: row.created.0,
    }
}
