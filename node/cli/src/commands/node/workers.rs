//! `vaultaire node workers`: the background work of one node.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::{Client, Target};
use crate::output::{Output, bare, table};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the background workers of the node (the default).
    List,
    /// Start the next step of a worker now, instead of after its pause.
    ///
    /// A step does only work that is due and that this node is responsible for. Schedules, grace
    /// periods and paused deletions still apply. Errors in the step are written to the node's log.
    /// To check stored data now, use `vaultaire verify`.
    Run(RunArgs),
}

#[derive(Debug, clap::Args)]
struct RunArgs {
    /// The worker, as `vaultaire node workers` lists it.
    name: String,
    /// Wait until the step has ended.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this time. The step continues.
    #[arg(long, default_value = "10m", value_parser = humantime::parse_duration, requires = "wait")]
    timeout: Duration,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        None | Some(Command::List) => list(&client, output).await,
        Some(Command::Run(args)) => run_step(&client, args, output).await,
    }
}

async fn run_step(client: &Client, args: RunArgs, output: Output) -> Result<(), Error> {
    let RunArgs { name, wait, timeout } = args;

    let request_and_wait = async {
        let requested = client.call(admin::RunWorkerRequest { name: name.clone() }).await?;
        if wait {
            wait_for_step(client, &name, &requested).await?;
        }
        Ok::<_, Error>(requested)
    };
    let requested = tokio::time::timeout(timeout, request_and_wait).await.map_err(|_| {
        Error::Unmet(format!(
            "timed out after {} waiting for worker {name}; `vaultaire node workers` shows how long the worker has been busy",
            humantime::format_duration(timeout)
        ))
    })??;

    let node = bare(&requested.node);
    let step = requested.step;
    output.print(&json!({ "node": node, "name": name, "step": step, "ended": wait }), || {
        let state = if wait { "has ended" } else { "was requested" };
        format!("Step {step} of worker {name} on node {node} {state}. A step may do part of the work, or nothing if none is due.")
    })
}

async fn wait_for_step(
    client: &Client,
    name: &str,
    requested: &admin::RunWorkerResponse,
) -> Result<(), Error> {
    loop {
        let listed = client.call(admin::ListWorkersRequest {}).await?;
        if listed.node != requested.node {
            return Err(Error::Unmet(
                "several nodes answer at this address; pass the address of one node to --admin"
                    .to_owned(),
            ));
        }

        if let Some(worker) = listed.workers.iter().find(|worker| worker.name == name) {
            if worker.panics > requested.panics {
                return Err(Error::Unmet(format!(
                    "worker {name} panicked; please report this bug with the node's log"
                )));
            }
            if worker.steps >= requested.step {
                return Ok(());
            }
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn list(client: &Client, output: Output) -> Result<(), Error> {
    let listed = client.call(admin::ListWorkersRequest {}).await?;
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
