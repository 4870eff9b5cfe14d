//! Signing in to and out of the console. A session is a temporary access key, which an encrypted cookie names. Its row
//! is read for every request, so a revocation takes effect at once on all nodes.

use std::time::Duration;

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use maud::html;
use vaultaire_data::buckets;
use vaultaire_identity::sign_in;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::policy::actions::{OPERATE, VIEW};
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::row::role::Session;
use vaultaire_proto::{Operation, TimeMs, UserId};
use vaultaire_router::access::principal::admin_token_of;
use vaultaire_router::audit::CONSOLE;
use vaultaire_router::auth::Identity;
use vaultaire_router::reply::Reply;
use vaultaire_server::observe::http::page_guard::is_for_this_machine;

use crate::address::link;
use crate::html::frame;
use crate::html::parts::{form, prose};
use crate::person::{ClusterRight, Person};
use crate::problem::{PageResult, Problem};
use crate::request::{PageRequest, caller};
use crate::s3::S3;
use crate::visit::Visit;

const COOKIE: &str = "session";
const CODE_ACTION: &str = "SignInWithCode";
const LASTS: Duration = Duration::from_secs(12 * 60 * 60);

const WRONG_KEY: &str = "The access key or its secret is wrong, or the key is no longer active.";

/// The credential with which a user has signed in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Proof<'a> {
    /// The session ends with this key.
    AccessKey(&'a str),
    /// A sign-in code, made with the admin token of this label. It gives all permissions on the cluster.
    Code(&'a str),
    ProviderAccount,
}

impl Proof<'_> {
    fn action(self) -> &'static str {
        match self {
            Self::AccessKey(_) => "SignInWithKey",
            Self::Code(_) => CODE_ACTION,
            Self::ProviderAccount => "SignInWithAccount",
        }
    }
}

/// None: nobody is signed in.
pub async fn resume(request: &PageRequest) -> PageResult<Option<Visit<'_>>> {
    let (cookie, ctx) = (request.cookie(COOKIE).unwrap_or_default(), &request.console.admin);
    let Some((access_key, action)) = cookie.split_once(' ') else { return Ok(None) };
    let Some(row) = sign_in::session(&ctx.identity, access_key).await? else { return Ok(None) };
    let mut visit = visit_with(request, row).await?;
    if action == CODE_ACTION {
        visit.person.right = ClusterRight::Operate;
    }
    Ok(Some(visit))
}

/// Authenticates a program by HTTP Basic on each request. No challenge is sent, so browsers never store a key.
pub async fn of_program(request: &PageRequest) -> PageResult<Visit<'_>> {
    let encoded = request
        .header("authorization")
        .split_once(' ')
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
    let pair = encoded
        .and_then(|(_, encoded)| String::from_utf8(BASE64.decode(encoded).ok()?).ok())
        .unwrap_or_default();
    let Some((access_key, secret)) = pair.split_once(':') else {
        return Err(Problem::new(
            StatusCode::UNAUTHORIZED,
            "Send an access key and its secret by HTTP Basic, as `curl -u KEY:SECRET` does.",
        ));
    };
    if let Some(row) =
        sign_in::verify_key(&request.console.admin.identity, access_key, secret).await?
    {
        return visit_with(request, row).await;
    }
    slow_down(request).await;
    Err(Problem::new(StatusCode::UNAUTHORIZED, WRONG_KEY))
}

async fn slow_down(request: &PageRequest) {
    tracing::info!(address = request.sender().address(), "a sign-in to the console is refused");

    // Otherwise wrong secrets could occupy every slot.
    drop(request.slot.take());
    tokio::time::sleep(sign_in::WRONG_SECRET_PAUSE).await;
}

async fn visit_with(request: &PageRequest, row: AccessKey) -> PageResult<Visit<'_>> {
    let user = buckets::owner(&request.console.admin.proposer, row.user).await?;
    let client = request.sender().acting_as(Identity::of(row));
    let right = if client.may_on_cluster(OPERATE).await? {
        ClusterRight::Operate
    } else if client.may_on_cluster(VIEW).await? {
        ClusterRight::View
    } else {
        ClusterRight::None
    };
    Ok(Visit { request, person: Person { user, right }, s3: S3(client) })
}

pub fn ask_to_sign_in(request: &PageRequest) -> Reply {
    if request.head.method.is_safe() && !frame::is_for_script(request) {
        return sign_in_page(request, request.target(), None);
    }
    let why =
        "Your session has ended, so nothing was changed. Sign in again in another tab, and retry.";
    frame::refusal(request, None, &Problem::new(StatusCode::UNAUTHORIZED, why))
}

