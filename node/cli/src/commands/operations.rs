//! `vaultaire operations`: lists long-running operations, and waits for them like `--wait`.

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::OPERATIONS;

use crate::client::operations::{kind, unit, wait};
use crate::client::{Client, Target};
use crate::output::{Output, bare, print_note, table};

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

fn note(operation: &admin::Operation) -> &str {
    if operation.done && operation.kind() == admin::OperationKind::Evacuate {
        return "repeat `vaultaire tier evacuate` to write the manifest and free the source tier";
    }
    &operation.problem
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
