//! The command line of the fault harness. It starts the real binary, injects faults, and judges
//! what clients saw. It uses S3 and the `vaultaire` command, and none of the server's code.

mod check;
mod checker;
mod client;
mod cluster;
mod cluster_run;
mod error;
mod faults;
mod files;
mod history;
mod html;
mod keys;
mod model;
mod network;
mod operation;
mod plant;
mod process;
mod regions;
mod revocation;
mod s3;
mod sandbox;
mod server_logs;
mod sessions;
mod simulate;
mod stored;
mod verified;
mod workload;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use serde::Serialize;
use tokio::runtime::Builder;

use crate::checker::judge::{Judgement, Verdict};
use crate::error::Error;
use crate::regions::changes;

/// The exit code of a run without violations that did too little to count as a pass.
const UNKNOWN: u8 = 3;

/// Faults on real `vaultaire` processes, and a checker of what clients saw.
#[derive(Debug, Parser)]
#[command(version, args_conflicts_with_subcommands = true)]
struct Cli {
    /// Print the report as one line of JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Option<Command>,
    /// Without a subcommand, the options of `run` apply.
    #[command(flatten)]
    run: cluster_run::Args,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Break a cluster of several nodes under load, and judge what its clients saw. Faults of links
    /// and disks need `unshare`, `ip`, `nsenter`, `mount` and `nft`, and those of clocks
    /// libfaketime. Faults that are impossible here are reported, and the verdict is then UNKNOWN.
    Run(cluster_run::Args),
    /// Run the workloads against a model of a store, optionally with a bug, and judge the answers.
    Simulate(simulate::Args),
    /// Judge a recorded history again.
    Check(check::Args),
}

fn main() -> ExitCode {
    let Cli { json, command, run } = Cli::parse();
    let command = command.unwrap_or(Command::Run(run));
    // Runs before the runtime starts threads, since it may re-execute this program.
    let binary = match &command {
        Command::Run(args) => cluster_run::enter_sandbox(args),
        Command::Simulate(_) | Command::Check(_) => Ok(PathBuf::new()),
    };
    // Virtual time needs a single thread.
    let runtime = match command {
        Command::Simulate(_) => Builder::new_current_thread().enable_all().build(),
        Command::Run(_) | Command::Check(_) => Builder::new_multi_thread().enable_all().build(),
    };
    let outcome = match (runtime, command) {
        (_, Command::Check(args)) => check_output(&args),
        (Ok(runtime), Command::Run(args)) => {
            binary.and_then(|binary| runtime.block_on(run_output(&args, binary)))
        }
        (Ok(runtime), Command::Simulate(args)) => {
            runtime.block_on(simulate::run(&args)).and_then(judgement_output)
        }
        (Err(source), _) => Err(Error::command("starting the runtime", source)),
    };
    match outcome.and_then(|output| output.print(json).map(|()| output.code)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn check_output(args: &check::Args) -> Result<CommandOutput, Error> {
    if let Some(file) = regions::history::file(&args.history) {
        let report = regions::judge::judge(&regions::history::read(&file)?);
        return verdict_output(&report, &report.verdict, None);
    }
    if let Some(file) = regions::history::file_named(&args.history, changes::history::FILE) {
        let report = changes::judge::judge(&regions::history::read(&file)?);
        return verdict_output(&report, &report.verdict, None);
    }
    check::run(args).and_then(judgement_output)
}

async fn run_output(args: &cluster_run::Args, binary: PathBuf) -> Result<CommandOutput, Error> {
    let planted = args.planted.as_deref();
    if let Some(settings) = args.regions(&binary)? {
        if let Some(plan) = args.changes() {
            let report = changes::run(&settings, &plan).await?;
            return verdict_output(&report, &report.verdict, planted);
        }
        let report = regions::run(&settings).await?;
        return verdict_output(&report, &report.verdict, planted);
    }
    let judgement = cluster_run::run(args, binary).await?;
    verdict_output(&judgement, &judgement.verdict, planted)
}

fn judgement_output(judgement: Judgement) -> Result<CommandOutput, Error> {
    verdict_output(&judgement, &judgement.verdict, None)
}

/// A run with a planted mistake succeeds if its verdict is a failure.
fn verdict_output(
    report: &(impl Serialize + ToString),
    verdict: &Verdict,
    planted: Option<&str>,
) -> Result<CommandOutput, Error> {
    if let Some(planted) = planted {
        let found = *verdict == Verdict::Fail;
        let output = CommandOutput::new(report, found)?;
        let first = if found { "found" } else { "NOT found" };
        let text = format!("{planted} was {first}: {}", output.text);
        return Ok(CommandOutput { text, ..output });
    }
    let output = CommandOutput::new(report, *verdict == Verdict::Pass)?;
    Ok(match verdict {
        Verdict::Unknown(_) => CommandOutput { code: ExitCode::from(UNKNOWN), ..output },
        Verdict::Pass | Verdict::Fail => output,
    })
}

/// What a command prints, as text and as JSON, and its exit code.
struct CommandOutput {
    text: String,
    json: String,
    code: ExitCode,
}

impl CommandOutput {
    fn new(report: &(impl Serialize + ToString), passed: bool) -> Result<Self, Error> {
        let json = serde_json::to_string(report)
            .map_err(|source| Error::Json { what: "the report".to_owned(), source })?;
        let code = if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE };
        Ok(Self { text: report.to_string(), json, code })
    }

    fn print(&self, json: bool) -> Result<(), Error> {
        let text = if json { &self.json } else { &self.text };
        writeln!(std::io::stdout().lock(), "{text}")
            .map_err(|error| Error::command("printing", error))
    }
}
