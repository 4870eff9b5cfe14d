//! A follower's connection to the leader of a shard. `Together` batches like a real node: commands
//! that arrive during two calls share the next one. `Alone` sends one command per call, like etcd's
//! clients.

use std::sync::Arc;

use clap::ValueEnum;
use tokio::sync::{Semaphore, mpsc, oneshot};
use vaultaire_benches::Error;
use vaultaire_cluster::raft::forward::{CommandResult, LeaderClient};
use vaultaire_proto::command::COMMANDS_PER_ENTRY_MAX;
use vaultaire_proto::{Command, NodeId, Response};

/// As many calls as a node has in flight for one group.
const CALLS_MAX: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Calls {
    Alone,
    Together,
}

type QueuedCommand = (Command, oneshot::Sender<CommandResult>);

#[derive(Debug)]
pub enum LeaderConnection {
    Alone(NodeId, LeaderClient),
    Together(mpsc::UnboundedSender<QueuedCommand>),
}

impl LeaderConnection {
    pub fn new(calls: Calls, leader: NodeId, forward: LeaderClient) -> Self {
        match calls {
            Calls::Alone => Self::Alone(leader, forward),
            Calls::Together => {
                // Unbounded, since each client waits for its answer before it sends more.
                let (queue, waiting) = mpsc::unbounded_channel();
                tokio::spawn(send_on(leader, forward, waiting));
                Self::Together(queue)
            }
        }
    }

    pub async fn ask(&self, command: Command) -> Result<Response, Error> {
        let answer = match self {
            Self::Alone(leader, forward) => forward.propose(*leader, vec![command]).await.pop(),
            Self::Together(queue) => {
                let (reply, answer) = oneshot::channel();
                queue.send((command, reply))?;
                answer.await.ok()
            }
        };
        Ok(answer.ok_or("an answer is missing")??)
    }
}

async fn send_on(
    leader: NodeId,
    forward: LeaderClient,
    mut queue: mpsc::UnboundedReceiver<QueuedCommand>,
) {
    let under_way = Arc::new(Semaphore::new(CALLS_MAX));
    let mut waiting = Vec::new();
    // Wait for a free call first, so that all commands that arrive meanwhile share it.
    while let Ok(place) = under_way.clone().acquire_owned().await {
        if queue.recv_many(&mut waiting, COMMANDS_PER_ENTRY_MAX).await == 0 {
            return;
        }
        let (commands, replies): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
        let forward = forward.clone();
        tokio::spawn(async move {
            let answers = forward.propose(leader, commands).await;
            drop(place);
            for (reply, answer) in replies.into_iter().zip(answers) {
                // The client may have given up.
                let _ = reply.send(answer);
            }
        });
    }
}
