//! Admin calls for cluster membership. A change is committed to a node's catalog row, and `membership` applies it to
//! the Raft groups. `fences` blocks the uploads of removed nodes, `leaders` spreads the group leaders over the voters,
//! `node_reports` queries nodes for their state, and `clouds` checks that a removal leaves every cloud reachable.

pub mod membership;
pub mod fences;
pub mod leaders;
pub mod node_reports;
mod clouds;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::{Proposer, accepted, rejected, request_id};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer::token::{self, Token};
use vaultaire_cluster::peer_services::about::NodeReporter;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::members::FollowerProgress;
use vaultaire_cluster::raft::purge;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::members::MemberChange;
use vaultaire_proto::row::{NodePhase, NodeRole, NodeRow};
use vaultaire_proto::state::member;
use vaultaire_proto::wire::v1::DescribeResponse;
use vaultaire_proto::{Consistency, GroupId, NodeId, Operation, Rejection, Response};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::backup::keeper::BackupKeeper;
use crate::decommission::DecommissionContext;
use crate::decommission::retirement::{DiskRemoval, abandon_disks};
use crate::members::node_reports::ask_one;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// A token that is valid for longer would be as dangerous as a password.
const TOKEN_VALID_MAX_MS: u64 = 7 * 24 * HOUR_MS;

/// The context of the admin calls for nodes.
#[derive(Debug)]
pub struct MembersContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub groups: Arc<Groups>,
    /// `None` without a `[peer]` section.
    pub authority: Option<Authority>,
    pub node: NodeId,
    pub pool: Arc<PeerPool>,
    pub about: Arc<NodeReporter>,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
    pub decommission: Arc<DecommissionContext>,
    pub backups: Arc<BackupKeeper>,
}

handlers! {
    context: MembersContext;
    ListMembersRequest => list, reads;
    CreateJoinTokenRequest => invite, |_| Effect::on("a node to come");
    RevokeJoinTokensRequest => revoke_tokens, |_| Effect::on("all join tokens");
    SetRoleRequest => set_role, |request| Effect::on(&request.name).with_id(&request.request_id);
    RemoveMemberRequest => remove, |request| {
        Effect::on(&request.name).with_id(&request.request_id).running_again().unless(request.validate_only)
    };
    TransferLeaderRequest => transfer_leader, |request| Effect::on(&request.name).running_again();
    TakeSnapshotRequest => take_snapshot, |_| Effect::on("this node").running_again();
}

async fn list(
    ctx: &MembersContext,
    _: admin::ListMembersRequest,
) -> Result<admin::ListMembersResponse, Error> {
    // Needs no quorum, since operators look here when there is none.
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;
    let view = MembershipView::of(ctx);
    let members = nodes.iter().map(|row| view.to_proto(row)).collect();
    Ok(admin::ListMembersResponse { members })
}

pub fn role_of(row: &NodeRow) -> admin::MemberRole {
    match row.role {
        NodeRole::Voter => admin::MemberRole::Voter,
        NodeRole::Learner => admin::MemberRole::Learner,
        NodeRole::Gateway => admin::MemberRole::Gateway,
    }
}

pub fn phase_of(row: &NodeRow) -> admin::MemberPhase {
    match row.phase {
        NodePhase::Member => admin::MemberPhase::Member,
        NodePhase::Joining => admin::MemberPhase::Joining,
        NodePhase::Changing => admin::MemberPhase::Changing,
        NodePhase::Leaving => admin::MemberPhase::Leaving,
        NodePhase::Removed => admin::MemberPhase::Removed,
    }
}

async fn invite(
    ctx: &MembersContext,
    request: admin::CreateJoinTokenRequest,
) -> Result<admin::CreateJoinTokenResponse, Error> {
    let Some(authority) = &ctx.authority else {
        let why =
            "is missing, so no node could reach this one: add a [peer] section and start it again";
        return Err(Error::setting("peer.addr", why));
    };
    let valid_ms = if request.valid_ms == 0 { HOUR_MS } else { request.valid_ms };
    if valid_ms > TOKEN_VALID_MAX_MS {
        return Err(Error::Usage("a join token is valid for seven days at most".to_owned()));
    }
    let token = Token::generate(authority.hash()?);
    let expires_at = ctx.proposer.clock().now().plus_ms(valid_ms);
    let hash = token::hash(&token.secret);
    let operation = Operation::ChangeMembers(match request.many {
        true => MemberChange::InviteMany { hash, expires_at },
        false => MemberChange::Invite { hash, expires_at },
    });
    ctx.control.ensure_supported(&operation).await?;
    ctx.proposer.commit_accepted("a join token", GroupId::CONTROL, operation).await?;
    Ok(admin::CreateJoinTokenResponse { token: token.text(), expires_at_ms: expires_at.0 })
}

