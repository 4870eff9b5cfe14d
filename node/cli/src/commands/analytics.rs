//! `vaultaire analytics`: exports of metadata, accesses and costs.

pub mod inventory;
pub mod postgres;

use clap::Subcommand;
use vaultaire_cluster::error::Error;

use crate::output::Output;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Export object inventories and access logs for DuckDB or Athena.
    Inventory(inventory::Args),
    /// Export object metadata, changes and costs to PostgreSQL.
    Postgres(postgres::Args),
}

pub async fn run(command: Command, output: Output) -> Result<(), Error> {
    match command {
        Command::Inventory(args) => inventory::run(args, output).await,
        Command::Postgres(args) => postgres::run(args, output).await,
    }
}
