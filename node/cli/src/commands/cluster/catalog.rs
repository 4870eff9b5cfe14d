//! The commands that make the metadata and the backends agree after a recovery, a restore or a rollback.

pub mod reconcile;
mod salvage;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::NodeArgs;
use crate::output::Output;

pub type Args = NodeArgs<Command>;

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Relink moved blobs, and list unknown and missing blobs.
    ///
    /// After a quorum recovery or a restore, a blob that the metadata does not reference may be an
    /// object that a lost node acknowledged. Such blobs are kept until you pass --discard.
    Reconcile(crate::client::reconcile::Args),
    /// Recreate objects from unknown blobs that record their bucket and key.
    ///
    /// The blobs may include objects that were later deleted and uploads that were rejected, so
    /// review the output of --dry-run first. Existing objects are kept. User metadata, tags and
    /// ACLs are not recovered. The exit code is 1 if the newest content of a key was not recovered.
    #[command(alias = "take-back")]
    Salvage(salvage::Args),
    /// Pause deletions after a rollback to a snapshot, until you have reconciled.
    DeclareRollback,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Reconcile(options) => reconcile::run(&args.target, options, output).await,
        Command::Salvage(options) => salvage::run(&args.target, options, output).await,
        Command::DeclareRollback => {
            args.target.connect().await?.call(admin::DeclareRollbackRequest {}).await?;
            output.print(&json!({ "deletions_paused": true }), || {
                "garbage collection is paused: run `vaultaire cluster reconcile`".to_owned()
            })
        }
    }
}
