//! Long-term access keys in the admin API. A secret is returned only when it is created.

use futures::future::try_join_all;
use ring::digest;
use vaultaire_cluster::catalog::commands::{
    accepted, is_repeatable, rejected, request_id, unexpected,
};
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::idempotency;
use vaultaire_data::buckets::owner;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::{Entity, KeyLimits};
use vaultaire_proto::{Catalog, Consistency, GroupId, Operation, Rejection, Response};
use vaultaire_runtime::accounts::{create_key, ensure_user};
use vaultaire_runtime::config::settings::check_chosen;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::pages::page_size;
use vaultaire_runtime::grpc::{completed_calls, details, names};
use vaultaire_runtime::{admin, handlers};

use crate::users::marks;
use crate::users::{IdentityContext, revisions, rules, site_credentials};

const PAGE_MAX: usize = 1000;

const DESCRIPTION_LEN_MAX: usize = 256;
const VALID_MS_MAX: u64 = 36_525 * 24 * 60 * 60 * 1000;

/// A key's expiry is computed before its commit, and from another clock than its creation time.
const CREATION_DELAY_MAX_MS: u64 = 60 * 1000;

handlers! {
    context: IdentityContext;
    ListKeysRequest => list_keys, reads;
    GetKeyRequest => get_key, reads;
    CreateKeyRequest => generate_key,
        |request| Effect::on(&request.user).with_id(&request.request_id).with_secret_of("an access key");
    AddKeyRequest => add_key, |request| Effect::on(&request.user);
    SetKeyStatusRequest => set_status, |request| {
        let status = if request.is_inactive { "inactive" } else { "active" };
        Effect::on(&format!("{}: {status}", request.name)).with_revision()
    };
    DeleteKeyRequest => delete_key,
        |request| Effect::on(&request.name).with_id(&request.request_id).with_revision();
}

/// A long-term key, even if it cannot be used.
pub async fn stored(catalog: &dyn Catalog, access_key: &str) -> Result<Option<AccessKey>, Error> {
    let id = access_key.to_owned();
    if queries::knows(catalog, IDENTITY_LEVEL).await? {
        return Ok(queries::stored_key(catalog, Consistency::Linearizable, id).await?);
    }

    let row = queries::access_key(catalog, Consistency::Linearizable, id).await?;
    Ok(row.filter(|row| row.session.is_none()))
}

async fn list_keys(
    ctx: &IdentityContext,
    request: admin::ListKeysRequest,
) -> Result<admin::ListKeysResponse, Error> {
    let limit = page_size(request.page_size, PAGE_MAX);
    let after = (!request.page_token.is_empty()).then_some(request.page_token);
    let catalog = ctx.proposer.catalog();
    let user = match request.user.as_str() {
        "" => None,
        name => Some(names::find_user(&ctx.proposer, name).await?),
    };
    let rows = queries::access_keys(catalog, Consistency::Linearizable, user, after, limit).await?;
    let next_page_token = match rows.last() {
        Some(last) if rows.len() >= limit => last.access_key.clone(),
        Some(_) | None => String::new(),
    };

    let keys = try_join_all(rows.iter().map(|row| describe(ctx, &row.access_key))).await?;
    Ok(admin::ListKeysResponse { keys: keys.into_iter().flatten().collect(), next_page_token })
}

async fn get_key(
    ctx: &IdentityContext,
    request: admin::GetKeyRequest,
) -> Result<admin::GetKeyResponse, Error> {
    let key = describe(ctx, names::within(names::KEYS, &request.name)?).await?;
    let key = key.ok_or_else(|| rejected(&request.name, Rejection::NoSuchAccessKey))?;
    Ok(admin::GetKeyResponse { key: Some(key) })
}

async fn generate_key(
    ctx: &IdentityContext,
    request: admin::CreateKeyRequest,
) -> Result<admin::CreateKeyResponse, Error> {
    let name = names::user(&request.user)?;
    let limits =
        checked_limits(ctx, request.valid_ms, &request.policy, &request.description).await?;
    check_caller(ctx, name, &limits).await?;
    let user = ensure_user(&ctx.proposer, name).await?.id;

    let id = request_id("CreateKey", &request.user, &request.request_id);
    let Credentials { mut access_key, secret_key } = Credentials::generate();
    if is_repeatable(&request.request_id) {
        // A repeated call derives the same access key, so it fails even when its id is forgotten.
        access_key = Credentials::access_key_from(digest::digest(&digest::SHA256, &id.0).as_ref());
    }

    details::add("access_key", &access_key);

    let subject = format!("access key {access_key}");
    let encrypted = ctx.cipher.encrypt_secret_key(&access_key, &secret_key);
    let encrypted_secret = encrypted.clone();
    let operation = if revisions::is_upgraded(ctx).await? {
        let description = request.description;
        let key = AccessKey {
            access_key,
            user,
            encrypted_secret,
            limits,
            description,
            ..AccessKey::default()
        };
        revisions::of_caller(IdentityChange::CreateKey { key })
    } else {
        Operation::CreateAccessKey { user, access_key, encrypted_secret }
    };
    ctx.control.ensure_supported(&operation).await?;

    match ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await? {
        Response::AccessKey(row) if row.encrypted_secret == encrypted => {
            Ok(admin::CreateKeyResponse {
                key: Some(to_proto(row, request.user)),
                secret_key: secret_key.expose().to_owned(),
            })
        }
        Response::AccessKey(_) => {
            let subject = format!(
                "this request has already created {subject}, whose secret is shown only once"
            );
            Err(rejected(&subject, Rejection::AlreadyExists))
        }
        other => {
            Err(unexpected(&format!("a new access key of {name}"), "create access key", other))
        }
    }
}

