//! `vaultaire user group`: groups of users, and their policies.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::arguments::policy_file;
use crate::client::{ConditionalArgs, revocation};
use crate::output::{Output, table};

pub type Args = ConditionalArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List groups.
    List,
    /// Create a group, or replace its policy.
    Policy {
        name: String,
        /// An IAM policy (JSON without Principal), or `-` for stdin.
        #[arg(long, required_unless_present = "delete")]
        file: Option<PathBuf>,
        /// Remove the policy, and keep the group and its members.
        #[arg(long, conflicts_with = "file")]
        delete: bool,
    },
    /// Delete a group that has no members.
    Delete { name: String },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?.with(args.conditions.clone());
    match args.command {
        Command::List => {
            let request = admin::ListUserGroupsRequest {};
            let listed = client.call(request).await?;
            let to_json = |group: &admin::UserGroup| {
                let revision = listed.revisions.get(&group.name).map(u64::to_string);
                json!({ "name": group.name, "policy": group.policy, "revision": revision })
            };
            let value = json!({ "groups": listed.groups.iter().map(to_json).collect::<Vec<_>>() });
            output.print(&value, || {
                let rows = listed.groups.iter();
                table(
                    &["GROUP", "POLICY"],
                    rows.map(|group| {
                        vec![
                            group.name.clone(),
                            group.policy.split_whitespace().collect::<Vec<_>>().join(" "),
                        ]
                    }),
                )
            })
        }
        Command::Policy { name, file, delete } => {
            let policy = file.as_deref().map(policy_file::read).transpose()?.unwrap_or_default();
            if policy.is_empty() {
                // An empty file still creates a group without a policy.
                let groups = args
                    .target
                    .connect()
                    .await?
                    .call(admin::ListUserGroupsRequest {})
                    .await?
                    .groups;
                match (groups.iter().find(|group| group.name == name), file) {
                    (Some(group), Some(file)) if !group.policy.is_empty() => {
                        return Err(policy_file::refuse_empty(&file));
                    }
                    (None, None) => return Err(Error::Unmet(format!("there is no group {name}"))),
                    _ => {}
                }
            }

            let group = admin::UserGroup { name: name.clone(), policy };
            client.call(admin::PutUserGroupRequest { group: Some(group) }).await?;
            let verb = if delete { "deleted" } else { "set" };
            let text = format!("{verb} the policy of group {name}");
            revocation::print(&client, output, json!({ "name": name }), text).await
        }
        Command::Delete { name } => {
            let request = admin::DeleteUserGroupRequest { name: name.clone() };
            client.call(request).await?;
            let text = format!("deleted group {name}");
            revocation::print(&client, output, json!({ "deleted": name }), text).await
        }
    }
}