pub async fn show(request: &PageRequest) -> PageResult {
    Ok(sign_in_page(request, request.field("to"), None))
}

fn sign_in_page(request: &PageRequest, to: &str, wrong: Option<&str>) -> Reply {
    let target = link("/sign-in", &[("to", to)]);
    let content = html! {
        h1 { "Sign in" }
        @if let Some(why) = wrong { p.problem role="alert" { (prose(why)) } }
        @if !request.is_over_tls() && !is_for_this_machine(&request.head.headers) {
            p.problem #plain { "This connection is not encrypted: others on the network can read what you enter." }
        }
        @if request.console.settings.oidc.is_some() {
            p { a.button href=(link("/sign-in/company", &[("to", to)])) { "Sign in with SSO" } }
        }
        (form(&target, "Sign in", html! {
            label { "Access key" input name="access_key" value=(request.field("access_key")) autocomplete="username" required; }
            label { "Secret key" input name="secret" type="password" autocomplete="current-password" required; }
        }))
        h2 { "For operators" }
        p { "Run " code { "vaultaire console" } " on a node. Open the link that it prints, or enter its code." }
        (form(&target, "Sign in with the code", html! { label { "Code" input #code name="code" autocomplete="off" required; } }))
    };
    frame::page(request, None, "Sign in", content)
}

pub async fn sign_in(request: &PageRequest) -> PageResult {
    let ctx = &request.console.admin.identity;
    let code = request.text("code");
    let to = request.field("to");

    let why = if code.is_empty() {
        let access_key = request.text("access_key");
        if let Some(row) = sign_in::verify_key(ctx, &access_key, &request.text("secret")).await? {
            return begin(request, row.user, Proof::AccessKey(&access_key), to).await;
        }
        WRONG_KEY
    } else {
        if let Some(code) = sign_in::redeem(ctx, &code).await? {
            return begin(request, code.user, Proof::Code(&code.token_label), to).await;
        }
        "This code is wrong, already used or expired. Run `vaultaire console` for a new one."
    };

    slow_down(request).await;
    Ok(frame::with_status(StatusCode::FORBIDDEN, sign_in_page(request, to, Some(why))))
}

/// Makes a session, and sends the browser to a page of the console.
pub async fn begin(request: &PageRequest, user: UserId, proof: Proof<'_>, to: &str) -> PageResult {
    let ctx = &request.console.admin;
    let issuer = if let Proof::AccessKey(id) = proof { id.to_owned() } else { String::new() };
    let expires = TimeMs(request.now_ms()).plus_ms(LASTS.as_secs() * 1000);
    let token_label = if let Proof::Code(label) = proof { label } else { "" };
    let name = format!("{CONSOLE}{token_label}");
    let session = Session { name, expires, issuer: issuer.clone(), ..Session::default() };
    let is_supported = ctx.proposer.catalog().supports(IDENTITY_LEVEL);
    let principal = admin_token_of(&session).filter(|_| is_supported).unwrap_or_default();
    let key = sign_in::temporary_key(&ctx.identity, user, session);
    let attribution = Attribution {
        user: Some(user),
        access_key: issuer,
        action: proof.action().to_owned(),
        subject: format!("session {}", key.access_key),
        principal,
        ..caller(request)
    };
    let mut reply = frame::redirect(own_page(to));
    request.set_cookie(
        &mut reply,
        COOKIE,
        &format!("{} {}", key.access_key, proof.action()),
        LASTS,
    );
    ctx.control
        .propose_anywhere(
            "a session",
            Operation::CreateSession { key, role: None }.attributed(attribution),
        )
        .await?;
    Ok(reply)
}

pub async fn sign_out(visit: &Visit<'_>) -> PageResult {
    let access_key = visit.s3.0.identity().access_key.clone();
    visit
        .console
        .admin
        .control
        .propose_anywhere("your session", Operation::DeleteAccessKey { access_key })
        .await?;
    let mut reply = frame::redirect("/");
    visit.remove_cookie(&mut reply, COOKIE);
    Ok(reply)
}

/// A link to the sign-in must not lead on to another website.
fn own_page(to: &str) -> &str {
    let is_own = to
        .strip_prefix('/')
        .is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_lowercase()));
    if is_own && to.bytes().all(|byte| byte.is_ascii_graphic()) { to } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signing_in_leads_to_no_other_website() {
        assert_eq!(own_page("/folder?bucket=a"), "/folder?bucket=a");
        for other in
            ["//a.example", "/\\a.example", "/\t/a.example", "https://a.example", "/a\r\nb: c", ""]
        {
            assert_eq!(own_page(other), "/", "{other}");
        }
    }
}
