//! `vaultaire user`: manages users, with their policies, quotas and groups.

mod lifecycle;
mod transfer;
pub mod group;

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::arguments::{policy_file, quota};
use crate::client::{ConditionalArgs, Conditions, revocation};
use crate::output::Output;

pub type Args = ConditionalArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Lifecycle(lifecycle::Command),
    /// Set or delete a user's policy. The user is then limited to what policies allow, even in
    /// buckets that the user owns.
    Policy {
        name: String,
        /// An IAM policy (JSON without Principal), or `-` for stdin.
        #[arg(long, required_unless_present = "delete")]
        file: Option<PathBuf>,
        /// Remove the policy. The user stays restricted to what other policies allow.
        #[arg(long, conflicts_with = "file")]
        delete: bool,
    },
    /// Show or set the quota for all buckets of a user.
    Quota(quota::Args),
    /// Replace a user's group memberships. An empty list removes the user from all groups.
    Groups { name: String, groups: Vec<String> },
    /// Manage user groups and their policies.
    Group(group::Args),
    /// Export users, access keys, policies and quotas to an encrypted file, for another region.
    ///
    /// The file includes secret keys, groups, and the policies, CORS rules and quotas of buckets.
    /// Replication users (`remote@…`) are excluded.
    Export(transfer::ExportArgs),
    /// Import a user export, and list the entries that exist only in this cluster.
    ///
    /// The import is idempotent, and deletes nothing without --prune.
    /// Bucket settings are applied if the bucket exists here with an owner of the same name.
    /// Exits with 1 if permissions were withheld, or if a deleted user may still be active.
    Import(transfer::ImportArgs),
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?.with(args.conditions.clone());
    match args.command {
        Command::Quota(_) if args.conditions != Conditions::default() => {
            Err(Error::Usage("quotas take neither --if-revision nor --request-id".to_owned()))
        }
        Command::Group(args) => group::run(args, output).await,
        Command::Quota(quota_args) => quota::run(quota_args, USERS, &args.target, output).await,
        Command::Export(export) => transfer::export(&client, &export, output).await,
        Command::Import(import) => transfer::import(&client, &import, output).await,
        Command::Lifecycle(command) => lifecycle::run(&client, command, output).await,
        Command::Policy { name, file, .. } => {
            let policy = file.as_deref().map(policy_file::read).transpose()?.unwrap_or_default();
            let has_policy = !policy.is_empty();
            if let Some(file) = file.filter(|_| !has_policy) {
                return Err(policy_file::refuse_empty(&file));
            }

            let request = admin::SetUserPolicyRequest { user: format!("{USERS}{name}"), policy };
            client.call(request).await?;
            let text = match has_policy {
                true => format!(
                    "set the policy of {name}; the user has only the permissions that policies grant"
                ),
                false => format!("deleted the policy of {name}"),
            };
            revocation::print(&client, output, json!({ "name": name }), text).await
        }
        Command::Groups { name, groups } => {
            let user = format!("{USERS}{name}");
            let request = admin::SetUserGroupsRequest { user, groups: groups.clone() };
            client.call(request).await?;
            let value = json!({ "name": name, "groups": groups });
            let text = match groups.is_empty() {
                true => format!("{name} is in no group"),
                false => format!("{name} is in {}", groups.join(", ")),
            };
            revocation::print(&client, output, value, text).await
        }
    }
}
