//! `vaultaire site`: clusters that share their buckets and identities. One creates a token, and the
//! others join with it.

mod join;
mod mirror;
mod recovery;
mod status;
mod switchover;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::{Client, NodeArgs};
use crate::output::Output;

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a secret token with which other clusters join this one.
    ///
    /// The first token makes this cluster a site, and needs --name and --url. Its holder can read all
    /// access keys and become a site, so protect it like the admin token.
    Token(TokenArgs),
    /// Join the sites of a token, and replicate buckets and identities with them from then on.
    ///
    /// Exits with 1 and changes nothing if there is a conflict, or if a site is unreachable.
    Join(JoinArgs),
    /// Show all sites, the replication lag in each direction, and conflicts.
    Status,
    /// Exclude a bucket from site replication, or keep some of its settings local.
    Bucket(BucketArgs),
    /// Replicate all deletions between sites that an earlier release has joined.
    ///
    /// Versions that a client has deleted at one site are then deleted at the others too. Run it with
    /// --dry-run first.
    Mirror(mirror::Args),
    /// List the deleted buckets and versions that this site can recover.
    Deleted(recovery::ListArgs),
    /// Recover deleted versions, or a deleted bucket. They return at all sites.
    Recover(recovery::RecoverArgs),
    /// Permanently destroy versions or a bucket that this site keeps for recovery.
    Purge(recovery::PurgeArgs),
    /// Move the clients of all shared buckets to another site, without data loss.
    ///
    /// This site then refuses writes and fails /readyz/home, until a failback or --cancel. The
    /// switchover continues if the command is interrupted.
    Switchover(switchover::SwitchoverArgs),
    /// Return the clients to another site, without data loss, and end its write block.
    ///
    /// Run it at the site that serves the clients. After --hold, this site accepts writes again, and
    /// so is ready for the next failover.
    Failback(switchover::FailbackArgs),
    /// Leave the other sites. All buckets, objects and identities remain.
    Leave {
        /// Leave even if changes are unsent, or no other site is reachable.
        #[arg(long)]
        force: bool,
    },
    /// Remove another site. It keeps its buckets, objects and identities.
    Remove {
        name: String,
        /// Remove the site even if it has unsent changes, or is unreachable.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct TokenArgs {
    /// The name of this site.
    #[arg(long)]
    name: Option<String>,
    /// The S3 endpoint at which the other sites reach this one. It must not fail over to another site.
    #[arg(long)]
    url: Option<String>,
    /// A PEM file of CA certificates for --url [default: the node's own CA, or else the system's].
    #[arg(long)]
    ca_file: Option<PathBuf>,
    /// Do not replicate this bucket (repeatable).
    #[arg(long, value_name = "BUCKET")]
    exclude: Vec<String>,
    /// How long the token admits sites, up to 7 days.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = humantime::parse_duration)]
    valid_for: Duration,
}

