//! Single sign-on to the console, by OpenID Connect's code flow with PKCE. Tokens are verified in the same way as those
//! with which STS clients assume a role.

mod attempt;
mod claims;
mod failures;

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use reqwest::Url;
use ring::digest;
use serde_json::Value;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::policy::NO_PERMISSIONS;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::row::{User, replication};
use vaultaire_proto::site::change::SiteChange;
use vaultaire_proto::site::field::GROUP_PREFIX;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{Operation, Rejection, Response};
use vaultaire_router::sites;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::http::OidcSettings;
use vaultaire_runtime::grpc::names::{self, USERS};

use crate::html::frame;
use crate::html::words::quoted;
use crate::problem::{PageResult, Problem};
use crate::request::{self, PageRequest};
use crate::session::{self, Proof};
use crate::sso::attempt::Attempt;
use crate::sso::claims::Account;
use crate::sso::failures::recorded;
use crate::visit::call;

/// As OpenID Connect has it.
const SUBJECT_LEN_MAX: usize = 255;

pub async fn leave(request: &PageRequest) -> PageResult {
    recorded(request, None, redirect_to_provider(request, settings(request)?)).await
}

pub async fn come_back(request: &PageRequest) -> PageResult {
    let oidc = settings(request)?;
    let (attempt, cookie) = recorded(request, None, async { Attempt::find(request) }).await?;
    let account = recorded(request, None, Account::authenticate(request, oidc, &attempt)).await?;

    let name = format!("{} at {}", account.subject, oidc.tokens.issuer);
    let mut reply =
        recorded(request, Some(&name), sign_in(request, oidc, account, &attempt.to)).await?;
    request.remove_cookie(&mut reply, cookie);
    Ok(reply)
}

async fn redirect_to_provider(request: &PageRequest, oidc: &OidcSettings) -> PageResult {
    let discovery = request.console.providers.discover(&oidc.tokens).await.map_err(unusable)?;
    let endpoint = discovery.authorization_endpoint;
    let mut url = Url::parse(&endpoint.unwrap_or_default())
        .map_err(|_| unusable("it has no authorization endpoint"))?;

    let attempt = Attempt::new(request);
    url.query_pairs_mut().extend_pairs([
        ("response_type", "code"),
        ("client_id", &oidc.tokens.audience),
        ("redirect_uri", &redirect_uri(request)),
        ("scope", &oidc.scope),
        ("state", &attempt.state),
        ("nonce", &attempt.nonce),
        (
            "code_challenge",
            &BASE64.encode(digest::digest(&digest::SHA256, attempt.verifier.as_bytes())),
        ),
        ("code_challenge_method", "S256"),
    ]);
    let mut reply = frame::redirect(url.as_str());
    attempt.store(request, &mut reply)?;
    Ok(reply)
}

async fn sign_in(
    request: &PageRequest,
    oidc: &OidcSettings,
    mut account: Account,
    to: &str,
) -> PageResult {
    account.complete(oidc).await?;
    let user = enrol(request, oidc, &account.claims).await?;
    let missing = follow_groups(request, oidc, &user, &account.claims["groups"]).await?;
    let mut reply = session::begin(request, user.id, Proof::ProviderAccount, to).await?;

    if account.lacks_groups(oidc) {
        tracing::warn!(user = user.name, "the identity provider sent no groups claim");
        let notice = "The identity provider sent no groups for your account.";
        frame::leave_notice(request, &mut reply, notice);
    }
    if !missing.is_empty() {
        let notice = format!(
            "These groups do not exist here, so they grant no permissions: {}.",
            missing.join(", ")
        );
        frame::leave_notice(request, &mut reply, &notice);
    }
    Ok(reply)
}

