//! Lets empty nodes join a cluster, and takes others out of it for good, like an operator does with
//! `vaultaire cluster join` and `remove`. Nothing else changes the members meanwhile.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_proto::command::members::MemberChange;
use vaultaire_proto::level::supported_command_level;
use vaultaire_proto::row::{NodePhase, NodeRole};
use vaultaire_proto::{
    Answer, Catalog, Consistency, GroupId, NodeId, Operation, Query, Rejection, Response,
};

use super::bootstrap::{NOT_AFTER, command, origin};
use super::dice::Dice;
use super::node::{Node, NodeData, Nodes, RunningNode};
use super::world::World;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct Members {
    pub nodes: Nodes,
    world: Arc<World>,
    /// The id of the latest node. Ids are never used again.
    latest: NodeId,
    /// The id of the latest request.
    request: u128,
}

pub fn address(id: NodeId) -> String {
    format!("node-{id}:1")
}

impl Members {
    /// A cluster that is about to be founded.
    pub fn none(world: &Arc<World>) -> Self {
        Self { nodes: Nodes::new(), world: Arc::clone(world), latest: NodeId(0), request: 0 }
    }

    /// Founds a cluster of voters that all run this release.
    pub async fn found(world: &Arc<World>, voters: u64) -> Self {
        let mut members = Self::none(world);
        let id = NodeId(1);
        members.add(id).await;

        let first = Operation::RegisterNode {
            node: id,
            incarnation: 1,
            name: "node-1".to_owned(),
            address: address(id),
            zone: String::new(),
            region: String::new(),
        };
        members.commit(GroupId::CONTROL, first).await;
        for _ in 1..voters {
            members.join().await;
        }

        let command_level = supported_command_level();
        members.ready().await.groups.allowed_commands().learn(command_level);
        members.commit(GroupId::CONTROL, Operation::RaiseCommandLevel { command_level }).await;
        members
    }

    /// A cluster whose nodes all have joined. The dice keep the ids of requests apart from earlier ones.
    pub fn of(world: &Arc<World>, nodes: Nodes, dice: &Dice) -> Self {
        let latest = nodes.keys().copied().max().unwrap_or(NodeId(0));
        let request = u128::from_be_bytes(dice.bytes());
        Self { nodes, world: Arc::clone(world), latest, request }
    }

    /// A node that serves. Waits for one if there is none.
    pub async fn ready(&self) -> Arc<RunningNode> {
        loop {
            if let Some(ready) = self.nodes.values().find_map(|node| node.ready()) {
                return ready;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Repeats a command until it is answered.
    pub async fn commit(&mut self, group: GroupId, operation: Operation) -> Response {
        self.request = self.request.wrapping_add(1);
        let command = command(group, self.request.to_be_bytes(), operation);
        loop {
            if let Ok(response) = self.ready().await.catalog.commit(command.clone()).await {
                return response;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts an empty node and waits until it serves.
    pub async fn add(&mut self, id: NodeId) {
        let node = Node::new(Arc::clone(&self.world), id, NodeData::default());
        node.start(origin(id));
        self.latest = id;
        self.nodes.insert(id, Arc::clone(&node));
        while node.ready().is_none() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Invites an empty node, which joins as a voter.
    pub async fn join(&mut self) {
        self.join_as(NodeRole::Voter).await;
    }

    pub async fn join_as(&mut self, role: NodeRole) {
        let id = NodeId(self.latest.0 + 1);
        let hash = [u8::try_from(id.0).expect("a small number"); 16];
        let invite = MemberChange::Invite { hash, expires_at: NOT_AFTER };
        self.commit(GroupId::CONTROL, Operation::ChangeMembers(invite)).await;
        let name = format!("node-{id}");
        let join = MemberChange::Join { hash, name, address: address(id), role };
        let joined = self.commit(GroupId::CONTROL, Operation::ChangeMembers(join)).await;
        assert!(matches!(&joined, Response::Node(row) if row.id == id), "{joined:?}");
        self.add(id).await;
        self.wait_for(id, NodePhase::Member).await;
    }

    /// Takes a node out for good.
    pub async fn remove(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        loop {
            let remove = Operation::ChangeMembers(MemberChange::Remove { node: id });
            match self.commit(GroupId::CONTROL, remove).await {
                Response::Node(_) => break,
                // What was in progress when the nodes went back in time is finished first.
                Response::Rejected(Rejection::MembershipChanging) => sleep(POLL_INTERVAL).await,
                other => return self.world.fail(format!("node {id} is not removed: {other:?}")),
            }
        }
        self.wait_for(id, NodePhase::Removed).await;
    }

    async fn wait_for(&self, id: NodeId, phase: NodePhase) {
        while !self.is(id, phase).await {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is(&self, id: NodeId, phase: NodePhase) -> bool {
        match self.ready().await.catalog.query(Query::Nodes, Consistency::Linearizable).await {
            Ok(Answer::Nodes(rows)) => rows.iter().any(|row| row.id == id && row.phase == phase),
            Ok(_) | Err(_) => false,
        }
    }
}
