//! `vaultaire cluster`: forms a cluster, and changes its members. `init` and `join` prepare a data
//! directory; everything else asks a running node.

mod join;
pub mod restore;
pub mod compare;
pub mod recover;
pub mod gc;
pub mod catalog;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::NODES;

use crate::client::{Client, NodeArgs, Target, operations};
use crate::output::cluster::{phase_name, role_name};
use crate::output::{Output, all_bare, bare, table, time};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Initialize an empty data directory as the first node of a new cluster.
    Init {
        /// The configuration file, with a [peer] section [default: that of the installed node].
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// Initialize an empty data directory as a new member of a running cluster.
    Join {
        /// The configuration file, with a [peer] section [default: that of the installed node].
        #[arg(long)]
        config: Option<PathBuf>,
        /// The peer address of any member, as host:port [default: `peer.join`].
        #[arg(long)]
        member: Option<String>,
        /// A file containing a join token from `vaultaire cluster token`, or `-` for stdin.
        #[arg(long)]
        token_file: PathBuf,
        /// Join as a non-voting member (Raft learner).
        #[arg(long)]
        learner: bool,
        /// Join as a gateway, which serves S3 but stores no Raft log, metadata or object data.
        #[arg(long, conflicts_with = "learner")]
        gateway: bool,
    },
    /// Create a join token for a new node.
    Token {
        /// How long the token is valid.
        #[arg(long, default_value = "1h", value_parser = humantime::parse_duration)]
        valid: Duration,
        /// Allow any number of nodes to join with the token [default: one node].
        #[arg(long, alias = "many")]
        reusable: bool,
        /// First remove this stopped node, which has lost its metadata and will join again with its disks.
        #[arg(long, value_name = "NODE_NAME")]
        replace: Option<String>,
        /// Revoke all join tokens instead of creating one.
        #[arg(long, conflicts_with_all = ["valid", "reusable", "replace"])]
        revoke: bool,
    },
    /// Recover from permanent quorum loss by making one stopped node the only member.
    Recover(recover::Args),
    /// Restore a cluster whose metadata is lost or corrupt.
    ///
    /// Finds the newest metadata on the configured backends, relinks moved objects, salvages newer
    /// ones, and checks that every object has its data. It deletes nothing. The exit code is 1 if the
    /// restore was refused, or if objects are still missing afterwards.
    Restore(restore::Args),
    #[command(flatten)]
    Catalog(catalog::Command),
    /// Pause or resume garbage collection.
    Gc(gc::Args),
    /// List the members of the cluster.
    Members,
    /// Promote a non-voting member to a voter.
    Promote {
        node: u64,
        /// Wait until every Raft group has applied the change.
        #[arg(long)]
        wait: bool,
    },
    /// Demote a voter to a non-voting member.
    Demote {
        node: u64,
        /// Wait until every Raft group has applied the change.
        #[arg(long)]
        wait: bool,
    },
    /// Permanently remove a node from the cluster.
    Remove {
        node: u64,
        /// The node and its disks are permanently lost: rebuild its data from other copies.
        #[arg(long)]
        lost: bool,
        /// The stopped machine will join again as a new node, and bring back its disks with their data.
        #[arg(long, conflicts_with = "lost")]
        keep_disks: bool,
        /// Proceed even if up to this many blobs have no copy on another node.
        #[arg(long, value_name = "BLOBS", requires = "lost", default_value_t = 0)]
        accept_loss: u64,
        /// Validate the request without changing anything.
        #[arg(long)]
        dry_run: bool,
        /// Wait until the node has left every Raft group.
        #[arg(long, conflicts_with = "dry_run")]
        wait: bool,
    },
    /// Transfer Raft leadership from this node to another.
    TransferLeader {
        /// The ID of the new leader [default: the most up-to-date voter].
        #[arg(long)]
        to: Option<u64>,
    },
    /// Take a Raft snapshot on this node, and compact its log.
    Snapshot,
    /// Check that all nodes have identical metadata.
    Compare,
    /// Confirm the system clocks after more than a week of downtime, if NTP cannot.
    ConfirmTime {
        /// Today's date, such as 2027-01-31. It must match the node's clock.
        date: String,
    },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let Args { command, target } = args;
    match command {
        Command::Init { config } => join::init(config, output).await,
        Command::Join { config, member, token_file, learner, gateway } => {
            let role = match (learner, gateway) {
                (true, _) => NodeRole::Learner,
                (false, true) => NodeRole::Gateway,
                (false, false) => NodeRole::Voter,
            };
            join::join(config, member, &token_file, role, output).await
        }
        Command::Token { revoke: true, .. } => {
            join::revoke_tokens(target.connect().await?, output).await
        }
        Command::Token { valid, reusable, replace, revoke: false } => {
            let client = target.connect().await?;
            if let Some(name) = replace {
                join::remove_for_rejoin(&client, &name, output).await?;
            }
            join::token(client, valid, reusable, output).await
        }
        Command::Recover(args) => recover::run(args, &target, output).await,
        Command::Restore(args) => restore::run(args, &target, output).await,
        Command::Catalog(command) => catalog::run(NodeArgs { command, target }, output).await,
        Command::Gc(args) => gc::run(args, output).await,
        Command::Members => members(target.connect().await?, output).await,
        Command::Promote { node, wait } => {
            set_role(&target, node, admin::MemberRole::Voter, wait, output).await
        }
        Command::Demote { node, wait } => {
            set_role(&target, node, admin::MemberRole::Learner, wait, output).await
        }
        Command::Remove { node, lost, keep_disks, accept_loss, dry_run, wait } => {
            let request = admin::RemoveMemberRequest {
                name: format!("{NODES}{node}"),
                lost,
                keep_disks,
                validate_only: dry_run,
                accepted_losses: accept_loss,
                ..admin::RemoveMemberRequest::default()
            };
            remove(&target, request, wait, output).await
        }
        Command::TransferLeader { to } => transfer(target.connect().await?, to, output).await,
        Command::Snapshot => snapshot(target.connect().await?, output).await,
        Command::Compare => compare::run(target.connect().await?, output).await,
        Command::ConfirmTime { date } => confirm_time(target.connect().await?, date, output).await,
    }
}

