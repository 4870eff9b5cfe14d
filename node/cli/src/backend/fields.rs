//! The fields of a backend, as all commands show them.

use serde_json::{Value, json};
use vaultaire_runtime::admin;

use crate::output::bare;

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
