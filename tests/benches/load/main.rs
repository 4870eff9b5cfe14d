//! `vaultaire-load` is an HTTP load generator for S3 that is light enough not to be the bottleneck
//! on one core. It prints one line of JSON, and the script `run` compares servers.

mod connection;
mod drive;
mod keys;
mod probe;
mod request;
mod sign;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use vaultaire_benches::{Error, print_result};

use crate::drive::Measurement;

#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Closed loop: every connection sends its next request after the answer to the last.
    Closed(drive::Args),
    /// Open loop: requests start at a fixed rate, and waiting for a connection counts.
    Open {
        #[command(flatten)]
        args: drive::Args,
        /// Requests per second.
        #[arg(long)]
        rate: f64,
    },
    /// Append 4 KiB and call fdatasync, repeatedly.
    ProbeSync {
        #[arg(long)]
        dir: PathBuf,
        #[arg(long, default_value_t = 2.0)]
        seconds: f64,
    },
    /// Write a file with fdatasync, and read it from the disk and from the page cache.
    ProbeFile {
        #[arg(long)]
        dir: PathBuf,
        #[arg(long)]
        size: usize,
        #[arg(long, default_value_t = 5)]
        times: u32,
    },
    /// Measure AES-256-GCM on one core, in frames of 16 KiB.
    ProbeAes,
    /// Measure MD5 on one core.
    ProbeMd5 {
        #[arg(long, default_value_t = 64 * 1024 * 1024)]
        size: usize,
    },
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Closed(args) => measure(args, None),
        Command::Open { args, rate } => measure(args, Some(rate)),
        Command::ProbeSync { dir, seconds } => probe::sync(&dir, seconds),
        Command::ProbeFile { dir, size, times } => probe::file(&dir, size, times),
        Command::ProbeAes => probe::aes(),
        Command::ProbeMd5 { size } => Ok(probe::md5(size)),
    };
    print_result(outcome)
}

/// The tool has one core, so a single thread is best.
fn measure(args: drive::Args, rate: Option<f64>) -> Result<serde_json::Value, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let measured: Measurement = runtime.block_on(drive::run(args, rate))?;
    Ok(measured.into_json())
}
