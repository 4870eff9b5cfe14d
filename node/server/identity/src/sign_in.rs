//! The sessions of the console, which are temporary keys. A code to sign in is a short session without
//! rights: only one request can delete it, so it works once in the whole cluster.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use vaultaire_cluster::data_dir::secrets::{Credentials, generate_token};
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::policy::NO_RIGHTS;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::role::{self, SESSION_PREFIX, Session};
use vaultaire_proto::{Consistency, GroupId, Operation, Response, UserId};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{accounts, admin, handlers};

use crate::users;
use crate::users::IdentityContext;

const CODE_VALID_MS: u64 = 60 * 1000;
pub const CODE_VALID_MS_MAX: u64 = 60 * CODE_VALID_MS;

/// What a code is sealed for.
const CODE: &str = "code";

handlers! {
    context: IdentityContext;
    CreateSignInCodeRequest => create_code,
        |request| Effect::on(if request.user.is_empty() { "the first user" } else { &request.user });
}

async fn create_code(
    ctx: &IdentityContext,
    request: admin::CreateSignInCodeRequest,
) -> Result<admin::CreateSignInCodeResponse, Error> {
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
    let session = Session {
        name: "code to sign in".to_owned(),
        expires,
        policy: NO_RIGHTS.to_owned(),
        ..Session::default()
    };
    let key = temporary_key(ctx, user, session);
    let code = BASE64.encode(ctx.sealer.seal_ticket(CODE, &key.access_key));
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

/// The row of a long-term key that may sign in now.
pub async fn usable_key(
    ctx: &IdentityContext,
    access_key: &str,
) -> Result<Option<AccessKey>, Error> {
    let catalog = ctx.proposer.catalog();
    let row =
        queries::access_key(catalog, Consistency::Linearizable, access_key.to_owned()).await?;
    let now = ctx.proposer.clock().wall();
    Ok(row.filter(|row| row.session.is_none() && !row.is_expired(now)))
}

/// Uses a code up. None: it is wrong, used or too old.
pub async fn redeem(ctx: &IdentityContext, code: &str) -> Result<Option<UserId>, Error> {
    let opened =
        BASE64.decode(code).ok().and_then(|sealed| ctx.sealer.unseal_ticket(CODE, &sealed));
    let Some(access_key) = opened else { return Ok(None) };
    let Some(row) = session(ctx, &access_key).await? else { return Ok(None) };
    let deleted =
        ctx.proposer.commit(GroupId::CONTROL, Operation::DeleteAccessKey { access_key }).await?;
    Ok((deleted == Response::Done).then_some(row.user))
}

/// The row of a session that has not ended.
pub async fn session(ctx: &IdentityContext, access_key: &str) -> Result<Option<AccessKey>, Error> {
    let row = queries::access_key(
        ctx.proposer.catalog(),
        Consistency::Linearizable,
        access_key.to_owned(),
    )
    .await?;
    let now = ctx.proposer.clock().wall();
    Ok(row.filter(|row| row.session.as_ref().is_some_and(|session| session.expires > now)))
}

/// The row of a new session, which is not stored yet.
pub fn temporary_key(ctx: &IdentityContext, user: UserId, session: Session) -> AccessKey {
    let Credentials { mut access_key, secret_key } = Credentials::generate();
    access_key.replace_range(..SESSION_PREFIX.len(), SESSION_PREFIX);
    AccessKey {
        sealed_secret: ctx.sealer.seal(&access_key, &secret_key),
        access_key,
        user,
        created: ctx.proposer.clock().wall(),
        policies_changed: 0,
        session: Some(Session { token: generate_token().expose().to_owned(), ..session }),
        ..AccessKey::default()
    }
}
