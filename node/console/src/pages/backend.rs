//! The page of one backend, with its actions: drain it, reactivate it, declare it lost, and remove it.

use maud::html;
use vaultaire_runtime::admin::{self, BackendChange, BackendState};
use vaultaire_runtime::grpc::names::BACKENDS;

use crate::address::link;
use crate::html::parts::{button, facts, hidden, input, prose, table};
use crate::html::words::{counted, quoted, size, time, variant};
use crate::pages::storage;
use crate::person::ClusterRight;
use crate::problem::{PageResult, Problem};
use crate::s3::lists::SHOWN_MAX;
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let (backend, name) = (find(visit).await?, visit.field("name"));
    let step = |change: BackendChange, label| {
        visit.for_operators(button(
            &link(&visit.sibling("/storage/backend/change"), &[("change", change.as_str_name())]),
            label,
        ))
    };
    let held = format!("{} in {}", size(backend.live_bytes), counted(backend.live_blobs, "blob"));
    visit.page(name, &format!("vaultaire backend drain {0}\nvaultaire backend remove {0}", quoted(name)), html! {
        h1 { "Backend " (name) }
        div data-refresh="5" {
            @if !backend.problem.is_empty() { p.problem { (prose(&backend.problem)) } }
            @if let Some(deletion_guard) = backend.held_deletions {
                div.problem {
                    p { (size(deletion_guard.deleted_bytes)) " was deleted within an hour, so the mass-deletion guard holds further deletions until " (time(deletion_guard.until_ms)) "." }
                    (visit.for_operators(button(&visit.sibling("/storage/backend/release"), "Allow deletions…")))
                }
            }
            (facts(&[("Type", &backend.kind), ("Status", &variant(backend.state().as_str_name())), ("Object data", &held), ("File system", &storage::room(&backend))]))
        }
        (visit.for_operators(button(&visit.sibling("/storage/backend/check"), "Run health check")))
        h2 { "Repair or replace" }
        @if backend.state() == BackendState::Lost {
            p { "The backend is marked as lost. Start its node with an empty replacement disk. The backend leaves the list once no object refers to it." }
            (visit.for_operators(button(&visit.sibling("/storage/backend/lose"), "List lost objects")))
        } @else {
            p { "If the backend still works, drain it and then remove it. If it has failed, mark it as lost. Then start its node with the new disk." }
            div.row {
                @if backend.state() == BackendState::Draining {
                    (step(BackendChange::Remove, "Remove")) (step(BackendChange::Activate, "Reactivate"))
                } @else {
                    (step(BackendChange::Drain, "Drain…"))
                }
                (visit.for_operators(button(&visit.sibling("/storage/backend/lose"), "Mark as lost…")))
            }
        }
    })
}

pub async fn check(visit: &Visit<'_>) -> PageResult {
    visit.require(ClusterRight::Operate)?;
    let (probes, name) = (
        visit.ask(admin::CheckBackendRequest { name: resource(visit) }).await?.probes,
        visit.field("name"),
    );
    visit.page("Health check", &format!("vaultaire backend check {}", quoted(name)), html! {
        h1 { "Health check of " a href=(visit.sibling("/storage/backend")) { (name) } }
        (table(&["Probe", "Result", "Latency"], "", html! {
            @for probe in &probes {
                tr { th { (probe.operation) small { (prose(&probe.detail)) } } td { (variant(probe.outcome().as_str_name())) } td { (probe.duration_us / 1000) " ms" } }
            }
        }))
    })
}