#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// A file containing the output of `vaultaire site token`.
    #[arg(value_name = "TOKEN_FILE")]
    file: PathBuf,
    /// The name of this site.
    #[arg(long)]
    name: String,
    /// The S3 endpoint at which the other sites reach this one. It must not fail over to another site.
    #[arg(long)]
    url: String,
    /// A PEM file of CA certificates for --url [default: the node's own CA, or else the system's].
    #[arg(long)]
    ca_file: Option<PathBuf>,
    /// Do not replicate this bucket (repeatable).
    #[arg(long, value_name = "BUCKET")]
    exclude: Vec<String>,
    /// Confirm that the users of this name on both sides are the same (repeatable).
    #[arg(long, value_name = "USER")]
    merge_user: Vec<String>,
    /// Combine the objects of the buckets of this name on both sides (repeatable).
    #[arg(long, value_name = "BUCKET")]
    merge_bucket: Vec<String>,
    /// Combine this bucket although one side has deleted objects that are current on the other
    /// (repeatable).
    #[arg(long, value_name = "BUCKET")]
    accept_deletions: Vec<String>,
    /// Combine this bucket although versions return that the other sites have deleted more than 30
    /// days ago (repeatable).
    #[arg(long, value_name = "BUCKET")]
    accept_revivals: Vec<String>,
    /// Show conflicts, transfers and cost without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct BucketArgs {
    bucket: String,
    /// Stop replicating the bucket at all sites. Existing copies remain. It need not exist yet.
    #[arg(long, group = "change", conflicts_with_all = ["include", "expiration", "retention"])]
    exclude: bool,
    /// Replicate the bucket again, and combine the objects of all sites. This enables versioning.
    #[arg(long, group = "change")]
    include: bool,
    /// With --include or --expiration on: proceed although one site has deleted objects that are
    /// current at another.
    #[arg(long, conflicts_with = "exclude")]
    accept_deletions: bool,
    /// With --include: proceed although versions return that a site has deleted more than 30 days ago.
    #[arg(long, requires = "include")]
    accept_revivals: bool,
    /// Replicate expiration rules and all deletions. `on` replaces the rules of the other sites with
    /// this site's.
    #[arg(long, group = "change")]
    expiration: Option<Switch>,
    /// Replicate the default retention. `on` replaces that of the other sites with this site's.
    #[arg(long, group = "change")]
    retention: Option<Switch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::Token(args) => join::token(&client, args, output).await,
        Command::Join(args) => join::join(&client, args, output).await,
        Command::Status => status::show(&client, output).await,
        Command::Bucket(args) => set_bucket(&client, args, output).await,
        Command::Mirror(args) => mirror::run(&client, args, output).await,
        Command::Deleted(args) => recovery::list(&client, args, output).await,
        Command::Recover(args) => recovery::recover(&client, args, output).await,
        Command::Purge(args) => recovery::purge(&client, args, output).await,
        Command::Switchover(args) => switchover::switch_over(&client, args, output).await,
        Command::Failback(args) => switchover::fail_back(&client, args, output).await,
        Command::Leave { force } => {
            remove(&client, admin::RemoveSiteRequest { name: String::new(), force }, output).await
        }
        Command::Remove { name, .. } if name.is_empty() => {
            Err(Error::Usage("name the site to remove".to_owned()))
        }
        Command::Remove { name, force } => {
            remove(&client, admin::RemoveSiteRequest { name, force }, output).await
        }
    }
}

async fn set_bucket(client: &Client, args: BucketArgs, output: Output) -> Result<(), Error> {
    let request = admin::SetSiteBucketRequest {
        bucket: args.bucket,
        is_excluded: (args.exclude || args.include).then_some(args.exclude),
        replicates_expiration: args.expiration.map(|switch| switch == Switch::On),
        replicates_retention: args.retention.map(|switch| switch == Switch::On),
        accepts_deletions: args.accept_deletions,
        accepts_revivals: args.accept_revivals,
    };
    let bucket = client.call(request).await?.bucket.unwrap_or_default();
    output.print(&status::bucket_json(&bucket), || status::bucket_line(&bucket))
}

async fn remove(
    client: &Client,
    request: admin::RemoveSiteRequest,
    output: Output,
) -> Result<(), Error> {
    let is_own = request.name.is_empty();
    let admin::RemoveSiteResponse { name, is_acknowledged } = client.call(request).await?;

    output.print(&json!({ "removed": name, "is_acknowledged": is_acknowledged }), || {
        let next = match (is_acknowledged, is_own) {
            (true, _) => String::new(),
            (false, true) => format!("\nno other site was reached: run `vaultaire site remove {name} --force` at one of them"),
            (false, false) => format!("\n{name} was not reached: if it returns, run `vaultaire site leave --force` there"),
        };
        format!("{name} is no longer a site; it keeps its buckets and access keys, and receives no further revocations{next}")
    })
}