async fn revoke_tokens(
    ctx: &MembersContext,
    _: admin::RevokeJoinTokensRequest,
) -> Result<admin::RevokeJoinTokensResponse, Error> {
    let operation = Operation::ChangeMembers(MemberChange::RevokeTokens);
    ctx.control.propose_anywhere("the join tokens", operation).await?;
    Ok(admin::RevokeJoinTokensResponse {})
}

async fn set_role(
    ctx: &MembersContext,
    request: admin::SetRoleRequest,
) -> Result<admin::SetRoleResponse, Error> {
    let node = named(&request.name)?;
    let role = match request.role() {
        admin::MemberRole::Voter => NodeRole::Voter,
        admin::MemberRole::Learner => NodeRole::Learner,
        admin::MemberRole::Gateway | admin::MemberRole::Unspecified => {
            return Err(Error::Usage("specify whether the node should vote".to_owned()));
        }
    };
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    if nodes.iter().any(|row| row.id == node && row.role == NodeRole::Gateway) {
        return Err(Error::Usage(format!(
            "node {node} is a gateway, which has no log to vote with: remove it, and join it again without --gateway, with an \
             empty data directory"
        )));
    }
    if role == NodeRole::Learner {
        ensure_quorum_without(ctx, node).await?;
    }
    let id = &request.request_id;
    let row = change(ctx, "SetRole", node, id, MemberChange::SetRole { node, role }).await?;
    let (member, operation) =
        (Some(MembershipView::of(ctx).to_proto(&row)), names::operation_of_node(node));
    Ok(admin::SetRoleResponse { member, operation })
}

async fn remove(
    ctx: &MembersContext,
    request: admin::RemoveMemberRequest,
) -> Result<admin::RemoveMemberResponse, Error> {
    let node = named(&request.name)?;
    ensure_quorum_without(ctx, node).await?;
    let id = &request.request_id;
    let disks = match request.lost {
        true => DiskRemoval::Lost { accepted_losses: request.accepted_losses },
        false => DiskRemoval::Empty,
    };
    if !request.keep_disks {
        clouds::ensure_reachable_without(ctx, node, disks).await?;
        abandon_disks(&ctx.decommission, node, disks, request.validate_only).await?;
    } else if request.lost {
        return Err(Error::Usage("disks cannot be both kept and lost".to_owned()));
    } else if ask_one(ctx, node).await.is_ok() {
        return Err(Error::Unmet(format!(
            "node {node} is running, and its disks would become unreachable: stop it first"
        )));
    }
    let row = match request.validate_only {
        true => known(ctx, node).await?,
        false => change(ctx, "RemoveMember", node, id, MemberChange::Remove { node }).await?,
    };
    let (member, operation) =
        (Some(MembershipView::of(ctx).to_proto(&row)), names::operation_of_node(node));
    Ok(admin::RemoveMemberResponse { member, operation })
}

async fn transfer_leader(
    ctx: &MembersContext,
    request: admin::TransferLeaderRequest,
) -> Result<admin::TransferLeaderResponse, Error> {
    ctx.control.ensure_groups()?;
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let (voters, _) = member::wanted_members(&nodes);
    let candidates: BTreeSet<u64> = match request.name.is_empty() {
        true => voters.iter().map(|node| node.0).filter(|node| *node != ctx.node.0).collect(),
        false => {
            let node = named(&request.name)?;
            if !voters.contains(&node) {
                return Err(Error::Usage(format!("node {node} does not vote, so it cannot lead")));
            }
            BTreeSet::from([node.0])
        }
    };
    if candidates.is_empty() || candidates == BTreeSet::from([ctx.node.0]) {
        return Err(Error::Usage("there is no other voter to transfer leadership to".to_owned()));
    }
    let mut groups = Vec::new();
    for replica in ctx.groups.replicas().iter().filter(|replica| replica.leads()) {
        replica.transfer_leadership(&candidates).await?;
        groups.push(format!("{}{}", names::GROUPS, replica.id));
    }
    Ok(admin::TransferLeaderResponse { groups })
}

