//! `vaultaire cluster gc`: pauses and resumes garbage collection in the whole cluster.

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::NodeArgs;
use crate::output::Output;
use crate::output::cluster::paused_text;

pub type Args = NodeArgs<Command>;

#[derive(Clone, Copy, Debug, Subcommand)]
pub enum Command {
    /// Pause garbage collection. Deleted and overwritten objects keep using space.
    ///
    /// The pause applies to all nodes and persists across restarts. A batch of deletions in
    /// progress may still complete. Clients can write, overwrite and delete objects as usual. Data
    /// left by failed uploads is still removed.
    Pause,
    /// Resume garbage collection.
    Resume,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    let paused = match args.command {
        Command::Pause => true,
        Command::Resume => false,
    };
    let request = admin::PauseDeletionsRequest { paused };
    let since_ms = client.call(request).await?.since_ms;
    let value = json!({ "deletions_paused_since_ms": since_ms });
    output.print(&value, || match since_ms {
        Some(since_ms) => paused_text(since_ms),
        None => "garbage collection has resumed".to_owned(),
    })
}
