//! Users and their access keys. A secret is returned only when it is created. `rules` limits them.
//! `export` seals all of that for another cluster, where `import` carries out a `plan`.

pub mod rules;
pub mod export;
pub mod plan;
pub mod import;

use std::ops::RangeInclusive;

use ring::digest;
use vaultaire_cluster::catalog::commands::{Proposer, accepted, request_id};
use vaultaire_cluster::data_dir::secrets::{Credentials, Sealer, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{AccessKey, User, role};
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, Response, UserId};

use crate::buckets::owner;
use crate::config::settings::is_well_known;
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::names;
use crate::grpc::pages::{bad_token, page_size};
use crate::{admin, handlers};

const PAGE_MAX: usize = 1000;

/// The lengths of an access key and of a secret that somebody else has chosen.
const ACCESS_KEY_LEN: RangeInclusive<usize> = 3..=128;
const SECRET_LEN: RangeInclusive<usize> = 8..=128;

handlers! {
    ListUsersRequest => list_users, reads;
    ListKeysRequest => list_keys, reads;
    CreateKeyRequest => generate_key,
        |request| Effect::on(&request.user).with_id(&request.request_id);
    AddKeyRequest => add_key, |request| Effect::on(&request.user);
    DeleteKeyRequest => delete_key,
        |request| Effect::on(&request.name).with_id(&request.request_id);
}

async fn list_users(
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
        users: rows
            .into_iter()
            .filter(|user| role::of_user(&user.name).is_none())
            .map(to_proto)
            .collect(),
        next_page_token,
    })
}

async fn list_keys(
    ctx: &AdminContext,
    request: admin::ListKeysRequest,
) -> Result<admin::ListKeysResponse, Error> {
    let limit = page_size(request.page_size, PAGE_MAX);
    let after = (!request.page_token.is_empty()).then_some(request.page_token);
    let catalog = ctx.proposer.catalog();
    let user = match request.user.as_str() {
        "" => None,
        name => Some(names::find_user(ctx, name).await?),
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

async fn generate_key(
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

async fn add_key(
    ctx: &AdminContext,
    request: admin::AddKeyRequest,
) -> Result<admin::AddKeyResponse, Error> {
    let admin::AddKeyRequest { user, access_key, secret_key } = request;
    let name = names::user(&user)?;
    let credentials = Credentials { access_key, secret_key: Secret::new(secret_key) };
    check_chosen(&credentials)?;
    let (catalog, access_key) = (ctx.proposer.catalog(), &credentials.access_key);
    let known = queries::access_key(catalog, Consistency::Linearizable, access_key.clone()).await?;
    let Some(row) = known else {
        let id = ensure_user(&ctx.proposer, name).await?.id;
        let row = create_key(&ctx.proposer, &ctx.sealer, id, &credentials).await?;
        return Ok(admin::AddKeyResponse { key: Some(to_proto(row, user)) });
    };
    let holder = owner(ctx, row.user).await?;
    if holder != user {
        let holder = names::within(names::USERS, &holder)?;
        return Err(Error::Unmet(format!("access key {access_key} belongs to {holder}")));
    }
    if ctx.sealer.unseal(access_key, &row.sealed_secret)? != credentials.secret_key {
        return Err(Error::Unmet(format!(
            "access key {access_key} has another secret; delete it first to give it this one"
        )));
    }
    Ok(admin::AddKeyResponse { key: Some(to_proto(row, user)) })
}

/// Refuses a key that a signature cannot name, or that is easily guessed.
fn check_chosen(credentials: &Credentials) -> Result<(), Error> {
    let (access_key, secret) = (&credentials.access_key, credentials.secret_key.expose());
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let why = if !ACCESS_KEY_LEN.contains(&access_key.len()) || !access_key.bytes().all(plain) {
        let (least, most) = ACCESS_KEY_LEN.into_inner();
        format!("an access key may hold letters, digits and . _ - only, {least} to {most}")
    } else if !SECRET_LEN.contains(&secret.len()) || secret.contains(char::is_control) {
        let (least, most) = SECRET_LEN.into_inner();
        format!("a secret is one line of {least} to {most} characters")
    } else if is_well_known(credentials) {
        format!("access key {access_key} with this secret is a well-known default; choose another")
    } else {
        return Ok(());
    };
    Err(Error::Usage(why))
}

async fn delete_key(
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

/// Finds the user of this name, or creates it.
pub async fn ensure_user(proposer: &Proposer, name: &str) -> Result<User, Error> {
    let operation = Operation::CreateUser { name: name.to_owned() };
    let found = match proposer.commit(GroupId::CONTROL, operation).await? {
        Response::User(user) => Some(user),
        Response::Rejected(Rejection::AlreadyExists) => {
            queries::user_by_name(proposer.catalog(), name).await?
        }
        other => {
            accepted(&format!("user {name}"), other)?;
            None
        }
    };
    found.ok_or(Error::UnexpectedAnswer { question: "create user" })
}

/// Commits an access key, with its secret encrypted by the key file that all members have.
pub async fn create_key(
    proposer: &Proposer,
    sealer: &Sealer,
    user: UserId,
    credentials: &Credentials,
) -> Result<AccessKey, Error> {
    let Credentials { access_key, secret_key } = credentials;
    let subject = format!("access key {access_key}");
    let operation = Operation::CreateAccessKey {
        user,
        access_key: access_key.clone(),
        sealed_secret: sealer.seal(access_key, secret_key),
    };
    let response = proposer.commit_accepted(&subject, GroupId::CONTROL, operation).await?;
    let Response::AccessKey(row) = response else {
        return Err(Error::UnexpectedAnswer { question: "create access key" });
    };
    Ok(row)
}