pub async fn change(visit: &Visit<'_>) -> PageResult {
    let change = BackendChange::from_str_name(visit.field("change")).unwrap_or_default();
    let validate_only = change == BackendChange::Drain && !visit.is_confirmed();
    let request = admin::ChangeBackendRequest {
        name: resource(visit),
        change: change.into(),
        validate_only,
        ..Default::default()
    };
    let backend = visit.ask(request).await?.backend.unwrap_or_default();
    if validate_only {
        return visit.confirm(&format!("Drain {}?", visit.field("name")), "Drain", html! {
            p { "The backend accepts no new data, and " (size(backend.live_bytes)) " move to other backends. Objects stay readable. A cloud provider charges for the egress." }
        });
    }
    let to = if change == BackendChange::Remove {
        "/storage".to_owned()
    } else {
        visit.sibling("/storage/backend")
    };
    visit.done(
        &to,
        if change == BackendChange::Drain { "The backend is draining." } else { "Done." },
    )
}

pub async fn lose(visit: &Visit<'_>) -> PageResult {
    visit.require(ClusterRight::Operate)?;
    let (backend, name) = (find(visit).await?, visit.field("name"));
    if visit.is_confirmed() {
        // Without this, the server refuses a backend that answers or has the only copy of something.
        let accepted_losses = visit.number("losses")?.filter(|_| visit.text("typed") == name);
        visit
            .ask(admin::ChangeBackendRequest {
                name: resource(visit),
                change: BackendChange::Lose.into(),
                accepted_losses,
                ..Default::default()
            })
            .await?;
        return visit.done(
            "/storage",
            "The backend is marked as lost. Its data is being re-replicated from the remaining copies.",
        );
    }
    let request =
        admin::ListLossesRequest { name: resource(visit), check_all: false, with_summary: true };
    let mut stream = visit.ask(request).await?;
    let mut count = 0;
    let mut unchecked = 0;
    let mut first = Vec::new();
    while let Some(loss) = stream.message().await? {
        if let Some(summary) = loss.summary {
            unchecked = summary.unchecked_blobs + summary.size_only_blobs;
            continue;
        }
        count += u64::from(loss.remote.is_empty());
        first.extend((loss.remote.is_empty() && first.len() < SHOWN_MAX).then_some(loss));
    }
    let none = if unchecked == 0 {
        "All data on this backend has a copy elsewhere."
    } else {
        "No data on this backend is known to lack a copy elsewhere."
    };
    let losses = html! {
        @if count > 0 { p.problem { "Data without another copy: " (counted(count, "blob")) "." } }
        @if unchecked > 0 {
            p { "The other copies of " (counted(unchecked, "blob")) " were not read. If the disk becomes readable again, run " code { "vaultaire backend recover" } " before you erase it." }
        }
        (table(&["Object without another copy", "Size"], none, html! {
            @for loss in &first { tr { th { bdi { (loss.bucket) "/" (loss.object_key) } small { (loss.doubt) } } td { (size(loss.size_bytes)) } } }
        }))
    };
    match backend.state() {
        BackendState::Lost => visit.page("Lost objects", &format!("vaultaire backend losses {}", quoted(name)), html! { h1 { "Objects lost with " (name) } (losses) }),
        _ => visit.confirm(&format!("Permanently mark {name} as lost?"), "Mark as lost", html! {
            (losses) (hidden("losses", &count.to_string()))
            (input("Backend name (required if the backend still responds or data would be lost)", "typed", ""))
        }),
    }
}

pub async fn release(visit: &Visit<'_>) -> PageResult {
    if !visit.is_confirmed() {
        return visit.confirm("Allow the held deletions?", "Allow deletions", html! {
            p { "For one hour, this node erases the data of all deleted objects on this backend. This cannot be undone." }
        });
    }
    visit.ask(admin::ReleaseBackendRequest { name: resource(visit), ..Default::default() }).await?;
    visit.done(
        &visit.sibling("/storage/backend"),
        "The mass-deletion guard is suspended for one hour.",
    )
}

async fn find(visit: &Visit<'_>) -> PageResult<admin::Backend> {
    let found =
        storage::backends(visit).await?.into_iter().find(|backend| backend.name == resource(visit));
    found.ok_or_else(|| {
        Problem::absent("No backend has this name. It may have been removed or marked as lost.")
    })
}

fn resource(visit: &Visit<'_>) -> String {
    format!("{BACKENDS}{}", visit.field("name"))
}
