//! Waits for a long-running operation, and shows its progress.

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::applied;
use crate::client::{Client, refused};
use crate::output::{Output, bare};

const BAR: &str = "{msg} {wide_bar} {pos}/{len} {prefix}, {per_sec}, {eta} left";

/// Waits for the end of an operation, and returns its last state.
pub async fn wait(client: Client, output: Output, name: &str) -> Result<admin::Operation, Error> {
    watch(client, output, name).await.inspect_err(|_| {
        let name = bare(name);
        let advice = format!("the operation continues; run `vaultaire operations wait {name}`");
        applied::stopped_before([format!("wait for operation {name}")], &advice);
    })
}

async fn watch(client: Client, output: Output, name: &str) -> Result<admin::Operation, Error> {
    let bar = output.bar(BAR, 0);
    let request = admin::WatchOperationRequest { name: name.to_owned() };
    let mut updates = client.call(request).await?;
    while let Some(operation) = updates.message().await.map_err(refused)? {
        if operation.done {
            bar.finish_and_clear();
            return Ok(operation);
        }
        let left = operation.left.unwrap_or_default();
        let all = bar.length().unwrap_or_default().max(left);
        bar.set_message(kind(&operation));
        bar.set_prefix(unit(&operation));
        bar.set_length(all);
        bar.set_position(all.saturating_sub(left));
    }
    bar.finish_and_clear();
    let name = bare(name);
    Err(Error::interrupted(format!(
        "the node stopped before {name} completed; the operation continues: run \
         `vaultaire operations wait {name}` against another node"
    )))
}

pub fn kind(operation: &admin::Operation) -> &'static str {
    match operation.kind() {
        admin::OperationKind::Join => "join",
        admin::OperationKind::SetRole => "role change",
        admin::OperationKind::Remove => "removal",
        admin::OperationKind::Drain => "drain",
        admin::OperationKind::CopyAgain => "rebuild",
        admin::OperationKind::Verify => "verification",
        admin::OperationKind::Evacuate => "evacuation",
        admin::OperationKind::CutOver => "cutover",
        admin::OperationKind::Unspecified => "-",
    }
}

pub fn unit(operation: &admin::Operation) -> &'static str {
    match operation.unit() {
        admin::OperationUnit::Entries => "entries",
        admin::OperationUnit::Blobs => "blobs",
        admin::OperationUnit::Unspecified => "",
    }
}