async fn members(client: Client, output: Output) -> Result<(), Error> {
    let request = admin::ListMembersRequest {};
    let members = client.call(request).await?.members;
    let value = json!({ "members": members.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || {
        let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |n| n.to_string());
        let rows = members.iter().map(|member| {
            vec![
                bare(&member.name).to_owned(),
                member.node_name.clone(),
                role_name(member.role()).to_owned(),
                phase_name(member.phase()).to_owned(),
                member.address.clone(),
                all_bare(&member.leads).join(" "),
                number(member.behind_entries),
                number(member.heard_ms_ago),
            ]
        });
        let header =
            ["NODE", "NAME", "ROLE", "STATE", "ADDRESS", "LEADER OF", "LAG", "LAST CONTACT (MS)"];
        table(&header, rows)
    })
}

async fn set_role(
    target: &Target,
    node: u64,
    role: admin::MemberRole,
    wait: bool,
    output: Output,
) -> Result<(), Error> {
    let name = format!("{NODES}{node}");
    let request = admin::SetRoleRequest { name, role: role.into(), request_id: String::new() };
    let client = target.connect().await?;
    let changed = client.call(request).await?;
    report_change(target, changed.member.unwrap_or_default(), &changed.operation, wait, output)
        .await
}

async fn remove(
    target: &Target,
    request: admin::RemoveMemberRequest,
    wait: bool,
    output: Output,
) -> Result<(), Error> {
    let dry_run = request.validate_only;
    let client = target.connect().await?;
    let changed = client.call(request).await?;
    let member = changed.member.unwrap_or_default();
    match dry_run {
        true => output.print(&to_json(&member), || {
            format!("node {} ({}) can be removed", bare(&member.name), member.node_name)
        }),
        false => report_change(target, member, &changed.operation, wait, output).await,
    }
}

/// Prints the change that has begun or, with `--wait`, its result.
async fn report_change(
    target: &Target,
    mut member: admin::Member,
    operation: &str,
    wait: bool,
    output: Output,
) -> Result<(), Error> {
    if wait {
        operations::wait(target.connect().await?, output, operation).await?;
        let request = admin::ListMembersRequest {};
        let client = target.connect().await?;
        let members = client.call(request).await?.members;
        let name = member.name.clone();
        member = members.into_iter().find(|one| one.name == name).unwrap_or(member);
    }
    output.print(&to_json(&member), || {
        let text = format!(
            "node {} ({}): state {}, role {}",
            bare(&member.name),
            member.node_name,
            phase_name(member.phase()),
            role_name(member.role())
        );
        if wait { text } else { format!("{text}; `vaultaire operations` shows the progress") }
    })
}

async fn transfer(client: Client, to: Option<u64>, output: Output) -> Result<(), Error> {
    let name = to.map(|node| format!("{NODES}{node}")).unwrap_or_default();
    let request = admin::TransferLeaderRequest { name };
    let groups = client.call(request).await?.groups;
    let groups = all_bare(&groups);
    output.print(&json!({ "groups": groups }), || match groups.is_empty() {
        true => "the node is not the leader of any group".to_owned(),
        false => format!("transferring leadership of group(s) {}", groups.join(" ")),
    })
}

async fn snapshot(client: Client, output: Output) -> Result<(), Error> {
    let request = admin::TakeSnapshotRequest {};
    let taken = client.call(request).await?;
    let indexes = taken.durable_indexes;
    output.print(&json!({ "durable_indexes": indexes }), || {
        let rows = (0_u16..)
            .zip(&indexes)
            .map(|(group, index)| vec![group.to_string(), index.to_string()]);
        table(&["GROUP", "SNAPSHOT INDEX"], rows)
    })
}

async fn confirm_time(client: Client, date: String, output: Output) -> Result<(), Error> {
    let request = admin::ConfirmTimeRequest { date };
    let now_ms = client.call(request).await?.now_ms;
    output.print(&json!({ "now_ms": now_ms }), || {
        format!("the cluster trusts its clocks again: the time is {}", time(now_ms))
    })
}

fn to_json(member: &admin::Member) -> Value {
    json!({
        "node": bare(&member.name),
        "node_name": member.node_name,
        "address": member.address,
        "role": role_name(member.role()),
        "state": phase_name(member.phase()),
        "incarnation": member.incarnation,
        "leads": all_bare(&member.leads),
        "behind_entries": member.behind_entries,
        "heard_ms_ago": member.heard_ms_ago,
        "zone": member.zone,
        "region": member.region,
    })
}