/// Refuses a key with wider limits than the caller's. `apply` checks this too, but a new user would exist by then,
/// without restrictions.
async fn check_caller(ctx: &IdentityContext, name: &str, limits: &KeyLimits) -> Result<(), Error> {
    let caller = idempotency::caller_key();
    if caller.is_empty() {
        return Ok(());
    }

    let row =
        queries::access_key(ctx.proposer.catalog(), Consistency::Linearizable, caller).await?;
    let rejection = match row {
        Some(row) if limits.is_within(&row.limits) => return Ok(()),
        Some(_) => Rejection::WiderThanCaller,
        None => Rejection::NoSuchAccessKey,
    };
    Err(rejected(&format!("a new access key of {name}"), rejection))
}

async fn checked_limits(
    ctx: &IdentityContext,
    valid_ms: u64,
    policy: &str,
    description: &str,
) -> Result<KeyLimits, Error> {
    if description.len() > DESCRIPTION_LEN_MAX || description.contains(char::is_control) {
        return Err(Error::Usage(format!(
            "a description is one line of at most {DESCRIPTION_LEN_MAX} bytes"
        )));
    }
    if valid_ms > VALID_MS_MAX {
        return Err(Error::Usage("an access key expires within 100 years, or never".to_owned()));
    }
    rules::check_policy(ctx, policy).await?;
    if valid_ms > 0 || !policy.is_empty() || !description.is_empty() {
        revisions::require_upgraded(ctx).await?;
    }

    let expires = (valid_ms > 0).then(|| ctx.proposer.clock().wall().plus_ms(valid_ms));
    Ok(KeyLimits { expires, policy: policy.to_owned() })
}

async fn add_key(
    ctx: &IdentityContext,
    request: admin::AddKeyRequest,
) -> Result<admin::AddKeyResponse, Error> {
    let admin::AddKeyRequest {
        user,
        access_key,
        secret_key,
        valid_ms,
        policy,
        description,
        replaces_secret,
    } = request;
    let name = names::user(&user)?;
    let credentials = Credentials { access_key, secret_key: Secret::new(secret_key) };
    check_chosen(&credentials)?;
    let limits = checked_limits(ctx, valid_ms, &policy, &description).await?;

    let (catalog, access_key) = (ctx.proposer.catalog(), &credentials.access_key);
    let known = stored(catalog, access_key).await?;
    let Some(row) = known else {
        let id = ensure_user(&ctx.proposer, name).await?.id;
        let row = if limits == KeyLimits::default() && description.is_empty() {
            create_key(&ctx.proposer, &ctx.cipher, id, &credentials).await?
        } else {
            let key = AccessKey { user: id, limits, description, ..AccessKey::default() };
            create_limited_key(ctx, key, &credentials).await?
        };
        return Ok(admin::AddKeyResponse { key: Some(to_proto(row, user)) });
    };
    let holder = owner(&ctx.proposer, row.user).await?;
    if holder != user {
        let holder = names::within(names::USERS, &holder)?;
        return Err(Error::Unmet(format!("access key {access_key} belongs to {holder}")));
    }

    let secret_key = ctx.cipher.decrypt_secret_key(access_key, &row.encrypted_secret)?;
    let has_other_secret = secret_key != credentials.secret_key;
    if replaces_secret {
        if has_other_secret {
            replace_secret(ctx, row.clone(), &credentials.secret_key).await?;
        }
        return Ok(admin::AddKeyResponse { key: Some(to_proto(row, user)) });
    }
    if has_other_secret {
        return Err(Error::Unmet(format!(
            "access key {access_key} has another secret; delete it first to give it this one"
        )));
    }

    let now = ctx.proposer.clock().wall();
    let why = if !has_lifetime(&row, valid_ms) || policy != row.limits.policy {
        "has another policy or expiry; delete it first to give it these"
    } else if !description.is_empty() && description != row.description {
        "has another description; delete it first to give it this one"
    } else if row.limits.expires.is_some_and(|expires| expires <= now) {
        "has expired; delete it first to create it again"
    } else if row.is_inactive {
        "is inactive; to use it again, run `vaultaire access-key activate`"
    } else {
        return Ok(admin::AddKeyResponse { key: Some(to_proto(row, user)) });
    };
    Err(Error::Unmet(format!("access key {access_key} {why}")))
}

