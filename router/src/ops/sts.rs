//! AWS's Security Token Service, on the S3 port: reports the caller's identity, and issues temporary access keys
//! (sessions). Each temporary key is a row in the catalog, so that it can be listed and revoked.

pub mod answer;
pub mod parameters;
mod permission;

use std::ops::RangeInclusive;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::{EVALUATOR_LEVEL, IDENTITY_LEVEL};
use vaultaire_proto::policy::role_resource;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::role::{Role, SESSION_PREFIX, Session};
use vaultaire_proto::site::problem::QUARANTINE_GROUP;
use vaultaire_proto::{CatalogError, Consistency, Operation as Command, TimeMs, UserId};
use vaultaire_storage::pipeline::encrypt;

use self::answer::Answer;
use self::parameters::Parameters;
use crate::access::principal::Principal;
use crate::access::{facts, rules};
use crate::auth::{Identity, Secret};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::reply::Reply;
use crate::{commit, request_id};

/// The lengths of sessions, as at AWS.
pub const DURATION_MIN_S: u32 = 15 * 60;
pub const HOUR_S: u32 = 60 * 60;
pub const ROLE_DURATION_MAX_S: u32 = 12 * HOUR_S;
const USER_DURATIONS_S: RangeInclusive<u32> = DURATION_MIN_S..=36 * HOUR_S;

/// A session that is about to be given out.
struct Grant<'a> {
    user: UserId,
    role: Option<&'a str>,
    name: &'a str,
    duration_s: u32,
    policy: &'a str,
    issuer: &'a str,
    /// The user who assumes the role.
    assumed_by: Option<UserId>,
    /// The name of the user who assumes the role. Empty: none does.
    caller: &'a str,
    /// The issuer and subject of the token behind it.
    web_identity: Option<(&'a str, &'a str)>,
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let asked = Parameters::of(ctx, &mut call).await?;
    let action = asked.required("Action")?;
    let mut answer = Answer::new(action);
    match action {
        "GetCallerIdentity" => identify(ctx, &call, &mut answer).await?,
        "GetSessionToken" => {
            let duration_s = asked.duration_s(USER_DURATIONS_S, ROLE_DURATION_MAX_S)?;
            own_session(ctx, &call, &asked, duration_s, &mut answer).await?;
        }
        // MinIO gives a session of the user itself then, and catalogs rely on that.
        "AssumeRole" if !asked.names_role() => {
            let duration_s = asked.duration_s(USER_DURATIONS_S, HOUR_S)?;
            own_session(ctx, &call, &asked, duration_s, &mut answer).await?;
        }
        "AssumeRole" => assume(ctx, &call, &asked, &mut answer).await?,
        "AssumeRoleWithWebIdentity" => assume_by_token(ctx, &mut call, &asked, &mut answer).await?,
        other => {
            return Err(Error::with(
                Code::InvalidAction,
                format!(
                    "There is no action {other:?} here; STS has GetCallerIdentity, GetSessionToken, AssumeRole and AssumeRoleWithWebIdentity."
                ),
            ));
        }
    }
    Ok(answer.finish(&call.id))
}

async fn identify(ctx: &Context, call: &Call, answer: &mut Answer) -> Result<(), Error> {
    let principal = Principal::of(ctx, &call.identity).await?;
    answer.xml.element("Arn", &principal.arn()).element("UserId", &principal.user_id());
    answer.xml.element("Account", &principal.account());
    Ok(())
}

/// Issues a session of the caller's own user. A session may not request one, or it could renew itself for ever.
async fn own_session(
    ctx: &Context,
    call: &Call,
    asked: &Parameters,
    duration_s: u32,
    answer: &mut Answer,
) -> Result<(), Error> {
    if call.identity.session.is_some() {
        return Err(Error::with(Code::AccessDenied, "Cannot call this with session credentials."));
    }

    let user = call.identity.signer()?;
    let resource = facts::user_arn(&rules::user_name(ctx, user).await?);
    permission::check(ctx, call, asked, &resource).await?;

    let grant = Grant {
        user,
        role: None,
        name: asked.session_name()?.unwrap_or_default(),
        duration_s,
        policy: asked.policy(ctx)?,
        web_identity: None,
        assumed_by: None,
        caller: "",
        issuer: &call.identity.access_key,
    };
    issue(ctx, key_expiry(call), grant, answer).await
}

async fn assume(
    ctx: &Context,
    call: &Call,
    asked: &Parameters,
    answer: &mut Answer,
) -> Result<(), Error> {
    let principal = Principal::of(ctx, &call.identity).await?.with_sso_account(ctx).await?;
    let caller = principal.name();
    let (name, session) = (asked.role()?, call.identity.session.as_ref());
    // A key or session must not gain permissions beyond its own policy.
    let is_free = !call.identity.is_narrowed();
    refuse_quarantined(ctx, call).await?;
    permission::check(ctx, call, asked, &role_resource(name)).await?;

    let trusts = |role: &Role| is_free && role.trusted_users.iter().any(|user| user == caller);
    let role = find(ctx, name).await?.filter(trusts).ok_or_else(|| {
        let message = format!(
            "{caller} is not authorized to perform sts:AssumeRole on the role {name}; `vaultaire role list` shows whom roles trust."
        );
        Error::with(Code::AccessDenied, message)
    })?;
    let (issuer, duration_max_s) = match session {
        Some(session) => (&session.issuer, role.duration_max_s.min(HOUR_S)),
        None => (&call.identity.access_key, role.duration_max_s),
    };
    let grant = of_role(ctx, &role, asked, issuer, duration_max_s)?;
    let assumed_by = principal.acting_user();
    let grant = Grant { web_identity: principal.web_identity(), assumed_by, caller, ..grant };
    issue(ctx, key_expiry(call), grant, answer).await
}

