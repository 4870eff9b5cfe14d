//! What is in a folder, a hundred names at a time from the ordered index.

use axum::http::Method;
use maud::{Markup, html};
use vaultaire_router::attributes::url_encode;
use vaultaire_server::admin;

use crate::html::parts::{button, folder_link, form, input, next_page, object_link, table};
use crate::html::words::{bare, folder_of, s3_url, size, time};
use crate::pages::{buckets, links, moves, search, upload};
use crate::problem::{Outcome, Problem};
use crate::s3::lists::{ListScope, Listing};
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let (bucket, prefix) = (visit.bucket(), visit.field("prefix"));
    let listing = visit.s3.objects(ListScope::folder(bucket, prefix, visit.field("after"))).await?;
    let (list, uploads, tiers) = (
        list(visit, &listing).await,
        upload::unfinished(visit).await,
        moves::tier_form(visit).await,
    );
    visit.page(&format!("{bucket}/{prefix}"), &format!("aws s3 ls {}", s3_url(bucket, prefix)), html! {
        (buckets::heading(visit))
        div.tools { (search::field(visit)) (upload::field(visit)) }
        (uploads)
        (list)
        (next_page(visit, &listing.next))
        h2 { "This folder" }
        (form(&visit.sibling("/folder"), "Create", input("New folder in it", "folder", "")))
        (links::field(visit))
        (tiers)
        @if visit.may_operate() { (button(&visit.sibling("/folder/restore"), "Restore from archives…")) }
    })
}

async fn list(visit: &Visit<'_>, listing: &Listing) -> Markup {
    let (bucket, prefix) = (visit.bucket(), visit.field("prefix"));
    let keys = listing.entries.iter().map(|object| object.key.clone()).collect();
    // An adopted bucket has storage classes instead.
    let admin::LocateObjectsResponse { tiers, last_read_ms } = visit
        .ask_about_own(admin::LocateObjectsRequest { bucket: visit.bucket_resource(), keys })
        .await
        .unwrap_or_default();
    let has_reads = !last_read_ms.is_empty();
    let columns = ["Name", "Size", "Written", "Tier", "Last read"];
    let name = |key: &str, to: String| {
        let own = key.strip_prefix(folder_of(prefix)).unwrap_or(key);
        html! { th { input type="checkbox" name="chosen" value=(url_encode(own)) aria-label=(own); a href=(to) { bdi { (own) } } } }
    };
    let rows = html! {
        @for folder in &listing.folders { tr { (name(folder, folder_link(bucket, folder))) td {} td {} td {} @if has_reads { td {} } } }
        @for object in listing.entries.iter().filter(|object| object.key != folder_of(prefix)) {
            tr {
                (name(&object.key, object_link(bucket, &object.key)))
                td { (size(object.size_bytes)) }
                td { (time(object.modified_ms)) }
                td { (tiers.get(&object.key).map_or(object.class.as_str(), |tier| bare(tier))) }
                @if has_reads { td { @match last_read_ms.get(&object.key) { None => {}, Some(0) => "not read", Some(ms) => { "read " (time(*ms)) } } } }
            }
        }
    };
    html! {
        @for object in listing.entries.iter().filter(|object| object.key == folder_of(prefix) && object.size_bytes > 0) {
            p { a href=(object_link(bucket, &object.key)) { "An object has the name of this folder." } }
        }
        form.stacked method="post" action=(visit.sibling("/folder/zip")) {
            @if !rows.0.is_empty() {
                div.row {
                    button #all type="button" hidden { "Select all" }
                    button { "Download as ZIP" }
                    button formaction=(visit.sibling("/folder/copy")) { "Copy or move…" }
                    button formaction=(visit.sibling("/folder/delete")) { "Delete…" }
                }
            }
            (table(&columns[..4 + usize::from(has_reads)], "This folder is empty.", rows))
            @if has_reads { small { "Reads are those that the last inventory knew." } }
        }
    }
}

/// S3 has no folders. An empty object whose key ends with a slash keeps one in lists.
pub async fn create(visit: &Visit<'_>) -> Outcome {
    let key = match visit.text("folder").trim_matches('/') {
        "" => return Err(Problem::input("Give the folder a name.")),
        name => format!("{}{name}/", folder_of(visit.field("prefix"))),
    };
    visit
        .s3
        .object(Method::PUT, visit.bucket(), &key, "")
        .header("if-none-match", "*")
        .body(String::new())
        .send()
        .await?;
    visit.done(&folder_link(visit.bucket(), &key), "The folder is created.")
}
