//! Commands that earlier releases had at another place. They stay as hidden aliases with the same arguments.

#[cfg(test)]
mod tests;

use clap::Subcommand;
use vaultaire_cluster::error::Error;

use crate::client::{NodeArgs, Target};
use crate::commands::{
    analytics, bucket, cluster, costs, node, replication, role, simulate, tier, user,
};
use crate::output::Output;

pub type BucketArgs = NodeArgs<BucketCommand>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Alias of `node status`.
    #[command(hide = true)]
    Status(Target),
    /// Alias of `node workers`.
    #[command(hide = true)]
    Workers(node::workers::Args),
    /// Alias of `bucket lifecycle`.
    #[command(hide = true)]
    Lifecycle(bucket::lifecycle::Args),
    /// Alias of `bucket policy`.
    #[command(hide = true)]
    Policy(bucket::policy::Args),
    /// Alias of `bucket share`.
    #[command(hide = true)]
    Share(bucket::share::Args),
    /// Alias of `bucket webhook`.
    #[command(hide = true)]
    Webhook(bucket::webhook::Args),
    /// Alias of `bucket function`.
    #[command(hide = true)]
    Function(NodeArgs<bucket::function::Command>),
    /// Alias of `bucket export`.
    #[command(hide = true)]
    Export(bucket::export::Args),
    /// Alias of `user group`.
    #[command(hide = true)]
    Group(user::group::Args),
    /// Alias of `role session`.
    #[command(hide = true)]
    Session(role::session::Args),
    /// Alias of `simulate generate-trace`.
    #[command(hide = true)]
    GenerateTrace(simulate::generate_trace::Args),
    /// Alias of `tier move`.
    #[command(hide = true)]
    Transition(tier::move_objects::Args),
    /// Alias of `tier archive`.
    #[command(hide = true)]
    Archive(tier::archive::Args),
    /// Alias of `tier archive restore`.
    #[command(hide = true)]
    Restore(tier::archive::restore::Args),
    /// Alias of `tier explain`.
    #[command(hide = true)]
    Explain(tier::explain::Args),
    /// Alias of `tier evacuate`.
    #[command(hide = true)]
    Evacuate(tier::evacuate::Args),
    /// Alias of `tier verify-manifest`.
    #[command(hide = true)]
    VerifyManifest(tier::evacuate::check::Args),
    /// Alias of `costs savings`.
    #[command(hide = true)]
    Savings(costs::savings::Args),
    /// Alias of `costs prices`.
    #[command(hide = true)]
    Prices(costs::prices::Args),
    /// Alias of `analytics inventory`.
    #[command(hide = true)]
    Inventory(analytics::inventory::Args),
    /// Alias of `analytics postgres`.
    #[command(hide = true)]
    Postgres(analytics::postgres::Args),
    /// Alias of `cluster gc`.
    #[command(hide = true)]
    Gc(cluster::gc::Args),
    /// Alias of `cluster reconcile`, `salvage` and `declare-rollback`.
    #[command(hide = true)]
    Catalog(cluster::catalog::Args),
    /// Alias of `replication remote`.
    #[command(hide = true)]
    Remote(replication::remote::Args),
    /// `learner run` is an alias of `tier plan`.
    #[command(hide = true)]
    Learner(NodeArgs<LearnerCommand>),
}

#[derive(Debug, Subcommand)]
pub enum LearnerCommand {
    Run(tier::plan::Args),
}

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    #[command(flatten)]
    Current(Box<bucket::Command>),
    /// Alias of `tier bucket`.
    #[command(hide = true)]
    Tiering(tier::bucket::Args),
    /// Alias of `tier archive rules`.
    #[command(hide = true)]
    Archive(tier::archive::rules::Args),
}

pub async fn run(command: Command, output: Output) -> Result<(), Error> {
    match command {
        Command::Status(args) => node::status::run(args, output).await,
        Command::Workers(args) => node::workers::run(args, output).await,
        Command::Lifecycle(args) => bucket::lifecycle::run(args, output).await,
        Command::Policy(args) => bucket::policy::run(&args, output),
        Command::Share(args) => bucket::share::run(args, output).await,
        Command::Webhook(args) => bucket::webhook::run(args, output).await,
        Command::Function(args) => bucket::function::run(args, output).await,
        Command::Export(args) => bucket::export::run(args, output).await,
        Command::Group(args) => user::group::run(args, output).await,
        Command::Session(args) => role::session::run(args, output).await,
        Command::GenerateTrace(args) => simulate::generate_trace::run(&args, output),
        Command::Transition(args) => tier::move_objects::run(args, output).await,
        Command::Archive(args) => tier::archive::run(args, output).await,
        Command::Restore(args) => tier::archive::restore::run(args, output).await,
        Command::Explain(args) => tier::explain::run(&args, output).await,
        Command::Evacuate(args) => tier::evacuate::run(args, output).await,
        Command::VerifyManifest(args) => tier::evacuate::check::run(args, output).await,
        Command::Savings(args) => costs::savings::run(args, output).await,
        Command::Prices(args) => costs::prices::run(args, output),
        Command::Inventory(args) => analytics::inventory::run(args, output).await,
        Command::Postgres(args) => analytics::postgres::run(args, output).await,
        Command::Gc(args) => cluster::gc::run(args, output).await,
        Command::Catalog(args) => cluster::catalog::run(args, output).await,
        Command::Remote(args) => replication::remote::run(args, output).await,
        Command::Learner(NodeArgs { command: LearnerCommand::Run(args), target }) => {
            tier::plan::run(args, &target, output).await
        }
    }
}

pub async fn run_bucket(args: BucketArgs, output: Output) -> Result<(), Error> {
    let NodeArgs { command, target } = args;
    match command {
        BucketCommand::Current(command) => {
            bucket::run(NodeArgs { command: *command, target }, output).await
        }
        BucketCommand::Tiering(args) => tier::bucket::run(args, &target, output).await,
        BucketCommand::Archive(args) => tier::archive::rules::run(args, &target, output).await,
    }
}