/// Membership decides, as for the user's existing role sessions, whatever the group's policy says.
async fn refuse_quarantined(ctx: &Context, call: &Call) -> Result<(), Error> {
    let user = call.identity.signer()?;
    let (rules, _) = queries::user_rules(&*ctx.catalog, Consistency::Stale, user).await?;
    if rules.groups.iter().any(|group| group == QUARANTINE_GROUP) {
        let message = "The user is quarantined; `vaultaire site status` shows why.";
        return Err(Error::with(Code::AccessDenied, message));
    }
    Ok(())
}

async fn assume_by_token(
    ctx: &Context,
    call: &mut Call,
    asked: &Parameters,
    answer: &mut Answer,
) -> Result<(), Error> {
    // A caller without a valid token learns nothing about which roles exist.
    let denied = || {
        Error::with(Code::AccessDenied, "Not authorized to perform sts:AssumeRoleWithWebIdentity")
    };
    let token = asked.required("WebIdentityToken")?.trim();
    let role = find(ctx, asked.role()?).await?.ok_or_else(denied)?;
    let (trusted, providers) =
        role.trusted_tokens.as_ref().zip(ctx.settings.providers.as_ref()).ok_or_else(denied)?;
    let grant = of_role(ctx, &role, asked, "", role.duration_max_s)?;
    let subject = providers.subject(trusted, token).await?;
    if !trusted.has_subject(&subject) {
        tracing::info!(role = role.name, subject, "a role does not trust the subject of a token");
        return Err(denied());
    }

    // Otherwise an SSO user could evade a Deny by presenting the provider's token.
    let mut caller = None;
    let assumed_by = permission::linked_user(ctx, &trusted.issuer, &subject).await?;
    if let Some(user) = assumed_by {
        call.identity = Identity::of_user(&*ctx.catalog, user).await?;
        permission::check(ctx, call, asked, &role_resource(&role.name)).await?;
        caller = Some(rules::user_name(ctx, user).await?);
    }

    let grant = Grant { assumed_by, caller: caller.as_deref().unwrap_or_default(), ..grant };
    answer.xml.element("SubjectFromWebIdentityToken", &subject);
    answer.xml.element("Audience", &trusted.audience).element("Provider", &trusted.issuer);
    issue(ctx, None, Grant { web_identity: Some((&trusted.issuer, &subject)), ..grant }, answer)
        .await
}

async fn find(ctx: &Context, name: &str) -> Result<Option<Role>, Error> {
    if !queries::knows_roles(&*ctx.catalog).await? {
        return Err(CatalogError::Unsupported.into());
    }
    Ok(queries::roles(&*ctx.catalog, Consistency::Linearizable, Some(name.to_owned())).await?.pop())
}

fn of_role<'a>(
    ctx: &Context,
    role: &'a Role,
    asked: &'a Parameters,
    issuer: &'a str,
    duration_max_s: u32,
) -> Result<Grant<'a>, Error> {
    Ok(Grant {
        user: role.user,
        role: Some(&role.name),
        name: asked.session_name()?.ok_or_else(|| parameters::missing("RoleSessionName"))?,
        duration_s: asked.duration_s(DURATION_MIN_S..=duration_max_s, HOUR_S)?,
        policy: asked.policy(ctx)?,
        web_identity: None,
        assumed_by: None,
        caller: "",
        issuer,
    })
}

/// No session outlasts the key that asks for it.
fn key_expiry(call: &Call) -> Option<TimeMs> {
    call.identity.limits.as_ref()?.expires
}

async fn issue(
    ctx: &Context,
    key_expiry: Option<TimeMs>,
    grant: Grant<'_>,
    answer: &mut Answer,
) -> Result<(), Error> {
    let Grant { user, role, name, duration_s, policy, issuer, assumed_by, caller, web_identity } =
        grant;
    let names_caller = !caller.is_empty() && queries::knows(&*ctx.catalog, EVALUATOR_LEVEL).await?;
    let has_caller = web_identity.is_some() || assumed_by.is_some();
    let is_recorded = has_caller && queries::knows(&*ctx.catalog, IDENTITY_LEVEL).await?;
    let (web_issuer, web_subject) = web_identity.filter(|_| is_recorded).unwrap_or_default();

    let random = |digits: usize| hex::encode(encrypt::random()).split_at(digits).0.to_owned();
    let access_key = format!("{SESSION_PREFIX}{}", random(18).to_ascii_uppercase());
    let (secret, now) = (Secret::new(random(40)), ctx.clock.wall());
    let expires = now.plus_ms(u64::from(duration_s) * 1000);
    let session = Session {
        name: name.to_owned(),
        token: random(32),
        expires: expires.min(key_expiry.unwrap_or(expires)),
        policy: policy.to_owned(),
        issuer: issuer.to_owned(),
        web_issuer: web_issuer.to_owned(),
        web_subject: web_subject.to_owned(),
        assumed_by: assumed_by.filter(|_| is_recorded).unwrap_or_default(),
        caller: if names_caller { caller.to_owned() } else { String::new() },
        ..Session::default()
    };
    answer.credentials(&access_key, &secret, &session);
    if role.is_some() {
        let name = rules::user_name(ctx, user).await?;
        answer.assumed_role(&Principal::new(user, name, Some(&session)));
    }
    let encrypted_secret = ctx.secrets.encrypt(&access_key, &secret);
    let session = Some(session);
    let key = AccessKey {
        access_key,
        user,
        encrypted_secret,
        created: now,
        session,
        ..AccessKey::default()
    };
    let create = Command::CreateSession { key, role: role.map(str::to_owned) };
    commit::control(ctx, request_id::fresh(), create).await.map(drop)
}
