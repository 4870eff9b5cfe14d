//! The cost pages: where storage costs arise, down to single objects, and how much tiering has saved.

use maud::{Html, html};
use vaultaire_data::pricing::month_nano_usd;
use vaultaire_learner::page::savings::content;
use vaultaire_proto::tier_prices::PriceClass;
use vaultaire_runtime::admin;
use vaultaire_server::observe::http::savings_page;

use crate::address::link;
use crate::html::demo;
use crate::html::parts::{button, object_link, table, tabs, unit};
use crate::html::words::{money, s3_url, size};
use crate::pages::{bucket_frame, tiers};
use crate::person::ClusterRight;
use crate::problem::PageResult;
use crate::visit::Visit;

const PAGES: [(&str, &str); 2] = [("Storage costs", "/costs"), ("Savings", "/costs/savings")];

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let (bucket, prefix, is_in_bucket) =
        (visit.bucket(), visit.field("prefix"), visit.has("bucket"));
    let request = is_in_bucket.then(|| admin::MeasureCostsRequest {
        bucket: visit.bucket_resource(),
        prefix: prefix.to_owned(),
        only_compressed: false,
    });
    let admin::MeasureCostsResponse { costs, stopped_at, site_deleted, backup_retained } =
        visit.ask(request.unwrap_or_default()).await?;
    let scale = demo::scale(demo::current(visit));
    let below = |name: &str| match (is_in_bucket, format!("{prefix}{name}")) {
        (false, _) => link("/costs", &[("bucket", name)]),
        (true, key) if name.ends_with('/') => {
            link("/costs", &[("bucket", bucket), ("prefix", &key)])
        }
        (true, key) => object_link(bucket, &key),
    };
    let heading = if is_in_bucket {
        bucket_frame::heading(visit).await?
    } else {
        html! { h1 { "Costs" } (tabs(visit.path(), &PAGES)) }
    };

    visit.page("Costs", &format!("vaultaire costs {}", if is_in_bucket { s3_url(bucket, prefix) } else { String::new() }), html! {
        (heading)
        p { "Monthly storage cost of all versions and copies, most expensive first. Request charges are not included." }
        @if costs.iter().any(|cost| cost.month_nano_usd.is_none()) { p.problem { a href="/storage/tiers" { "Set tier prices" } " to see costs." } }
        @if !stopped_at.is_empty() { p.problem { "The totals include only keys up to " bdi { (stopped_at) } ". Open a smaller folder." } }
        (table(&["Name", "Size", "Monthly cost"], "No objects.", html! {
            @for cost in &costs {
                tr {
                    th { a href=(below(&cost.name)) { bdi { @if cost.name.is_empty() { "(the folder itself)" } (cost.name) } } }
                    td { (size(cost.size_bytes.saturating_mul(scale.into()))) }
                    td { @if let Some(month) = cost.month_nano_usd { @if cost.is_estimate { "about " } (money(month.saturating_mul(scale.into()))) (unit("per month")) } }
                }
            }
        }))
        (omitted(site_deleted.as_ref(), "deleted versions that this site keeps", scale))
        (omitted(backup_retained.as_ref(), "deleted data that backups retain", scale))
    })
}

/// States the stored data that the table omits. An amount that was not reported is not zero.
fn omitted(cost: Option<&admin::StorageCost>, subject: &str, scale: u32) -> Html {
    let Some(cost) = cost else {
        return html! { p { "Not included: any " (subject) "." } };
    };

    html! {
        @if cost.size_bytes > 0 {
            p {
                "Not included: " @if cost.is_estimate { "about " } (size(cost.size_bytes.saturating_mul(scale.into()))) " of " (subject)
                @if let Some(month) = cost.month_nano_usd { ", for " (money(month.saturating_mul(scale.into()))) " per month" }
                "."
            }
        }
    }
}

pub async fn savings(visit: &Visit<'_>) -> PageResult {
    visit.require(ClusterRight::View)?;
    let content = savings_page(&visit.console.admin.planner, content).await?;
    visit.page(
        "Savings",
        "vaultaire costs savings",
        html! {
            (tabs(visit.path(), &PAGES))
            div.savings data-refresh=[demo::refresh_s(visit)] { (Html::from_already_escaped(content)) }
            @if visit.may_operate() { (button("/costs/plan", "Run tiering planner")) }
        },
    )
}

pub async fn plan(visit: &Visit<'_>) -> PageResult {
    visit.ask(admin::RunLearnerRequest { compare: false }).await?;
    visit.done("/costs/savings", "The tiering plan is updated.")
}

/// The storage cost of all tiers for a month. None: a tier with data has no price.
pub async fn monthly_nano_usd(visit: &Visit<'_>, listed: &admin::ListTiersResponse) -> Option<i64> {
    let book = tiers::book(visit).await.ok()?;
    if book.is_none() && listed.tiers.iter().all(|tier| tier.price.is_empty()) {
        return None;
    }

    let of_tier = |tier: &admin::Tier| {
        let class = PriceClass::find(book.as_ref(), &tier.price)?;
        Some(month_nano_usd(&class.book, class.tier(), tier.live_bytes))
    };
    listed.tiers.iter().filter(|tier| tier.live_bytes > 0).map(of_tier).sum()
}
