//! Console sign-in. A console session is a temporary access key. A sign-in code is a short session without
//! permissions: only one request can delete it, so the code works once in the whole cluster.

pub mod token_sessions;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use vaultaire_cluster::data_dir::secrets::{Credentials, generate_token};
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::policy::NO_PERMISSIONS;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::role::{self, SESSION_PREFIX, Session};
use vaultaire_proto::state::session::SESSIONS_MAX;
use vaultaire_proto::{Consistency, GroupId, Operation, Response, UserId};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{accounts, admin, handlers};

use crate::admin_token::is_same_secret;
use crate::users::{self, IdentityContext};

const CODE_VALID_MS: u64 = 60 * 1000;
pub const CODE_VALID_MS_MAX: u64 = 60 * CODE_VALID_MS;

/// The delay of a refusal. Access keys appear in every presigned URL, so wrong secrets must not lock
/// anybody out.
pub const WRONG_SECRET_PAUSE: Duration = Duration::from_secs(1);

const ACCESS_KEY_LEN_MAX: usize = 1024;

/// The purpose under which a sign-in code is encrypted.
const CODE: &str = "code";

const CODE_NAME: &str = "code to sign in";

/// A code that has just been used.
#[derive(Debug)]
pub struct RedeemedCode {
    pub user: UserId,
    /// The suffix of the new session's name, which ends the session when the admin token changes.
    pub token_label: String,
}

handlers! {
    context: IdentityContext;
    CreateSignInCodeRequest => create_code,
        |request| Effect::on(if request.user.is_empty() { "the first user" } else { &request.user });
}

async fn create_code(
    ctx: &IdentityContext,
    request: admin::CreateSignInCodeRequest,
) -> Result<admin::CreateSignInCodeResponse, Error> {
    let name = format!("{CODE_NAME}{}", token_sessions::label(ctx));
    let valid_ms = match request.valid_ms {
        0 => CODE_VALID_MS,
        valid_ms @ ..=CODE_VALID_MS_MAX => valid_ms,
        _ => return Err(Error::Usage("a code is valid for an hour at most".to_owned())),
    };
    let user = match request.user.as_str() {
        "" => first_user(ctx).await?,
        name => names::find_user(&ctx.proposer, name).await?,
    };
    let expires = ctx.proposer.clock().wall().plus_ms(valid_ms);
    let session =
        Session { name, expires, policy: NO_PERMISSIONS.to_owned(), ..Session::default() };
    let key = temporary_key(ctx, user, session);
    let code = BASE64.encode(ctx.cipher.encrypt_ticket(CODE, &key.access_key));
    ctx.control.propose_anywhere("a code", Operation::CreateSession { key, role: None }).await?;
    Ok(admin::CreateSignInCodeResponse {
        url: format!("{}/sign-in#{code}", ctx.console_url),
        code,
        user: buckets::owner(&ctx.proposer, user).await?,
        expires_ms: expires.0,
    })
}

/// The oldest user that can sign in, so that disabling one never locks out the admin token.
async fn first_user(ctx: &IdentityContext) -> Result<UserId, Error> {
    let catalog = ctx.proposer.catalog();
    for user in users::directory::users(catalog).await? {
        let (rules, _) = queries::user_rules(catalog, Consistency::Linearizable, user.id).await?;
        if !rules.is_disabled && role::of_user(&user.name).is_none() {
            return Ok(user.id);
        }
    }
    Ok(accounts::ensure_user(&ctx.proposer, "admin").await?.id)
}

/// The row of a long-term key that is usable now, if `secret` is its secret. A temporary key cannot sign in: the
/// session would outlast the key, and lose its policy.
pub async fn verify_key(
    ctx: &IdentityContext,
    access_key: &str,
    secret: &str,
) -> Result<Option<AccessKey>, Error> {
    let id = access_key.chars().take(ACCESS_KEY_LEN_MAX).collect();
    let row = queries::access_key(ctx.proposer.catalog(), Consistency::Linearizable, id).await?;
    let now = ctx.proposer.clock().wall();
    let Some(row) = row.filter(|row| row.session.is_none() && !row.is_expired(now)) else {
        return Ok(None);
    };

    let stored = ctx.cipher.decrypt_secret_key(access_key, &row.encrypted_secret)?;
    if !is_same_secret(stored.expose().trim(), secret) {
        return Ok(None);
    }

    if row.is_use_due(now) {
        ctx.s3.key_usage().note(access_key, now);
    }
    Ok(Some(row))
}

/// Redeems a sign-in code. None: it is wrong, already used or expired.
pub async fn redeem(ctx: &IdentityContext, code: &str) -> Result<Option<RedeemedCode>, Error> {
    let opened =
        BASE64.decode(code).ok().and_then(|encrypted| ctx.cipher.decrypt_ticket(CODE, &encrypted));
    let Some(access_key) = opened else { return Ok(None) };
    let Some(row) = session(ctx, &access_key).await? else { return Ok(None) };
    let deleted =
        ctx.proposer.commit(GroupId::CONTROL, Operation::DeleteAccessKey { access_key }).await?;

    let token_label = row.session.unwrap_or_default().name.replacen(CODE_NAME, "", 1);
    Ok((deleted == Response::Done).then_some(RedeemedCode { user: row.user, token_label }))
}

/// The row of a session that has not ended.
pub async fn session(ctx: &IdentityContext, access_key: &str) -> Result<Option<AccessKey>, Error> {
    let row = queries::access_key(
        ctx.proposer.catalog(),
        Consistency::Linearizable,
        access_key.to_owned(),
    )
    .await?;
    let Some(session) = row.as_ref().and_then(|row| row.session.as_ref()) else { return Ok(None) };

    let has_ended = session.expires <= ctx.proposer.clock().wall()
        || token_sessions::has_ended(ctx, session).await;
    Ok(row.filter(|_| !has_ended))
}

/// Ends the selected sessions of a user or role.
pub(crate) async fn delete_sessions(
    ctx: &IdentityContext,
    user: UserId,
    is_selected: impl Fn(&Session) -> bool,
) -> Result<(), Error> {
    let limit = usize::try_from(SESSIONS_MAX).unwrap_or(usize::MAX);
    let catalog = ctx.proposer.catalog();

    for row in queries::sessions(catalog, Consistency::Linearizable, user, limit).await? {
        if row.session.as_ref().is_some_and(&is_selected) {
            // It is rejected only if the session is gone already.
            let delete = Operation::DeleteAccessKey { access_key: row.access_key };
            ctx.proposer.commit(GroupId::CONTROL, delete).await?;
        }
    }
    Ok(())
}

/// The row of a new session, which is not stored yet.
pub fn temporary_key(ctx: &IdentityContext, user: UserId, session: Session) -> AccessKey {
    let Credentials { mut access_key, secret_key } = Credentials::generate();
    access_key.replace_range(..SESSION_PREFIX.len(), SESSION_PREFIX);
    AccessKey {
        encrypted_secret: ctx.cipher.encrypt_secret_key(&access_key, &secret_key),
        access_key,
        user,
        created: ctx.proposer.clock().wall(),
        policies_changed: 0,
        session: Some(Session { token: generate_token().expose().to_owned(), ..session }),
        ..AccessKey::default()
    }
}
