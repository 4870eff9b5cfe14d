//! Signing in with a company account: OpenID Connect's code flow with PKCE. What has to be known on the way
//! back is in a sealed cookie, so that any node can go on. Tokens are checked as those for roles are.

use std::time::Duration;

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use reqwest::Url;
use ring::digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::data_dir::secrets::generate_token;
use vaultaire_proto::policy::NO_RIGHTS;
use vaultaire_proto::row::User;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{Operation, Response, region};
use vaultaire_router::attributes::url_encode;
use vaultaire_router::ops::sts::IdentityProviders;
use vaultaire_server::config::http::OidcSettings;
use vaultaire_server::grpc::names;
use vaultaire_server::grpc::names::USERS;
use vaultaire_server::roles::providers::discover;
use vaultaire_server::{admin, outside};

use crate::html::frame;
use crate::problem::{Outcome, Problem};
use crate::request::PageRequest;
use crate::session::{self, Proof};
use crate::visit::call;

const COOKIE: &str = "company";
const ATTEMPT_LASTS: Duration = Duration::from_secs(10 * 60);

/// As OpenID Connect has it.
const SUBJECT_LEN_MAX: usize = 255;
/// A cookie has 4 KiB.
const TARGET_LEN_MAX: usize = 2000;

#[derive(Serialize, Deserialize)]
struct Attempt {
    state: String,
    nonce: String,
    verifier: String,
    to: String,
}

