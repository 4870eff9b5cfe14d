//! `vaultaire workers`: the background work of one node.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_server::admin;

use crate::client::Target;
use crate::output::{Output, bare, table};

pub async fn run(target: Target, output: Output) -> Result<(), Error> {
    let listed = target.connect().await?.call(admin::ListWorkersRequest {}).await?;
    let workers: Vec<_> = listed.workers.iter().map(to_json).collect();
    output.print(&json!({ "node": bare(&listed.node), "workers": workers }), || {
        let header = ["WORKER", "PAUSE", "STEPS", "LAST STEP", "BUSY FOR", "PANICS"];
        table(&header, listed.workers.iter().map(row))
    })
}

fn to_json(worker: &admin::Worker) -> serde_json::Value {
    json!({
        "name": worker.name,
        "pause_ms": worker.pause_ms,
        "steps": worker.steps,
        "panics": worker.panics,
        "last_step_ms": worker.last_step_ms,
        "busy_ms": worker.busy_ms,
    })
}

fn row(worker: &admin::Worker) -> Vec<String> {
    let time = |ms: Option<u64>| match ms {
        Some(ms) => humantime::format_duration(Duration::from_millis(ms)).to_string(),
        None => "-".to_owned(),
    };
    vec![
        worker.name.clone(),
        time(Some(worker.pause_ms)),
        worker.steps.to_string(),
        time(worker.last_step_ms),
        time(worker.busy_ms),
        worker.panics.to_string(),
    ]
}
