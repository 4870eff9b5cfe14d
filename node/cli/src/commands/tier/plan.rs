//! `vaultaire tier plan`: runs the tiering planner now.

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::Output;
use crate::output::savings::{read, text};

/// Run the tiering planner now instead of after midnight. Objects in live buckets are moved.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Args {
    /// Also show the cost of each baseline policy and of the optimum.
    #[arg(long)]
    compare: bool,
}

pub async fn run(args: Args, target: &Target, output: Output) -> Result<(), Error> {
    let request = admin::RunLearnerRequest { compare: args.compare };
    let client = target.connect().await?;
    let found = output.while_showing("planning", client.call(request)).await?.savings_json;
    let savings = read(&found, None)?;
    output.print(&savings, || text(&savings))
}