pub async fn leave(request: &PageRequest) -> Outcome {
    let (oidc, way_back) = settings(request)?;
    let endpoint = discover(&oidc.tokens).await.map_err(unusable)?.authorization_endpoint;
    let mut url = Url::parse(&endpoint.unwrap_or_default())
        .map_err(|_| unusable("it has no page to sign in"))?;
    let random = || generate_token().expose().to_owned();
    let to = Some(request.text("to")).filter(|to| to.len() <= TARGET_LEN_MAX).unwrap_or_default();
    let attempt = Attempt { state: random(), nonce: random(), verifier: random() + &random(), to };
    url.query_pairs_mut().extend_pairs([
        ("response_type", "code"),
        ("client_id", &oidc.tokens.audience),
        ("redirect_uri", &way_back),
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
    request.set_cookie(
        &mut reply,
        COOKIE,
        &serde_json::to_string(&attempt).map_err(Problem::internal)?,
        ATTEMPT_LASTS,
    );
    Ok(reply)
}

pub async fn come_back(request: &PageRequest) -> Outcome {
    let attempt =
        request.cookie(COOKIE).and_then(|text| serde_json::from_str::<Attempt>(&text).ok());
    let attempt = attempt.filter(|attempt| attempt.state == request.field("state")).ok_or_else(|| {
        Problem::forbidden("This sign-in was not begun in this browser under this address, or took too long. Begin it again.")
    })?;
    if request.has("error") {
        return Err(Problem::forbidden(format!(
            "The provider has refused: {} {}",
            request.field("error"),
            request.field("error_description")
        )));
    }
    let (oidc, claims) = (settings(request)?.0, claims(request, &attempt).await?);
    let user = enrol(request, oidc, &claims).await?;
    let missing = follow_groups(request, oidc, &user, &claims["groups"]).await?;
    let mut reply = session::begin(request, user.id, Proof::CompanyAccount, &attempt.to).await?;
    request.remove_cookie(&mut reply, COOKIE);
    if !missing.is_empty() {
        let notice = format!(
            "Nobody has made these groups here, so they give you no rights: {}.",
            missing.join(", ")
        );
        frame::leave_notice(request, &mut reply, &notice);
    }
    Ok(reply)
}

/// Trades the code for a token, and checks that.
async fn claims(request: &PageRequest, attempt: &Attempt) -> Outcome<Value> {
    let (oidc, way_back) = settings(request)?;
    let url = discover(&oidc.tokens).await.map_err(unusable)?.token_endpoint.unwrap_or_default();
    let fields = [
        ("grant_type", "authorization_code"),
        ("code", request.field("code")),
        ("redirect_uri", &way_back),
        ("code_verifier", &attempt.verifier),
    ];
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let asked = outside::client(&url, &oidc.tokens.authority)
        .map_err(unusable)?
        .post(&url)
        .basic_auth(
            url_encode(&oidc.tokens.audience),
            Some(url_encode(oidc.client_secret.expose())),
        )
        .header("content-type", "application/x-www-form-urlencoded");
    let answer: Value = outside::json(asked.body(body)).await.map_err(unusable)?;
    let token = answer["id_token"].as_str().unwrap_or_default();
    request.console.providers.subject(&oidc.tokens, token).await.map_err(|error| {
        Problem::forbidden(format!("The provider's token does not count. {} Check `[http.oidc]` and the clock of this node.", error.message()))
    })?;
    let payload = token.split('.').nth(1).and_then(|part| BASE64.decode(part).ok());
    let claims: Value = serde_json::from_slice(&payload.unwrap_or_default()).map_err(unusable)?;
    match claims["nonce"] == attempt.nonce {
        true => Ok(claims),
        false => {
            Err(Problem::forbidden("The provider's token is for another sign-in. Begin it again."))
        }
    }
}

async fn enrol(request: &PageRequest, oidc: &OidcSettings, claims: &Value) -> Outcome<User> {
    let subject =
        claims["sub"].as_str().filter(|subject| (1..=SUBJECT_LEN_MAX).contains(&subject.len()));
    let mut offered = ["preferred_username", "email", "sub"]
        .into_iter()
        .filter_map(|claim| claims[claim].as_str());
    let name = offered.find(|name| {
        names::user(&format!("{USERS}{name}")).is_ok() && !name.starts_with(region::USER_PREFIX)
    });
    let (subject, name) =
        subject.zip(name).ok_or_else(|| unusable("it tells no name that a user can have"))?;
    let enrol = Operation::EnrolAccount {
        issuer: oidc.tokens.issuer.clone(),
        subject: subject.to_owned(),
        name: name.to_owned(),
    };
    let what = format!("your account cannot become the user {name}");
    match request.console.admin.propose_anywhere(&what, enrol).await? {
        Response::User(user) => Ok(user),
        other => Err(unexpected(&what, "enrol account", other).into()),
    }
}

/// The provider decides about the groups of the table, and operators about all others. Returns those that
/// nobody has made.
async fn follow_groups(
    request: &PageRequest,
    oidc: &OidcSettings,
    row: &User,
    claim: &Value,
) -> Outcome<Vec<String>> {
    let (ctx, user) = (&request.console.admin, format!("{USERS}{}", row.name));
    let caller = || Attribution { user: Some(row.id), ..session::caller(request) };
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
    if groups != former.groups {
        // Who has neither a policy nor a group has no limits.
        if former.policy.is_empty() {
            call(
                ctx,
                caller(),
                admin::SetUserPolicyRequest { user: user.clone(), policy: NO_RIGHTS.to_owned() },
            )
            .await?;
        }
        call(ctx, caller(), admin::SetUserGroupsRequest { user, groups }).await?;
    }
    Ok(missing)
}

/// With the address to which the provider sends people back.
fn settings(request: &PageRequest) -> Outcome<(&OidcSettings, String)> {
    let way_back = format!("{}/sign-in/back", request.console.admin.console_url);
    let oidc = request.console.settings.oidc.as_ref();
    oidc.zip(Some(way_back))
        .ok_or_else(|| Problem::absent("This node has no section `[http.oidc]`."))
}

fn unusable(why: impl std::fmt::Display) -> Problem {
    Problem::new(
        StatusCode::BAD_GATEWAY,
        format!(
            "The identity provider cannot be used: {why}. Access keys and `vaultaire console` still work."
        ),
    )
}
