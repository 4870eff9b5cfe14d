//! The fields of a backend, as all commands show them.

use serde_json::{Value, json};
use vaultaire_runtime::admin;

use crate::output::{bare, bytes, table, time};

pub fn to_json(backend: &admin::Backend) -> Value {
    json!({
        "name": bare(&backend.name),
        "full_name": bare(&backend.full_name),
        "backend_id": backend.backend_id,
        "kind": backend.kind,
        "node": backend.node,
        "tier": bare(&backend.tier),
        "path": (!backend.path.is_empty()).then_some(&backend.path),
        "state": state(backend),
        "live_blobs": backend.live_blobs,
        "live_bytes": backend.live_bytes,
        "configured": backend.configured,
        "problem": backend.problem,
        "held_deletions": backend.held_deletions.as_ref().map(held_to_json),
        "released_until_ms": backend.released_until_ms,
        "free_bytes": backend.free_bytes,
        "total_bytes": backend.total_bytes,
    })
}

fn held_to_json(held: &admin::HeldDeletions) -> Value {
    json!({
        "shards": held.shards,
        "live_bytes": held.live_bytes,
        "allowed_bytes": held.allowed_bytes,
        "deleted_bytes": held.deleted_bytes,
        "until_ms": held.until_ms,
    })
}

pub fn state(backend: &admin::Backend) -> &'static str {
    match backend.state() {
        admin::BackendState::Active => "active",
        admin::BackendState::Draining => "draining",
        admin::BackendState::Lost => "lost",
        admin::BackendState::Unspecified => "unknown",
    }
}

pub fn rows(backends: &[admin::Backend]) -> String {
    let has_paths = backends.iter().any(|backend| !backend.path.is_empty());

    let rows = backends.iter().map(|backend| {
        let mut cells = vec![
            bare(&backend.name).to_owned(),
            backend.kind.clone(),
            backend.node.map(|node| node.to_string()).unwrap_or_default(),
            state(backend).to_owned(),
            backend.live_blobs.to_string(),
            bytes(backend.live_bytes),
            backend.free_bytes.map_or_else(|| "-".to_owned(), bytes),
            if backend.configured { "yes".to_owned() } else { "no".to_owned() },
        ];
        cells.extend(has_paths.then(|| backend.path.clone()));
        cells.push(notes(backend));
        cells
    });

    let mut header = vec!["NAME", "KIND", "NODE", "STATE", "BLOBS", "SIZE", "FREE", "CONFIGURED"];
    header.extend(has_paths.then_some("PATH"));
    header.push("NOTES");
    table(&header, rows)
}

/// The problems of a backend, with what to do about them.
fn notes(backend: &admin::Backend) -> String {
    let mut notes = Vec::new();
    if !backend.problem.is_empty() {
        notes.push(backend.problem.clone());
    }
    if let Some(held) = &backend.held_deletions {
        notes.push(format!(
            "the mass-deletion guard blocks deletions in {} shard(s) until {}: {} of the hourly \
             limit of {} were deleted; if this is intended, run \
             `vaultaire backend allow-deletions {}`",
            held.shards,
            time(held.until_ms),
            bytes(held.deleted_bytes),
            bytes(held.allowed_bytes),
            bare(&backend.name),
        ));
    }
    if backend.keeps_bytes {
        notes.push(format!(
            "deletions are paused until `vaultaire tier evacuate {}` completes",
            bare(if backend.tier.is_empty() { &backend.name } else { &backend.tier })
        ));
    }
    if let Some(until_ms) = backend.released_until_ms {
        notes.push(format!("the mass-deletion guard is suspended until {}", time(until_ms)));
    }
    notes.join("; ")
}
