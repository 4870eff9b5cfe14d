//! `vaultaire cluster recover`: lets one node continue the cluster after the quorum is permanently lost.

use std::path::PathBuf;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_data::recovery::recovered_node::{self, QuorumRecovery, RecoveryPlan};
use vaultaire_proto::NodeId;

use crate::client::Target;
use crate::output::{Output, time};
use crate::process::stopped::StoppedNode;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration file of the surviving node [default: VAULTAIRE_CONFIG].
    #[arg(long)]
    config: Option<PathBuf>,
    /// The IDs of all other nodes, such as 2,3. They are permanently removed, and writes that only
    /// they received are lost.
    #[arg(long, alias = "give-up", value_name = "NODES", value_delimiter = ',')]
    abandon: Vec<u64>,
    /// Recover although a backend has a newer backup, or could not be examined for one.
    #[arg(long, requires = "abandon")]
    accept_incomplete: bool,
    /// Cancel the recovery. This is possible only before the node is restarted.
    #[arg(long, conflicts_with = "abandon")]
    cancel: bool,
}

pub async fn run(args: Args, target: &Target, output: Output) -> Result<(), Error> {
    let node = StoppedNode::new(args.config, target);
    if node.config.is_none() {
        let why = "give the configuration file of the surviving node with --config; a server \
            without one is the only member of its cluster, and needs no quorum recovery";
        return Err(Error::Usage(why.to_owned()));
    }

    let settings = node.settings_as_owner()?;
    if args.cancel {
        recovered_node::cancel(&settings)?;
        return output.print(&json!({ "cancelled": true }), || {
            "the recovery is cancelled: this node will start as a member of its original cluster".to_owned()
        });
    }
    let recovered_node = QuorumRecovery::find(&settings).await?;
    let plan = &recovered_node.plan;
    ensure_takeover_confirmed(plan, &args.abandon)?;
    if plan.is_incomplete() && !args.accept_incomplete {
        return Err(incomplete(plan));
    }

    recovered_node.recover_quorum()?;
    let abandoned: Vec<u64> = plan.abandoned.iter().map(|(node, _)| node.0).collect();
    let value = json!({
        "node": plan.node.0,
        "generation": plan.generation,
        "given_up": abandoned,
        "last_change_ms": plan.changed.0,
        "newer_backup_ms": plan.newer_backup.as_ref().map(|backup| backup.changed.0),
    });
    output.print(&value, || next_steps(plan, &node))
}

/// Requires `--abandon` to name exactly the lost nodes, so that a copied command line cannot abandon any by accident.
fn ensure_takeover_confirmed(plan: &RecoveryPlan, said: &[u64]) -> Result<(), Error> {
    let mut said: Vec<NodeId> = said.iter().copied().map(NodeId).collect();
    said.sort_unstable();
    said.dedup();
    let others: Vec<NodeId> = plan.abandoned.iter().map(|(node, _)| *node).collect();
    if said == others {
        return Ok(());
    }
    let named = plan.abandoned.iter().map(|(node, name)| format!("{node} ({name})"));
    let typed: Vec<String> = others.iter().map(NodeId::to_string).collect();
    let acceptance = if plan.is_incomplete() { " --accept-incomplete" } else { "" };
    Err(Error::Unmet(format!(
        "nothing was changed. Node {} would permanently abandon {}. It received its last change \
         at {}: writes that the other nodes acknowledged later are lost, as are later revocations \
         and changes of locks and rules. If those nodes can still \
         be started, start them instead.\n{}\nTo continue with this node's metadata, pass --abandon {}{acceptance}",
        plan.node,
        named.collect::<Vec<_>>().join(" and "),
        time(plan.changed.0),
        backup_advice(plan),
        typed.join(",")
    )))
}

fn incomplete(plan: &RecoveryPlan) -> Error {
    Error::Unmet(format!(
        "nothing was changed. {}\nTo give up the later changes, which can include revocations and legal holds, \
         add --accept-incomplete",
        backup_advice(plan)
    ))
}

/// Says when a restore loses less. This node can examine only its own backends.
fn backup_advice(plan: &RecoveryPlan) -> String {
    let found = plan.newer_backup.as_ref().map(|backup| {
        format!(
            "Backend {} has a newer backup, with changes up to {}: to keep them, run `vaultaire cluster \
             restore` here instead. ",
            backup.backend,
            time(backup.changed.0)
        )
    });

    let unexamined = plan.unexamined.iter().map(|why| {
        format!("A backend may have a newer backup, so make it readable and try again: {why}. ")
    });

    format!(
        "{}{}If this node was down or behind, the backups on the other nodes' disks can be newer. On a machine \
         with such disks, `vaultaire cluster restore` without --accept-incomplete prints the time that it \
         would reach: if that is the latest, restore there instead.",
        found.unwrap_or_default(),
        String::from_iter(unexamined)
    )
}

fn next_steps(plan: &RecoveryPlan, node: &StoppedNode) -> String {
    format!(
        "node {} will be the only member of the cluster from its next start.\n\n\
         {}\n\n\
         Until the start, `vaultaire cluster recover --cancel` undoes the recovery. To start the node:\n\n  \
         {}\n\n\
         Its metadata lacks writes that other nodes acknowledged after {}. Users, keys, policies, \
         locks and lifecycle rules are also as of that time. Before clients can reach the node, repeat later \
         revocations, legal holds and retentions.\n\n\
         Expiration rules stay held until you confirm them. Garbage collection is paused until you have \
         reviewed the unknown blobs:\n\n  \
         vaultaire cluster reconcile",
        plan.node,
        backup_advice(plan),
        node.start_command(),
        time(plan.changed.0),
    )
}
