//! The first page: what is wrong, each with its next step, and then how much there is.

use maud::{Markup, html};
use vaultaire_server::admin;

use crate::html::frame;
use crate::html::parts::{button, figure, named_link, or_why_not, prose};
use crate::html::words::{bare, counted, grouped, size, time};
use crate::pages::{activity, buckets, costs, inventories, search};
use crate::problem::Outcome;
use crate::visit::Visit;

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let cluster = if visit.may_view() {
        or_why_not(cluster(visit).await)
    } else {
        html! { h1 { "Your buckets" } }
    };
    // The script asks only for the part that changes.
    let buckets = if frame::is_for_script(visit) {
        html! {}
    } else {
        buckets::list(visit).await
    };
    visit.page(
        "Home",
        if visit.may_view() { "vaultaire info" } else { "aws s3 ls" },
        html! {
            div data-refresh=[visit.may_view().then_some(30)] { (cluster) }
            @if visit.may_view() { h2 { "Buckets" } }
            (search::field(visit))
            (buckets)
        },
    )
}

async fn cluster(visit: &Visit<'_>) -> Outcome<Markup> {
    let info = visit.ask(admin::GetInfoRequest {}).await?;
    let mut troubles = of_nodes(visit, &info);
    let figures = figures(visit, &mut troubles)
        .await
        .map_err(|problem| troubles.push((problem.message, html! {})));
    Ok(html! {
        h1 { @match troubles.len() { 0 => "All is well", 1 => "One thing needs you", many => { (many) " things need you" } } }
        @for (sentence, step) in &troubles { div.problem { p { (prose(sentence)) } (step) } }
        (figures.unwrap_or_default())
    })
}

/// A sentence, and what mends it.
type Trouble = (String, Markup);

async fn figures(visit: &Visit<'_>, troubles: &mut Vec<Trouble>) -> Outcome<Markup> {
    let status = visit.ask(admin::GetStatusRequest {}).await?;
    troubles.extend(status.backends.iter().filter_map(of_backend));
    if status.events_lost > 0 {
        troubles.push((
            format!("Webhooks or databases have missed {}.", counted(status.events_lost, "change")),
            look("/activity", "See the webhooks"),
        ));
    }
    troubles.extend(
        inventories::troubles(visit)
            .await?
            .into_iter()
            .map(|sentence| (sentence, look(inventories::PATH, "See why"))),
    );
    let tiers = visit.ask(admin::ListTiersRequest {}).await?;
    if let Some(since_ms) = tiers.paused_since_ms {
        troubles.push((
            format!("Moves between tiers are paused since {}.", time(since_ms)),
            press(visit, "/activity/moves", "Resume moves"),
        ));
    }
    for link in visit
        .ask(admin::GetReplicationStatusRequest::default())
        .await?
        .links
        .iter()
        .filter(|link| !link.note.is_empty())
    {
        troubles.push((
            format!("{} to {}: {}", bare(&link.bucket), link.remote, link.note),
            look("/storage/regions", "See the regions"),
        ));
    }
    let (underway, money) =
        (activity::underway(visit, &tiers).await?, costs::figures(visit, &tiers).await);
    let counts = status.counts.unwrap_or_default();
    Ok(html! {
        div.figures {
            (figure(&grouped(counts.objects), "objects"))
            (figure(&size(counts.size_bytes), &format!("on {}", counted(status.nodes.into(), "node"))))
            (money)
        }
        (underway)
    })
}

fn of_nodes(visit: &Visit<'_>, info: &admin::GetInfoResponse) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    for node in &info.nodes {
        let silence = (!node.error.is_empty())
            .then(|| format!("Node {} does not answer: {}", node.node_name, node.error));
        let own = node.problems.iter().map(|problem| format!("Node {}: {problem}", node.node_name));
        troubles.extend(
            silence
                .into_iter()
                .chain(own)
                .map(|sentence| (sentence, look("/storage", "See nodes and disks"))),
        );
    }
    troubles.extend(info.deletions_paused_since_ms.map(|since_ms| match info.has_unknown {
        true => ("The cluster was recovered or restored. No bytes are deleted until `vaultaire catalog reconcile` has looked through them.".to_owned(), html! {}),
        false => (format!("Deletions are paused since {}, so disks only fill.", time(since_ms)), press(visit, "/activity/deletions", "Resume deletions")),
    }));
    troubles
}

fn of_backend(backend: &admin::Backend) -> Option<Trouble> {
    let why = match backend.problem.as_str() {
        _ if backend.state() == admin::BackendState::Lost => {
            "it is lost, and not all that it held has another copy yet"
        }
        "" => backend.held_deletions.map(|_| "the safety brake holds deletions back")?,
        problem => problem,
    };
    let name = bare(&backend.name);
    Some((format!("Backend {name}: {why}"), look(&named_link("/storage/backend", name), "Mend it")))
}

fn look(to: &str, label: &str) -> Markup {
    html! { a.button href=(to) { (label) } }
}

fn press(visit: &Visit<'_>, target: &str, label: &str) -> Markup {
    html! { @if visit.may_operate() { (button(target, label)) } }
}
