//! The list of users, and adding one with a ready policy.

use axum::http::StatusCode;
use maud::{Markup, html};
use serde_json::json;
use vaultaire_proto::policy::actions::{OPERATE, VIEW};
use vaultaire_server::admin;
use vaultaire_server::grpc::names::KEYS;

use crate::html::parts::{form, input, named_link, next_page, select, table, tabs};
use crate::html::words::{bare, time};
use crate::pages::user;
use crate::problem::{Outcome, Problem, optional};
use crate::s3::lists::SHOWN_MAX;
use crate::visit::Visit;

const RIGHTS: [(&str, &str); 5] = [
    ("read", "only read one bucket"),
    ("write", "read and write one bucket"),
    ("own", "make buckets of their own"),
    ("view", "look at the cluster"),
    ("operate", "do everything"),
];

pub fn heading(visit: &Visit<'_>, title: &str) -> Markup {
    html! { h1 { (title) } (tabs(visit.path(), &[("Users", "/people"), ("Groups and roles", "/people/groups"), ("Why 403?", "/people/why")])) }
}

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let page = visit
        .ask(admin::ListUsersRequest {
            page_size: SHOWN_MAX as u32,
            page_token: visit.text("after"),
        })
        .await?;
    visit.page("People", "vaultaire access-key create --name NAME\nvaultaire user policy NAME --file policy.json", html! {
        (heading(visit, "People"))
        (table(&["User", "Added"], "There are no more.", html! {
            @for user in &page.users { tr { th { a href=(named_link("/people/user", bare(&user.name))) { (bare(&user.name)) } } td { (time(user.created_ms)) } } }
        }))
        (next_page(visit, &page.next_page_token))
        @if visit.may_operate() {
            h2 { "New user" }
            (form("/people", "Add the user", html! { (input("Name", "name", "")) (select("Who may", "rights", "", &RIGHTS)) (input("That bucket", "bucket", "")) }))
        }
    })
}

pub async fn add(visit: &Visit<'_>) -> Outcome {
    let (user, policy) = (user::resource(visit), ready_policy(visit).await?);
    if optional(visit.ask(admin::GetUserRulesRequest { user: user.clone() }).await)?.is_some() {
        return Err(Problem::new(StatusCode::CONFLICT, "A user of this name exists already."));
    }
    let made = visit
        .ask(admin::CreateKeyRequest { user: user.clone(), request_id: String::new() })
        .await?;
    // Nobody sees the secret before the policy holds.
    if let Err(problem) = visit.ask(admin::SetUserPolicyRequest { user, policy }).await {
        let name = format!("{KEYS}{}", made.key.unwrap_or_default().access_key);
        visit.ask(admin::DeleteKeyRequest { name, request_id: String::new() }).await?;
        return Err(problem);
    }
    user::new_key(visit, made)
}

async fn ready_policy(visit: &Visit<'_>) -> Outcome<String> {
    let allow = |actions: &[&str], resources: &[&str]| json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
    let statements = match visit.field("rights") {
        "own" => return Ok(String::new()),
        "view" => vec![allow(&[VIEW], &["*"])],
        "operate" => vec![allow(&[OPERATE, "s3:*"], &["*"])],
        _ if !visit.has("bucket") => {
            return Err(Problem::input("Say which bucket the user may use."));
        }
        rights => {
            visit.ask(admin::GetBucketRequest { name: visit.bucket_resource() }).await?;
            let mut actions = vec![
                "s3:ListBucket",
                "s3:ListBucketVersions",
                "s3:GetBucketLocation",
                "s3:GetBucketVersioning",
            ];
            actions.extend([
                "s3:GetObject",
                "s3:GetObjectVersion",
                "s3:GetObjectTagging",
                "s3:GetObjectVersionTagging",
            ]);
            if rights == "write" {
                actions.extend([
                    "s3:PutObject",
                    "s3:PutObjectTagging",
                    "s3:DeleteObject",
                    "s3:*Multipart*",
                ]);
            }
            let bucket = format!("arn:aws:s3:::{}", visit.bucket());
            vec![
                allow(&actions, &[&bucket, &format!("{bucket}/*")]),
                allow(&["s3:ListAllMyBuckets"], &["*"]),
            ]
        }
    };
    Ok(format!("{:#}", json!({ "Version": "2012-10-17", "Statement": statements })))
}
