//! `vaultaire tier archive`: the archive settings of buckets, and restores.

pub mod restore;
pub mod rules;

use vaultaire_cluster::error::Error;

use crate::client::NodeArgs;
use crate::output::Output;

pub type Args = NodeArgs<Command>;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Rules(rules::Args),
    /// Temporarily restore archived objects so that they can be read.
    Restore(restore::Args),
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Rules(settings) => rules::run(settings, &args.target, output).await,
        Command::Restore(objects) => restore::run(objects, output).await,
    }
}