async fn take_snapshot(
    ctx: &MembersContext,
    _: admin::TakeSnapshotRequest,
) -> Result<admin::TakeSnapshotResponse, Error> {
    ctx.control.ensure_groups()?;

    // The log keeps the entries that a backup lacks.
    ctx.backups.flush().await;

    let mut durable_indexes = Vec::new();
    for replica in ctx.groups.replicas() {
        durable_indexes.push(purge::shorten(replica).await?);
    }
    Ok(admin::TakeSnapshotResponse { durable_indexes })
}

fn named(name: &str) -> Result<NodeId, Error> {
    let id = names::within(names::NODES, name)?;
    id.parse().map(NodeId).map_err(|_| {
        Error::Usage(format!("{id} is not a node id; `vaultaire cluster members` lists them"))
    })
}

/// The state of the other nodes, as this node's Raft groups see it.
struct MembershipView {
    leads: BTreeMap<NodeId, Vec<String>>,
    followers: BTreeMap<u64, FollowerProgress>,
}

impl MembershipView {
    fn of(ctx: &MembersContext) -> Self {
        let mut leads: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
        let mut followers: BTreeMap<u64, FollowerProgress> = BTreeMap::new();
        for replica in ctx.groups.replicas() {
            if let Some(leader) = replica.metrics().leader {
                leads.entry(leader).or_default().push(format!("{}{}", names::GROUPS, replica.id));
            }
            for (node, follower) in replica.followers() {
                let known = followers.entry(node).or_insert(follower);
                known.behind_entries = known.behind_entries.max(follower.behind_entries);
                known.heard_ms_ago = known.heard_ms_ago.min(follower.heard_ms_ago);
            }
        }
        Self { leads, followers }
    }

    fn to_proto(&self, row: &NodeRow) -> admin::Member {
        let follower = self.followers.get(&row.id.0);
        admin::Member {
            name: format!("{}{}", names::NODES, row.id),
            node_name: row.name.clone(),
            address: row.address.clone(),
            role: role_of(row).into(),
            phase: phase_of(row).into(),
            incarnation: row.incarnation,
            leads: self.leads.get(&row.id).cloned().unwrap_or_default(),
            behind_entries: follower.map(|follower| follower.behind_entries),
            heard_ms_ago: follower.and_then(|follower| follower.heard_ms_ago),
            zone: row.zone.clone(),
            region: row.region.clone(),
        }
    }
}

/// The row of a node that was not removed.
pub async fn known(ctx: &MembersContext, node: NodeId) -> Result<NodeRow, Error> {
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let row = nodes.into_iter().find(|row| row.id == node && row.phase != NodePhase::Removed);
    row.ok_or_else(|| rejected(&format!("node {node}"), Rejection::NoSuchNode))
}

/// Commits a change, under a request id that is derived from the caller's `id`.
pub async fn change(
    ctx: &MembersContext,
    call: &str,
    node: NodeId,
    id: &str,
    change: MemberChange,
) -> Result<NodeRow, Error> {
    let subject = format!("node {node}");
    let request = request_id(call, &subject, id);
    let operation = Operation::ChangeMembers(change);
    let answer = ctx.proposer.commit_as(request, GroupId::CONTROL, operation).await?;
    match accepted(&subject, answer)? {
        Response::Node(row) => Ok(row),
        _ => Err(Error::UnexpectedAnswer { question: "change members" }),
    }
}

/// Fails unless a majority of the voters that would remain can be reached.
pub async fn ensure_quorum_without(ctx: &MembersContext, without: NodeId) -> Result<(), Error> {
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let left: Vec<NodeId> =
        member::wanted_members(&nodes).0.into_iter().filter(|node| *node != without).collect();
    // `apply` refuses that too, but a dry run never gets there.
    if left.is_empty() {
        accepted(&format!("node {without}"), Response::Rejected(Rejection::LastVoter))?;
    }
    let replies = join_all(left.iter().map(|node| ask_one(ctx, *node))).await;
    // A starting node responds before it can vote in every group.
    let groups = usize::from(ctx.proposer.catalog().cluster().shards) + 1;
    let votes = |reply: &&DescribeResponse| reply.groups.len() == groups;
    let alive = replies.iter().flatten().filter(votes).count();
    match alive * 2 > left.len() {
        true => Ok(()),
        false => Err(Error::Unmet(format!(
            "without node {without} there would be {} voter(s), and only {alive} of them can be \
             reached: no majority, so the cluster would lose its quorum; start the others first",
            left.len()
        ))),
    }
}
