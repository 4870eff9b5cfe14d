//! Finds objects by a part of their path. No index knows that, so it reads lists, some at a time.

use maud::{Markup, html};

use crate::html::parts::{breadcrumbs, hidden, object_link, question, table};
use crate::html::words::{quoted, s3_url, size, time};
use crate::problem::Outcome;
use crate::s3::lists::{ListScope, Listed, SHOWN_MAX};
use crate::visit::Visit;

/// How many pages of lists one request reads.
const PAGES_MAX: usize = 30;

/// The most buckets that S3 lists at once.
const BUCKETS_MAX: usize = 10_000;

#[derive(Default)]
struct Findings {
    objects: Vec<(String, Listed)>,
    unread_buckets: Vec<String>,
    /// A bucket, a slash and a key. Empty: all was read.
    stopped_at: String,
}

/// It searches in the folder of the page, or in all buckets.
pub fn field(visit: &Visit<'_>) -> Markup {
    question(
        "/search",
        "Find",
        html! {
            (hidden("bucket", visit.bucket())) (hidden("prefix", visit.field("prefix")))
            label { "Part of a path" input type="search" name="text" value=(visit.field("text")) required; }
        },
    )
}

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let Findings { objects, unread_buckets, stopped_at } = search(visit).await?;
    let place =
        s3_url(if visit.has("bucket") { visit.bucket() } else { "BUCKET" }, visit.field("prefix"));
    visit.page("Find", &format!("aws s3 ls --recursive {place} | grep -iF -e {}", quoted(&visit.text("text"))), html! {
        @if visit.has("bucket") { (breadcrumbs(visit.bucket(), visit.field("prefix"))) } @else { h1 { "Find in all your buckets" } }
        (field(visit))
        (table(&["Object", "Size", "Written"], if stopped_at.is_empty() { "Nothing was found." } else { "Nothing so far." }, html! {
            @for (bucket, object) in &objects {
                tr { th { a href=(object_link(bucket, &object.key)) { bdi { (bucket) "/" (object.key) } } } td { (size(object.size_bytes)) } td { (time(object.modified_ms)) } }
            }
        }))
        @if !unread_buckets.is_empty() { p.problem { "These could not be listed: " (unread_buckets.join(", ")) } }
        @if !stopped_at.is_empty() {
            p { "Searched as far as " bdi { (stopped_at) } }
            a.button href=(visit.target_with(&[("after", &stopped_at)])) data-go-on[objects.is_empty() && unread_buckets.is_empty()] { "Search on" }
        }
    })
}

async fn search(visit: &Visit<'_>) -> Outcome<Findings> {
    let (first, after) = visit.field("after").split_once('/').unwrap_or_default();
    let mut buckets = if visit.has("bucket") {
        vec![visit.bucket().to_owned()]
    } else {
        visit.s3.buckets("", BUCKETS_MAX).await?.0
    };
    buckets.retain(|bucket| bucket.as_str() >= first);
    let (wanted, mut found, mut pages) =
        (visit.text("text").to_lowercase(), Findings::default(), 0..PAGES_MAX);
    for bucket in buckets {
        let mut next = Some(if bucket == first { after } else { "" }.to_owned());
        while let Some(after) = next {
            if pages.next().is_none() {
                return Ok(Findings { stopped_at: format!("{bucket}/{after}"), ..found });
            }
            let page =
                visit.s3.objects(ListScope::tree(&bucket, visit.field("prefix"), &after)).await;
            let page =
                page.inspect_err(|_| found.unread_buckets.push(bucket.clone())).unwrap_or_default();
            for object in page
                .entries
                .into_iter()
                .filter(|object| object.key.to_lowercase().contains(&wanted))
            {
                let stopped_at = format!("{bucket}/{}", object.key);
                found.objects.push((bucket.clone(), object));
                if found.objects.len() == SHOWN_MAX {
                    return Ok(Findings { stopped_at, ..found });
                }
            }
            next = Some(page.next).filter(|key| !key.is_empty());
        }
    }
    Ok(found)
}
