//! `vaultaire operations`: lists long-running operations, and waits for them like `--wait`.

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::OPERATIONS;

use crate::applied;
use crate::client::{Client, Target, refused};
use crate::output::{Output, bare, print_note, table};

const BAR: &str = "{msg} {wide_bar} {pos}/{len} {prefix}, {per_sec}, {eta} left";

/// List, wait for or cancel long-running operations.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List operations in progress.
    List,
    /// Wait for an operation to complete, showing its progress.
    Wait {
        /// The operation, as shown by `list`, such as nodes/4.
        name: String,
    },
    /// Stop a verification, an evacuation or a cutover.
    Cancel {
        /// The operation, as shown by `list`, such as verifications/81.
        name: String,
    },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        None | Some(Command::List) => list(client, output).await,
        Some(Command::Wait { name }) => {
            let operation = wait(client, output, &format!("{OPERATIONS}{name}")).await?;
            if !operation.problem.is_empty() {
                return Err(Error::Unmet(format!("{name}: {}", operation.problem)));
            }

            if !note(&operation).is_empty() {
                print_note(note(&operation));
            }
            if name.starts_with("verifications/") {
                print_note("`vaultaire verify --attach` shows the result of the last verification");
            }
            output.print(&to_json(&operation), || format!("{name}: done"))
        }
        Some(Command::Cancel { name }) => {
            client
                .call(admin::CancelOperationRequest { name: format!("{OPERATIONS}{name}") })
                .await?;
            if name.starts_with("evacuations/") {
                print_note(
                    "its queued moves are withdrawn by another operation: see `vaultaire operations`",
                );
            }
            output.print(&json!({ "operation": name }), || format!("{name}: cancelled"))
        }
    }
}

async fn list(client: Client, output: Output) -> Result<(), Error> {
    let request = admin::ListOperationsRequest {};
    let listed = client.call(request).await?.operations;
    let value = json!({ "operations": listed.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || {
        if listed.is_empty() {
            return "no operations are in progress".to_owned();
        }
        let rows = listed.iter().map(|operation| {
            vec![
                bare(&operation.name).to_owned(),
                kind(operation).to_owned(),
                bare(&operation.subject).to_owned(),
                operation.left.map_or_else(|| "-".to_owned(), |left| left.to_string()),
                unit(operation).to_owned(),
                note(operation).to_owned(),
            ]
        });
        table(&["OPERATION", "TYPE", "RESOURCE", "REMAINING", "", ""], rows)
    })
}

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
    Err(Error::Admin(format!(
        "the node stopped before {name} completed; the operation continues: run \
         `vaultaire operations wait {name}` against another node"
    )))
}

fn kind(operation: &admin::Operation) -> &'static str {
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

fn note(operation: &admin::Operation) -> &str {
    if operation.done && operation.kind() == admin::OperationKind::Evacuate {
        return "repeat `vaultaire evacuate` to write the manifest and free the source tier";
    }
    &operation.problem
}

fn unit(operation: &admin::Operation) -> &'static str {
    match operation.unit() {
        admin::OperationUnit::Entries => "entries",
        admin::OperationUnit::Blobs => "blobs",
        admin::OperationUnit::Unspecified => "",
    }
}

fn to_json(operation: &admin::Operation) -> Value {
    json!({
        "operation": bare(&operation.name),
        "kind": operation.kind().as_str_name().trim_start_matches("OPERATION_KIND_").to_lowercase(),
        "subject": operation.subject,
        "done": operation.done,
        "left": operation.left,
        "unit": unit(operation),
        "problem": operation.problem,
    })
}
