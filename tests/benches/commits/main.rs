//! `vaultaire-commits` measures how fast a cluster of Vaultaire or etcd commits metadata writes,
//! and prints one line of JSON. The script `run` alternates between them.

mod cluster;
mod drive;
mod etcd;
mod follower;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use vaultaire_benches::{Error, print_result};

#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    server: Server,
}

#[derive(Debug, Subcommand)]
enum Server {
    /// Send PutVersion without bytes to the leaders of the shards, like a follower does.
    Vaultaire {
        #[command(flatten)]
        args: cluster::Args,
        #[command(flatten)]
        pace: drive::Pace,
    },
    /// Send Put to the given members.
    Etcd {
        #[command(flatten)]
        args: etcd::Args,
        #[command(flatten)]
        pace: drive::Pace,
    },
}

fn main() -> ExitCode {
    print_result(measure(Cli::parse().server))
}

/// Both use one thread, so they take the same resources from the servers.
fn measure(server: Server) -> Result<serde_json::Value, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match server {
            Server::Vaultaire { args, pace } => {
                drive::run(cluster::Cluster::open(&args).await?, &pace).await
            }
            Server::Etcd { args, pace } => drive::run(etcd::Etcd::open(&args).await?, &pace).await,
        }
    })
}
