//! `vaultaire site status`: shows the sites, and the replication lag in each direction between them.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Client;
use crate::output::{Output, table, time};

pub async fn show(client: &Client, output: Output) -> Result<(), Error> {
    let status = client.call(admin::GetSiteStatusRequest {}).await?;
    output.print(&to_json(&status), || in_words(&status))
}

fn to_json(status: &admin::GetSiteStatusResponse) -> Value {
    let site = |site: &admin::Site| {
        json!({
            "name": site.name,
            "url": site.url,
            "is_pending": site.is_pending,
            "problem": site.problem,
            "notes": site.notes,
        })
    };
    let direction = |lag: &admin::SiteLag| {
        json!({
            "from": lag.from,
            "to": lag.to,
            "pending_changes": lag.pending_changes,
            "change_lag_ms": lag.change_lag_ms,
            "pending_versions": lag.pending_versions,
            "version_lag_ms": lag.version_lag_ms,
            "blocked_versions": lag.blocked_versions,
            "copying_buckets": lag.copying_buckets,
            "note": lag.note,
            "agreed_at_ms": lag.agreed_at_ms,
            "differences": lag.differences,
        })
    };
    json!({
        "name": Some(&status.name).filter(|name| !name.is_empty()),
        "is_mirroring": status.is_mirroring,
        "sites": status.sites.iter().map(site).collect::<Vec<_>>(),
        "directions": status.directions.iter().map(direction).collect::<Vec<_>>(),
        "buckets": status.buckets.iter().map(bucket_json).collect::<Vec<_>>(),
    })
}

fn in_words(status: &admin::GetSiteStatusResponse) -> String {
    if status.name.is_empty() {
        return "this cluster is not a site; `vaultaire site token` makes it the first".to_owned();
    }

    let site = |site: &admin::Site| {
        let state = match site.problem.as_str() {
            "" if site.name == status.name => "this site",
            "" => "reachable",
            problem => problem,
        };
        vec![site.name.clone(), site.url.clone(), state.to_owned()]
    };
    let mut parts = vec![table(&["SITE", "URL", "STATE"], status.sites.iter().map(site))];
    if !status.directions.is_empty() {
        let header = [
            "FROM",
            "TO",
            "SETTINGS LAG",
            "PENDING",
            "OBJECT LAG",
            "PENDING",
            "LAST AGREED",
            "NOTE",
        ];
        parts.push(table(&header, status.directions.iter().map(direction_row)));
    }

    let is_default = |bucket: &&admin::SiteBucket| {
        status.is_mirroring && bucket.replicates_expiration && bucket.replicates_retention
    };
    let notable = status.buckets.iter().filter(|bucket| !is_default(bucket));
    let mut lines: Vec<String> = notable.map(bucket_line).collect();
    for site in &status.sites {
        lines.extend(site.notes.iter().map(|note| format!("at {}: {note}", site.name)));
    }
    parts.push(lines.join("\n"));
    parts.join("\n\n")
}

fn direction_row(lag: &admin::SiteLag) -> Vec<String> {
    let seconds = |ms: u64| format!("{}.{} s", ms / 1000, ms % 1000 / 100);
    let mut notes = Vec::new();
    if lag.copying_buckets > 0 {
        notes.push(format!("copying {} bucket(s)", lag.copying_buckets));
    }
    if lag.blocked_versions > 0 {
        notes.push(format!("{} version(s) failed, blocked or skipped", lag.blocked_versions));
    }
    if lag.differences > 0 {
        notes.push(format!("{} version(s) differ", lag.differences));
    }
    if !lag.note.is_empty() {
        notes.push(lag.note.clone());
    }

    vec![
        lag.from.clone(),
        lag.to.clone(),
        seconds(lag.change_lag_ms),
        lag.pending_changes.to_string(),
        seconds(lag.version_lag_ms),
        lag.pending_versions.to_string(),
        lag.agreed_at_ms.map_or_else(|| "-".to_owned(), time),
        notes.join("; "),
    ]
}

pub fn bucket_json(bucket: &admin::SiteBucket) -> Value {
    json!({
        "name": bucket.name,
        "is_excluded": bucket.is_excluded,
        "is_absent": bucket.is_absent,
        "replicates_expiration": bucket.replicates_expiration,
        "replicates_retention": bucket.replicates_retention,
    })
}

pub fn bucket_line(bucket: &admin::SiteBucket) -> String {
    let state = match (bucket.replicates_expiration, bucket.replicates_retention) {
        _ if bucket.is_excluded => {
            "is excluded from site replication; its other replication rules, if any, still apply"
        }
        _ if bucket.is_absent => "is no longer excluded, and replicates from any site that has it",
        (true, true) => "replicates with its expiration rules and its default retention",
        (true, false) => "replicates with its expiration rules",
        (false, true) => {
            "replicates with its default retention; its expiration rules and its deletions by version ID are local"
        }
        (false, false) => {
            "replicates; its expiration rules, its deletions by version ID and its default retention are local"
        }
    };
    format!("bucket {} {state}", bucket.name)
}