/// `apply` refuses the account of a disabled or deleted user.
async fn enrol(request: &PageRequest, oidc: &OidcSettings, claims: &Value) -> PageResult<User> {
    let subject =
        claims["sub"].as_str().filter(|subject| (1..=SUBJECT_LEN_MAX).contains(&subject.len()));
    let mut offered = ["preferred_username", "email", "sub"]
        .into_iter()
        .filter_map(|claim| claims[claim].as_str());
    let name = offered.find(|name| {
        names::user(&format!("{USERS}{name}")).is_ok()
            && !name.starts_with(replication::USER_PREFIX)
    });
    let (subject, name) =
        subject.zip(name).ok_or_else(|| unusable("its claims contain no valid user name"))?;
    let enrol = Operation::EnrolAccount {
        issuer: oidc.tokens.issuer.clone(),
        subject: subject.to_owned(),
        name: name.to_owned(),
    };
    let what = format!("your account cannot become the user {name}");
    match request.console.admin.control.propose_anywhere(&what, enrol).await {
        Ok(Response::User(user)) => Ok(user),
        Ok(other) => Err(unexpected(&what, "enrol account", other).into()),
        Err(Error::Rejected { rejection: Rejection::AlreadyExists, .. }) => {
            Err(name_taken(name, &oidc.tokens.issuer, subject))
        }
        Err(error) => Err(error.into()),
    }
}

fn name_taken(name: &str, issuer: &str, subject: &str) -> Problem {
    let command = format!(
        "vaultaire user link {} --issuer {} --subject {}",
        quoted(name),
        quoted(issuer),
        quoted(subject)
    );
    let message = format!(
        "Your account cannot become the user {name}, because that user already exists. If you are that user, ask an administrator to run `{command}`."
    );
    Problem::new(StatusCode::CONFLICT, message)
}

/// Updates the user's groups. The provider decides membership in the mapped groups, and operators in all others.
/// Returns the mapped groups that do not exist.
async fn follow_groups(
    request: &PageRequest,
    oidc: &OidcSettings,
    row: &User,
    claim: &Value,
) -> PageResult<Vec<String>> {
    let (ctx, user) = (&request.console.admin, format!("{USERS}{}", row.name));
    let caller = || Attribution { user: Some(row.id), ..request::caller(request) };
    let claimed = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let existing = call(ctx, caller(), admin::ListUserGroupsRequest {}).await?.groups;
    let former = call(ctx, caller(), admin::GetUserRulesRequest { user: user.clone() }).await?;
    let wanted = claimed.iter().filter_map(|name| oidc.groups.get(name.as_str()?).cloned());
    let (mut groups, missing): (Vec<_>, Vec<_>) =
        wanted.partition(|name| existing.iter().any(|group| group.name == *name));
    groups.extend(
        former
            .groups
            .iter()
            .filter(|name| oidc.groups.values().all(|mapped| mapped != *name))
            .cloned(),
    );
    groups.sort();
    groups.dedup();

    let omitted: Vec<&String> =
        oidc.groups.values().filter(|name| !groups.contains(name)).collect();
    if groups != former.groups {
        // A user with neither a policy nor a group would be unrestricted.
        if former.policy.is_empty() {
            call(
                ctx,
                caller(),
                admin::SetUserPolicyRequest {
                    user: user.clone(),
                    policy: NO_PERMISSIONS.to_owned(),
                },
            )
            .await?;
        }
        call(ctx, caller(), admin::SetUserGroupsRequest { user, groups }).await?;
    }
    revoke_at_other_sites(request, row, &omitted).await?;
    Ok(missing)
}

/// An earlier sign-in at another site may have added these groups, and that change may still be on its way.
async fn revoke_at_other_sites(
    request: &PageRequest,
    user: &User,
    groups: &[&String],
) -> Result<(), Error> {
    let admin = &request.console.admin;
    if groups.is_empty() || sites::members(admin.proposer.catalog()).await?.membership.is_none() {
        return Ok(());
    }

    let subject = SubjectKind::User.named(&user.name);
    let fields = groups.iter().map(|group| format!("{GROUP_PREFIX}{group}")).collect();
    let restate = Operation::ChangeSites(SiteChange::Restate { subject, fields });
    admin.control.propose_anywhere("the groups of your account", restate).await.map(drop)
}

fn settings(request: &PageRequest) -> PageResult<&OidcSettings> {
    let oidc = request.console.settings.oidc.as_ref();
    oidc.ok_or_else(|| Problem::absent("This node has no section `[http.oidc]`."))
}

fn redirect_uri(request: &PageRequest) -> String {
    format!("{}/sign-in/back", request.console.admin.console_url)
}

fn unusable(why: impl std::fmt::Display) -> Problem {
    Problem::new(
        StatusCode::BAD_GATEWAY,
        format!(
            "The identity provider cannot be used: {why}. Access keys and `vaultaire console` still work."
        ),
    )
}
