//! The audit log page, which shows who has changed settings or deleted objects.

use maud::html;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::html::parts::{input, next_page, question, table};
use crate::html::words::{bare, quoted, time};
use crate::pages::{activity, pickers};
use crate::problem::PageResult;
use crate::s3::lists::SHOWN_MAX;
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let (name, text) = (visit.text("name"), visit.text("text"));
    let user = if name.is_empty() { String::new() } else { format!("{USERS}{name}") };
    let page = visit
        .ask(admin::ListAuditRecordsRequest {
            page_size: SHOWN_MAX as u32,
            page_token: visit.text("after"),
            user,
            text: text.clone(),
        })
        .await?;
    let users = pickers::user_names(visit).await.unwrap_or_default();

    visit.page("Audit log", &format!("vaultaire audit {}", if text.is_empty() { String::new() } else { quoted(&text) }), html! {
        (activity::heading(visit))
        (question("/activity/audit", "Search", html! { (input("Key, name or action", "text", &text)) (pickers::suggesting("User", "name", &name, &users)) }))
        (table(&["Action", "User", "Time"], "No records match. Lifecycle actions and deletions that are forwarded to a source bucket are not recorded.", html! {
            @for record in &page.records {
                tr {
                    th {
                        (record.action) small { bdi { (record.subject) } }
                        @if !record.details.is_empty() { details { summary { "Details" } small { bdi { (record.details) } } } }
                    }
                    td { b { (bare(&record.user)) } " via " (record.via) small { (record.address) " " (record.access_key) } small { bdi { (record.principal) } } }
                    td { (time(record.at_ms)) }
                }
            }
        }))
        (next_page(visit, &page.next_page_token))
    })
}
