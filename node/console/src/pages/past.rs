//! The page that shows a folder of a versioned bucket with its deleted objects, or as it was at a given time, and
//! restores those versions.

use maud::html;

use crate::address::link;
use crate::html::parts::{
    button, checkbox, enabled_if, form, hidden, next_page, object_link, question, table,
};
use crate::html::words::{folder_of, parse_time, quoted, size, time};
use crate::pages::batch::{self, COUNTED_MAX, Work};
use crate::pages::{bucket_frame, confirmed};
use crate::permissions::Permissions;
use crate::problem::{PageResult, Problem};
use crate::s3::history::{Fate, KeyHistory};
use crate::s3::lists::{ListScope, Listed, Listing, PAGE_MAX};
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let (bucket, prefix, at) = (visit.bucket(), visit.field("prefix"), visit.field("at"));
    let listing = visit
        .s3
        .history(ListScope::folder(bucket, prefix, visit.field("after")), at_ms(visit)?)
        .await?;
    let is_unversioned = visit.s3.versioning(bucket).await.is_ok_and(|status| status != "Enabled");
    let of_folder =
        |prefix| link("/folder/past", &[("bucket", bucket), ("prefix", prefix), ("at", at)]);
    let own = |key: &str| html! { bdi { (key.strip_prefix(folder_of(prefix)).unwrap_or(key)) } };
    let command =
        format!("aws s3api list-object-versions --bucket {bucket} --prefix {}", quoted(prefix));
    let folders: Vec<_> =
        listing.folders.iter().map(String::as_str).chain([folder_of(prefix)]).collect();
    let may_restore = Permissions::of(visit).await?.on_any(&["s3:PutObject"], &folders).await?;
    let heading = bucket_frame::heading(visit).await?;

    visit.page("Versions", &command, html! {
        (heading)
        @if is_unversioned { p.problem { "Versioning is not enabled for this bucket. " a href=(bucket_frame::address(visit)) { "Enable versioning" } " to make future deletions reversible." } }
        div.tools {
            (question("/folder/past", "Show", html! {
                (hidden("bucket", bucket)) (hidden("prefix", prefix))
                label { "Point in time (UTC)" input type="datetime-local" step="1" name="at" value=(at); }
            }))
            (enabled_if(may_restore, form(&of_folder(prefix), "Restore this folder…", html! {})))
        }
        (table(&["Name", "Size", "Last modified", "Current state"], "No object on this page existed at that time.", html! {
            @for folder in &listing.folders { tr { th { a href=(of_folder(folder)) { (own(folder)) } } td {} td {} td { (enabled_if(may_restore, button(&of_folder(folder), "Restore…"))) } } }
            @for (object, fate) in listing.entries.iter().filter_map(KeyHistory::object).filter(|(object, _)| object.key != folder_of(prefix)) {
                tr {
                    th { a href=(link(&object_link(bucket, &object.key), &[("version", &object.version)])) { (own(&object.key)) } }
                    td { (size(object.size_bytes)) }
                    td { (time(object.modified_ms)) }
                    td { @match fate { Fate::Unchanged => "Unchanged", Fate::Replaced => b { "Overwritten" }, Fate::Deleted => b { "Deleted" } } }
                }
            }
        }))
        (next_page(visit, &listing.next))
    })
}

pub async fn bring_back(visit: &Visit<'_>) -> PageResult {
    visit.s3.require_versioning(visit.bucket()).await?;
    if !visit.is_confirmed() {
        return ask(visit).await;
    }

    let page = page(visit, visit.field("after")).await?;
    let mut jobs = Vec::<(&Listed, Work<'_>)>::new();
    for history in &page.entries {
        if let Some(current) = history.replacement()
            && (current.is_marker || visit.has("replaced"))
        {
            jobs.push((
                current,
                Box::pin(visit.s3.bring_back(visit.bucket(), history, visit.now_ms())),
            ));
        }
    }

    let next = Some(page.next.as_str()).filter(|next| !next.is_empty());
    batch::run_confirmed(visit, jobs).await?.answer(visit, "Restored", next)
}

async fn ask(visit: &Visit<'_>) -> PageResult {
    let (mut deleted, mut replaced, mut after) = (Vec::new(), Vec::new(), String::new());
    let mut current = Vec::new();
    for _ in 0..COUNTED_MAX / PAGE_MAX {
        let page = page(visit, &after).await?;
        for (object, fate) in page.entries.iter().filter_map(KeyHistory::object) {
            match fate {
                Fate::Deleted => deleted.push(object.clone()),
                Fate::Replaced => replaced.push(object.clone()),
                Fate::Unchanged => {}
            }
        }
        current.extend(page.entries.iter().filter_map(KeyHistory::replacement).cloned());
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    let since =
        at_ms(visit)?.map_or("at any time".to_owned(), |at_ms| format!("since {}", time(at_ms)));
    visit.confirm(&format!("Restore {}/{}?", visit.bucket(), visit.field("prefix")), "Restore", html! {
        p { "Deleted " (since) ": " (batch::amount(&deleted)) "." }
        @if visit.has("at") { (checkbox(&format!("Also restore overwritten objects: {}", batch::amount(&replaced)), "replaced", "yes", false)) }
        p { "Each object is restored as a copy of its earlier version. No object or version is deleted." }
        (confirmed::fields(visit, &current, &after))
    })
}

async fn page(visit: &Visit<'_>, after: &str) -> PageResult<Listing<KeyHistory>> {
    visit
        .s3
        .history(ListScope::tree(visit.bucket(), visit.field("prefix"), after), at_ms(visit)?)
        .await
}

fn at_ms(visit: &Visit<'_>) -> PageResult<Option<u64>> {
    visit
        .has("at")
        .then(|| {
            parse_time(visit.field("at"))
                .ok_or_else(|| Problem::input("Enter a time such as 2027-01-31T17:30."))
        })
        .transpose()
}
