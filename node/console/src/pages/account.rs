//! The account page: the signed-in user, that user's access keys, and the session's temporary key for use in a shell.

use maud::html;
use vaultaire_identity::sign_in;
use vaultaire_runtime::admin;

use crate::html::parts::{button, copyable, facts, or_why_not};
use crate::html::words::{bare, time};
use crate::pages::access_keys::{self, exports};
use crate::person::ClusterRight;
use crate::problem::{PageResult, Problem};
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let request = admin::GetUserRequest { user: visit.person.user.clone() };
    let user = visit.ask_about_own(request).await?.user.unwrap_or_default();
    let sso = user.sso.unwrap_or_default();
    let ends = visit.s3.0.identity().session.as_ref().map(|session| time(session.expires.0));
    let right = match visit.person.right {
        ClusterRight::None => "None",
        ClusterRight::View => "View",
        ClusterRight::Operate => "Operate",
    };
    let keys = access_keys::section(visit).await;

    visit.page("Your account", "aws sts get-caller-identity", html! {
        h1 { (bare(&visit.person.user)) }
        (facts(&[
            ("Groups", &user.groups.join(", ")), ("Cluster permissions", right), ("Session expires", &ends.unwrap_or_default()),
            ("SSO issuer", &sso.issuer), ("SSO subject", &sso.subject),
        ]))
        (button("/account/key", "Show temporary credentials"))
        h2 { "Access keys" }
        (or_why_not(keys))
    })
}

pub async fn show_key(visit: &Visit<'_>) -> PageResult {
    let ctx = &visit.console.admin;
    let row = sign_in::session(&ctx.identity, &visit.s3.0.identity().access_key)
        .await?
        .ok_or_else(|| Problem::forbidden("Your session has ended."))?;
    let secret = ctx.cipher.decrypt_secret_key(&row.access_key, &row.encrypted_secret)?;
    let lines = exports(visit, &row.access_key, secret.expose())
        + "\nexport AWS_SESSION_TOKEN="
        + &row.session.unwrap_or_default().token;
    visit.page(
        "Temporary credentials",
        "",
        html! {
            h1 { "Temporary credentials" }
            p { "These credentials have your S3 permissions and expire when you sign out." }
            (copyable(&lines))
        },
    )
}