async fn replace_secret(
    ctx: &IdentityContext,
    row: AccessKey,
    secret: &Secret,
) -> Result<(), Error> {
    let subject = format!("access key {}", row.access_key);
    let entity = Entity::Key(row.access_key.clone());
    let encrypted_secret = ctx.cipher.encrypt_secret_key(&row.access_key, secret);
    let description = marks::with_own_secret(&row.description);

    let key = AccessKey { encrypted_secret, description, ..row };
    let change = IdentityChange::ReplaceKey { key };
    revisions::change(ctx, &subject, entity, change).await
}

/// Whether a key was created with this lifetime. A repeated call would compute a later expiry.
fn has_lifetime(key: &AccessKey, valid_ms: u64) -> bool {
    let Some(expires) = key.limits.expires else { return valid_ms == 0 };

    valid_ms > 0 && expires.since_ms(key.created).abs_diff(valid_ms) <= CREATION_DELAY_MAX_MS
}

async fn create_limited_key(
    ctx: &IdentityContext,
    key: AccessKey,
    credentials: &Credentials,
) -> Result<AccessKey, Error> {
    let Credentials { access_key, secret_key } = credentials;
    let encrypted_secret = ctx.cipher.encrypt_secret_key(access_key, secret_key);
    let key = AccessKey { access_key: access_key.clone(), encrypted_secret, ..key };

    let subject = format!("access key {access_key}");
    let operation = revisions::of_caller(IdentityChange::CreateKey { key });
    let operation = completed_calls::first_command(&subject, operation).await?;
    match ctx.control.propose_anywhere(&subject, operation).await? {
        Response::AccessKey(row) => Ok(row),
        other => Err(unexpected(&subject, "create access key", other)),
    }
}

async fn set_status(
    ctx: &IdentityContext,
    request: admin::SetKeyStatusRequest,
) -> Result<admin::SetKeyStatusResponse, Error> {
    let access_key = names::within(names::KEYS, &request.name)?.to_owned();
    let subject = format!("access key {access_key}");
    let entity = Entity::Key(access_key.clone());
    let change = IdentityChange::SetKeyStatus { access_key, is_inactive: request.is_inactive };
    revisions::change(ctx, &subject, entity, change).await?;
    Ok(admin::SetKeyStatusResponse {})
}

async fn delete_key(
    ctx: &IdentityContext,
    request: admin::DeleteKeyRequest,
) -> Result<admin::DeleteKeyResponse, Error> {
    let access_key = names::within(names::KEYS, &request.name)?.to_owned();
    let subject = format!("access key {access_key}");
    let id = request_id("DeleteKey", &request.name, &request.request_id);

    let entity = Entity::Key(access_key.clone());
    let mut operation = Operation::DeleteAccessKey { access_key };
    site_credentials::check(ctx.proposer.catalog(), &entity, &operation).await?;
    if let Some(revision) = revisions::expected(ctx, &subject, &entity).await? {
        operation = operation.if_revision(entity, revision);
    }
    ctx.control.ensure_supported(&operation).await?;

    let response = ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await?;
    accepted(&subject, response)?;
    Ok(admin::DeleteKeyResponse {})
}

async fn describe(ctx: &IdentityContext, access_key: &str) -> Result<Option<admin::Key>, Error> {
    let revision = revisions::current(ctx, &Entity::Key(access_key.to_owned())).await?;
    let Some(row) = stored(ctx.proposer.catalog(), access_key).await? else { return Ok(None) };
    let user = owner(&ctx.proposer, row.user).await?;
    Ok(Some(admin::Key { revision, ..to_proto(row, user) }))
}

fn to_proto(row: AccessKey, user: String) -> admin::Key {
    admin::Key {
        name: format!("{}{}", names::KEYS, row.access_key),
        access_key: row.access_key,
        user,
        user_id: row.user.0,
        created_ms: row.created.0,
        is_inactive: row.is_inactive,
        expires_ms: row.limits.expires.map_or(0, |at| at.0),
        policy: row.limits.policy,
        description: row.description,
        last_used_ms: row.last_used.map_or(0, |at| at.0),
        revision: 0,
    }
}
