//! `vaultaire node`: the state and the background work of one node.

pub mod status;
pub mod workers;

use clap::Subcommand;
use vaultaire_cluster::error::Error;

use crate::client::Target;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the status of one node, its Raft groups and its backends.
    Status(Target),
    /// List or run the background workers of a node.
    Workers(workers::Args),
}

pub async fn run(command: Command, output: Output) -> Result<(), Error> {
    match command {
        Command::Status(target) => status::run(target, output).await,
        Command::Workers(args) => workers::run(args, output).await,
    }
}
