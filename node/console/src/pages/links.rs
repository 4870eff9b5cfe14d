//! Making, listing and withdrawing shared links.

use axum::http::Method;
use axum::http::uri::Authority;
use maud::{Markup, html};
use vaultaire_server::admin;
use vaultaire_server::grpc::names::USERS;

use crate::html::parts::{
    breadcrumbs, button, copyable, folder_link, form, link, object_link, select, table,
};
use crate::html::words::{DAY_MS, bare, s3_url, time};
use crate::pages::moves::subject;
use crate::pages::object::on_object;
use crate::problem::Outcome;
use crate::s3::lists::ListScope;
use crate::visit::Visit;

const HOURS: [(&str, &str); 6] = [
    ("1", "an hour"),
    ("24", "a day"),
    ("168", "a week"),
    ("744", "a month"),
    ("8784", "a year"),
    ("87660", "ten years"),
];

/// For the object of a page, or else its folder.
pub fn field(visit: &Visit<'_>) -> Markup {
    form(&visit.sibling("/links"), "Make a link", select("Share it for", "hours", "744", &HOURS))
}

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let user = &visit.person.user;
    let shares = visit.ask_about_own(admin::ListSharesRequest { user: user.clone() }).await?.shares;
    visit.page("Links", &format!("vaultaire share list {}", bare(user)), html! {
        h1 { "Links that you have shared" }
        p { "Make one on the page of an object or a folder. Whoever has it reads with your rights, without signing in." }
        (list(user, &shares))
    })
}

pub fn list(user: &str, shares: &[admin::Share]) -> Markup {
    table(
        &["Opens", "Ends", ""],
        "There are none.",
        html! {
            @for share in shares {
                @let to = if share.is_folder { folder_link } else { object_link };
                tr {
                    th { a href=(to(bare(&share.bucket), &share.key)) { bdi { (bare(&share.bucket)) "/" (share.key) } } }
                    td { "until " (time(share.expires_ms)) }
                    td { (withdrawal(user, share)) }
                }
            }
        },
    )
}

pub async fn create(visit: &Visit<'_>) -> Outcome {
    let ((key, is_folder), hours) = (subject(visit), visit.number::<u32>("hours")?.unwrap_or(0));
    match is_folder {
        true => drop(visit.s3.objects(ListScope::folder(visit.bucket(), &key, "")).await?),
        false => drop(on_object(visit, Method::HEAD, "").send().await?),
    }
    let (user, bucket, version_id) =
        (visit.person.user.clone(), visit.bucket_resource(), visit.text("version"));
    let request = admin::CreateShareRequest {
        user,
        bucket,
        key,
        is_folder,
        version_id,
        valid_ms: u64::from(hours) * DAY_MS / 24,
    };
    let made = visit.ask_about_own(request).await?;
    let share = made.share.unwrap_or_default();
    visit.page("Your link", &format!("vaultaire share create {} --valid {hours}h", s3_url(visit.bucket(), &share.key)), html! {
        (breadcrumbs(visit.bucket(), &share.key))
        p { "Anybody with this link can read it until " (time(share.expires_ms)) ". Copy it now: it is not shown again." }
        (copyable(&made.url.replacen(&visit.console.admin.s3_url, &s3_origin(visit), 1)))
        (withdrawal(&made.user, &share))
    })
}

pub async fn withdraw(visit: &Visit<'_>) -> Outcome {
    let request = admin::DeleteShareRequest {
        user: format!("{USERS}{}", visit.field("name")),
        id: visit.text("id"),
    };
    let back = match request.user == visit.person.user {
        true => visit.ask_about_own(request).await.map(|_| "/links".to_owned())?,
        false => visit.ask(request).await.map(|_| visit.sibling("/people/user"))?,
    };
    visit.done(&back, "The link is withdrawn.")
}

fn withdrawal(user: &str, share: &admin::Share) -> Markup {
    button(&link("/links/withdraw", &[("name", bare(user)), ("id", &share.id)]), "Withdraw")
}

/// Unless an operator has said it, S3 is on the host under which this browser has reached the node.
pub fn s3_origin(visit: &Visit<'_>) -> String {
    let own = &visit.console.admin.s3_url;
    let host = visit
        .header("host")
        .parse::<Authority>()
        .ok()
        .filter(|_| visit.console.settings.s3_public_url.is_none());
    let seen = host.and_then(|host| {
        Some(format!("{}://{}:{}", own.split_once(':')?.0, host.host(), own.rsplit_once(':')?.1))
    });
    seen.unwrap_or_else(|| own.clone())
}
