//! One user: keys, policy, groups, quota, sessions and links.

use maud::{Markup, html};
use vaultaire_server::admin;
use vaultaire_server::grpc::names::{KEYS, USERS};

use crate::html::parts::{
    button, checkbox, copyable, form, link, named_link, next_page, or_why_not, table,
};
use crate::html::words::time;
use crate::pages::{account, edit, links, people, settings};
use crate::problem::Outcome;
use crate::s3::lists::SHOWN_MAX;
use crate::visit::Visit;

pub fn resource(visit: &Visit<'_>) -> String {
    format!("{USERS}{}", visit.field("name"))
}

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let (name, user) = (visit.field("name"), resource(visit));
    let rules = visit.ask(admin::GetUserRulesRequest { user: user.clone() }).await?;
    let groups = visit.ask(admin::ListUserGroupsRequest {}).await?.groups;
    let sessions = visit.ask(admin::ListSessionsRequest { holder: user.clone() }).await?.sessions;
    let shares = visit.ask(admin::ListSharesRequest { user: user.clone() }).await?.shares;
    let (keys, quota) = (keys(visit).await?, settings::quota(visit).await);
    visit.page(name, &format!("vaultaire user show {name}"), html! {
        (people::heading(visit, name))
        div.row { a href=(visit.sibling("/people/why")) { "Why is " (name) " refused?" } a href=(visit.sibling("/activity/audit")) { "What has " (name) " changed?" } }
        h2 { "Access keys" }
        (keys)
        h2 { "Policy and groups" }
        p { "With neither, a user may make buckets and do everything in them. With either, only what they allow." }
        (form(&visit.sibling("/people/user/policy"), "Save the policy", edit::fields("Policy", &rules.policy, &rules.policy)))
        @if !groups.is_empty() {
            (form(&visit.sibling("/people/user/groups"), "Save the groups", html! {
                @for group in &groups { (checkbox(&group.name, "group", &group.name, rules.groups.contains(&group.name))) }
            }))
        }
        h2 { "Quota" }
        (or_why_not(quota))
        h2 { "Sessions" }
        (table(&["Temporary key", "Called", "Ends"], "There are none.", html! {
            @for session in sessions.iter().take(SHOWN_MAX) { tr { th { (session.access_key) } td { (session.name) } td { (time(session.expires_ms)) } } }
        }))
        @if !sessions.is_empty() { (button(&named_link("/people/sessions/end", &user), "End all sessions")) }
        h2 { "Shared links" }
        (links::list(&user, &shares))
    })
}

async fn keys(visit: &Visit<'_>) -> Outcome<Markup> {
    let page = visit
        .ask(admin::ListKeysRequest {
            user: resource(visit),
            page_size: SHOWN_MAX as u32,
            page_token: visit.text("after"),
        })
        .await?;
    let add = visit.sibling("/people/user/key");
    Ok(html! {
        (table(&["Access key", "Made", "", ""], "There are none.", html! {
            @for key in &page.keys {
                tr {
                    th { (key.access_key) } td { (time(key.created_ms)) }
                    td { (button(&link(&add, &[("old", &key.access_key)]), "Rotate")) } td { (deletion(visit, &key.access_key, "Delete…")) }
                }
            }
        }))
        (next_page(visit, &page.next_page_token))
        (button(&add, "Make a key"))
    })
}

pub async fn add_key(visit: &Visit<'_>) -> Outcome {
    new_key(
        visit,
        visit
            .ask(admin::CreateKeyRequest { user: resource(visit), request_id: String::new() })
            .await?,
    )
}

pub fn new_key(visit: &Visit<'_>, made: admin::CreateKeyResponse) -> Outcome {
    let name = visit.field("name");
    visit.page("New key", &format!("vaultaire access-key create --name {name}"), html! {
        h1 { "A new key for " a href=(named_link("/people/user", name)) { (name) } }
        p { "Copy it now: its secret is not shown again. It also signs in to this console." }
        (copyable(&account::exports(visit, &made.key.unwrap_or_default().access_key, &made.secret_key)))
        @if visit.has("old") {
            p { "The old key works until you delete it. Give the new one to its programs first." }
            (deletion(visit, visit.field("old"), "Delete the old key…"))
        }
    })
}

fn deletion(visit: &Visit<'_>, access_key: &str, label: &str) -> Markup {
    button(&link(&visit.sibling("/people/user/key/delete"), &[("id", access_key)]), label)
}

pub async fn delete_key(visit: &Visit<'_>) -> Outcome {
    if !visit.is_confirmed() {
        return visit.confirm(&format!("Delete the key {}?", visit.field("id")), "Delete", html! {
            p { "Its programs, presigned URLs and sessions are refused at once. The user's shared links go on until they are withdrawn." }
        });
    }
    visit
        .ask(admin::DeleteKeyRequest {
            name: format!("{KEYS}{}", visit.field("id")),
            request_id: String::new(),
        })
        .await?;
    visit.done(&visit.sibling("/people/user"), "The key is deleted.")
}

pub async fn set_policy(visit: &Visit<'_>) -> Outcome {
    let stored = visit.ask(admin::GetUserRulesRequest { user: resource(visit) }).await?.policy;
    let saved = async {
        visit
            .ask(admin::SetUserPolicyRequest {
                user: resource(visit),
                policy: edit::draft(visit, &stored)?,
            })
            .await
    };
    match saved.await {
        Ok(_) => visit.done(&visit.sibling("/people/user"), "Saved."),
        Err(problem) => edit::again(visit, &stored, &problem),
    }
}

pub async fn set_groups(visit: &Visit<'_>) -> Outcome {
    let groups = visit.fields("group").into_iter().map(str::to_owned).collect();
    visit.ask(admin::SetUserGroupsRequest { user: resource(visit), groups }).await?;
    visit.done(&visit.sibling("/people/user"), "Saved.")
}

/// Of a user or a role.
pub async fn end_sessions(visit: &Visit<'_>) -> Outcome {
    visit.ask(admin::RevokeSessionsRequest { holder: visit.text("name") }).await?;
    visit.done("/people", "The sessions have ended.")
}
