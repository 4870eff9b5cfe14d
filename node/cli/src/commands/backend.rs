//! `vaultaire backend`: lists, tests, drains and removes backends, and releases held deletions.

mod life;
mod losses;
mod recover;
mod unpack;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::BACKENDS;

use crate::client::{Client, NodeArgs};
use crate::commands::backend::life::ChangeOptions;
use crate::output::backends::{rows, to_json};
use crate::output::{Output, table, time};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List backends with their state and usage.
    List,
    /// Test every operation on a backend with temporary data.
    Check { name: String },
    /// Suspend this node's mass-deletion guard on a backend for one hour.
    #[command(alias = "release")]
    AllowDeletions { name: String },
    /// Stop writing to a backend, and move its data to other backends.
    Drain {
        name: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Return a draining or failing backend to service.
    Activate {
        name: String,
        /// Validate the request without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Postpone the rebuild of unreachable disks during planned work.
    Maintenance {
        /// From now, such as 2h. 0s ends the maintenance window.
        #[arg(value_parser = humantime::parse_duration)]
        duration: Duration,
    },
    /// Remove an empty or lost backend.
    Remove {
        name: String,
        /// The backend is permanently lost: rebuild its data from other copies.
        #[arg(long)]
        lost: bool,
        /// Proceed even if the backend is reachable and up to this many blobs have no other copy.
        #[arg(long, value_name = "BLOBS", requires = "lost")]
        accept_loss: Option<u64>,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// List the objects that have no copy outside a backend.
    Losses {
        name: String,
        /// Read all other copies, not only the first GiB.
        #[arg(long)]
        check_all: bool,
    },
    /// Copy the objects that have no intact copy from a disk that was declared lost.
    Recover {
        /// The lost disk, such as hot@3#7.
        name: String,
        /// The disk's directory on the node that receives the command. It is only read.
        #[arg(long, value_name = "DIRECTORY")]
        from: PathBuf,
    },
    /// List or extract the blobs of a pack file, offline.
    Unpack(unpack::Args),
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::List => list(args.target.connect().await?, output).await,
        Command::Check { name } => check(args.target.connect().await?, output, &name).await,
        Command::AllowDeletions { name } => {
            release(args.target.connect().await?, output, &name).await
        }
        Command::Drain { name, options } => {
            let request = life::request(&name, admin::BackendChange::Drain);
            life::change(&args.target, output, request, options).await
        }
        Command::Activate { name, dry_run } => {
            let request = life::request(&name, admin::BackendChange::Activate);
            life::change(&args.target, output, request, ChangeOptions { dry_run, wait: false })
                .await
        }
        Command::Remove { name, lost, accept_loss, options } => {
            let to = if lost { admin::BackendChange::Lose } else { admin::BackendChange::Remove };
            let accepted_losses = accept_loss;
            let request =
                admin::ChangeBackendRequest { accepted_losses, ..life::request(&name, to) };
            life::change(&args.target, output, request, options).await
        }
        Command::Maintenance { duration } => {
            set_maintenance(args.target.connect().await?, output, duration).await
        }
        Command::Unpack(args) => unpack::run(args, output),
        Command::Losses { name, check_all } => {
            losses::list(args.target.connect().await?, output, &name, check_all).await
        }
        Command::Recover { name, from } => {
            recover::run(args.target.connect().await?, output, &name, &from).await
        }
    }
}

async fn set_maintenance(client: Client, output: Output, duration: Duration) -> Result<(), Error> {
    let request = admin::SetMaintenanceRequest { duration_ms: millis(duration) };
    let until_ms = client.call(request).await?.until_ms;

    output.print(&json!({ "until_ms": until_ms }), || match until_ms {
        Some(until_ms) => format!("unreachable disks are not rebuilt until {}", time(until_ms)),
        None => "the maintenance window has ended".to_owned(),
    })
}

async fn list(client: Client, output: Output) -> Result<(), Error> {
    let request = admin::ListBackendsRequest::default();
    let backends = client.call(request).await?.backends;
    let value = json!({ "backends": backends.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || rows(&backends))
}

async fn check(client: Client, output: Output, name: &str) -> Result<(), Error> {
    let request = admin::CheckBackendRequest { name: format!("{BACKENDS}{name}") };
    let probes = client.call(request).await?.probes;
    let broken =
        probes.iter().filter(|probe| probe.outcome() == admin::ProbeOutcome::Failed).count();
    let value = json!({
        "backend": name,
        "ok": broken == 0,
        "probes": probes.iter().map(probe_to_json).collect::<Vec<_>>(),
    });
    output.print(&value, || {
        let rows = probes.iter().map(|probe| {
            vec![
                probe.operation.clone(),
                outcome(probe).to_owned(),
                format!(
                    "{:.2} ms",
                    f64::from(u32::try_from(probe.duration_us).unwrap_or(u32::MAX)) / 1000.0
                ),
                probe.detail.clone(),
            ]
        });
        table(&["OPERATION", "OUTCOME", "DURATION", "DETAIL"], rows)
    })?;
    match broken {
        0 => Ok(()),
        broken => Err(Error::Problem(format!(
            "backend {name} failed {broken} of {} operations",
            probes.len()
        ))),
    }
}

async fn release(client: Client, output: Output, name: &str) -> Result<(), Error> {
    let request = admin::ReleaseBackendRequest {
        name: format!("{BACKENDS}{name}"),
        ..admin::ReleaseBackendRequest::default()
    };
    let released = client.call(request).await?;
    let until_ms = released.released_until_ms;
    let value = json!({ "name": name, "released_until_ms": until_ms });
    output.print(&value, || {
        format!("the mass-deletion guard is suspended on backend {name} until {}", time(until_ms))
    })
}

fn probe_to_json(probe: &admin::Probe) -> Value {
    json!({
        "operation": probe.operation,
        "outcome": outcome(probe),
        "duration_us": probe.duration_us,
        "detail": probe.detail,
    })
}

fn outcome(probe: &admin::Probe) -> &'static str {
    match probe.outcome() {
        admin::ProbeOutcome::Ok => "ok",
        admin::ProbeOutcome::Failed => "failed",
        admin::ProbeOutcome::Unsupported => "unsupported",
        admin::ProbeOutcome::Unspecified => "unknown",
    }
}
