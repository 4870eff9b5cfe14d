//! The connections from one process to the groups of all other nodes.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use vaultaire_cluster::exclusion::Exclusion;
use vaultaire_cluster::peer::calls::{AppendResponses, CallError, HeldLog, Peers};
use vaultaire_cluster::raft::replica::Replica;
use vaultaire_cluster::refusal::Refusal;
use vaultaire_cluster::tables::table::Table;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::snapshot_part::Part;
use vaultaire_proto::{GroupId, NodeId};

use super::{End, Endpoint, Network};

fn failed(why: &str) -> CallError {
    CallError::Failed(why.to_owned())
}

fn refused(error: Refusal) -> CallError {
    CallError::Failed(error.to_string())
}

#[derive(Debug)]
pub struct SimulatedPeers {
    network: Network,
    node: NodeId,
    life: u64,
}

impl SimulatedPeers {
    pub fn new(network: Network, node: NodeId, life: u64) -> Self {
        Self { network, node, life }
    }

    fn end(&self) -> End {
        (self.node, self.life)
    }

    /// The process that runs on a node, if any.
    async fn reach(&self, to: NodeId) -> Result<(End, Endpoint), CallError> {
        if !self.network.lives(self.end()) {
            return std::future::pending().await;
        }
        let Some(endpoint) = self.network.endpoint(to) else {
            sleep(self.network.takes()).await;
            return Err(failed("the connection is refused"));
        };
        Ok(((to, endpoint.life), endpoint))
    }

    /// Sends a call and waits for the answer. The other side finishes even if nobody waits.
    async fn call<T, W>(
        &self,
        to: NodeId,
        what: &str,
        group: u32,
        deadline: Duration,
        work: impl FnOnce(Arc<Replica>) -> W + Send + 'static,
    ) -> Result<T, CallError>
    where
        T: Send + 'static,
        W: Future<Output = Result<T, CallError>> + Send,
    {
        let (network, from) = (self.network.clone(), self.end());
        let call = async {
            let (end, endpoint) = self.reach(to).await?;
            let (answer_tx, answer_rx) = oneshot::channel();
            let what = what.to_owned();
            tokio::spawn(async move {
                let (lost, answer_lost) = (network.loses(), network.loses());
                network.travel().await;
                if network.deliver(from, end).await.is_err() || lost {
                    network.trace.add(format_args!("lost {what} {group} {from:?} {end:?}"));
                    return;
                }
                network.trace.add(format_args!("call {what} {group} {from:?} {end:?}"));
                let answer = match group_of(&endpoint, group) {
                    Some(replica) => work(replica).await,
                    None => Err(CallError::Refused("the group does not run here".to_owned())),
                };
                network.travel().await;
                if network.deliver(end, from).await.is_err() || answer_lost {
                    network.trace.add(format_args!("lost answer {what} {group} {from:?} {end:?}"));
                    return;
                }
                let error = answer.as_ref().err();
                network.trace.add(format_args!("answer {what} {group} {from:?} {end:?} {error:?}"));
                let _ = answer_tx.send(answer);
            });
            match answer_rx.await {
                Ok(answer) => answer,
                Err(_) => {
                    // It takes a while to notice that a connection is broken.
                    sleep(self.network.takes()).await;
                    Err(failed("the connection broke"))
                }
            }
        };
        timeout(deadline, call).await.unwrap_or_else(|_| Err(failed("no answer in time")))
    }
}

fn group_of(endpoint: &Endpoint, group: u32) -> Option<Arc<Replica>> {
    endpoint.directory.get(GroupId(u16::try_from(group).ok()?))
}

/// Forwards items in order, until the connection breaks.
async fn pump<T: Send>(
    network: Network,
    from: End,
    to: End,
    mut items: BoxStream<'static, T>,
    out: mpsc::UnboundedSender<Result<T, CallError>>,
    describe: impl Fn(&T) -> String + Send,
) {
    loop {
        let item = tokio::select! {
            biased;
            // The other direction is broken, or the receiver has gone.
            () = out.closed() => return,
            item = items.next() => item,
        };
        let Some(item) = item else { return };
        if network.deliver(from, to).await.is_err() {
            network.trace.add(format_args!("broken {from:?} {to:?}"));
            let _ = out.send(Err(failed("the connection broke")));
            return;
        }
        network.trace.add(format_args!("{from:?} {to:?} {}", describe(&item)));
        if out.send(Ok(item)).is_err() {
            return;
        }
    }
}

/// Takes each item as soon as it is there, and gives it out after its way.
fn delayed<T: Send + 'static>(
    mut items: BoxStream<'static, T>,
    way: Duration,
) -> BoxStream<'static, T> {
    if way.is_zero() {
        return items;
    }
    let (tx, rx) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            let item = tokio::select! {
                biased;
                () = tx.closed() => None,
                item = items.next() => item,
            };
            let Some(item) = item else { return };
            let _ = tx.send((Instant::now() + way, item));
        }
    });
    let arrive = |(due, item)| async move {
        sleep_until(due).await;
        item
    };
    receiver(rx).then(arrive).boxed()
}

fn receiver<T: Send + 'static>(from: mpsc::UnboundedReceiver<T>) -> BoxStream<'static, T> {
    stream::unfold(from, |mut from| async { from.recv().await.map(|item| (item, from)) }).boxed()
}

/// The items up to the first failure, like the other side of a broken connection sees them.
fn whole<T: Send + 'static>(
    items: BoxStream<'static, Result<T, CallError>>,
) -> BoxStream<'static, T> {
    items
        .take_while(|item| std::future::ready(item.is_ok()))
        .filter_map(|item| std::future::ready(item.ok()))
        .boxed()
}

fn of_request(request: &wire::AppendRequest) -> String {
    let id = |id: &Option<wire::LogId>| id.as_ref().map_or((0, 0), |id| (id.term, id.index));
    let term = request.vote.as_ref().map_or(0, |vote| vote.term);
    let bytes: usize = request.entries.iter().map(|entry| entry.payload.len()).sum();
    let sum = request
        .entries
        .iter()
        .flat_map(|entry| entry.payload.iter())
        .fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(*byte)));
    format!(
        "append term {term} prev {:?} entries {} bytes {bytes} sum {sum:08x} committed {:?}",
        id(&request.prev),
        request.entries.len(),
        id(&request.committed),
    )
}

#[async_trait]
impl Peers for SimulatedPeers {
    /// The addresses of simulated nodes never change.
    fn follow(&self, _control: Arc<Table>) {}

    /// As in the peer port, only a leader that a majority confirms can object. No node comes back after
    /// its removal here.
    async fn objection(
        &self,
        to: NodeId,
        group: GroupId,
        held: HeldLog,
        deadline: Duration,
    ) -> Option<Exclusion> {
        let node = self.node;
        let work = move |replica: Arc<Replica>| async move {
            let is_confirmed = replica.take_read_index().await.index.is_some();
            Ok(if is_confirmed { replica.objection(node, held) } else { None })
        };
        self.call(to, "objection", u32::from(group.0), deadline, work).await.ok().flatten()
    }

    /// A simulated node that goes on alone stays cut off from the others. They hear of it from their
    /// backends only.
    async fn superseded(&self) -> String {
        std::future::pending().await
    }

    async fn append(
        &self,
        to: NodeId,
        group: GroupId,
        requests: BoxStream<'static, wire::AppendRequest>,
    ) -> Result<AppendResponses, CallError> {
        let (end, endpoint) = self.reach(to).await?;
        let from = self.end();
        // As in HTTP/2, requests follow the opening at once, and its answer takes a round trip.
        let requests = delayed(requests, self.network.way());
        self.network.travel().await;
        if self.network.deliver(from, end).await.is_err() {
            return Err(failed("the connection broke"));
        }
        let Some(replica) = group_of(&endpoint, u32::from(group.0)) else {
            return Err(CallError::Refused("the group does not run here".to_owned()));
        };
        let network = self.network.clone();
        let requests =
            requests.inspect(move |request| network.leads(group, request.vote.as_ref())).boxed();
        let (request_tx, request_rx) = mpsc::unbounded_channel();
        let (answer_tx, answer_rx) = mpsc::unbounded_channel();
        let describe =
            move |request: &wire::AppendRequest| format!("{group} {}", of_request(request));
        tokio::spawn(pump(self.network.clone(), from, end, requests, request_tx, describe));
        let answers = replica.append(whole(receiver(request_rx))).boxed();
        let describe = move |answer: &Result<wire::AppendResponse, Refusal>| match answer {
            Ok(answer) => format!("{group} {:?}", answer.outcome),
            Err(_) => format!("{group} refused"),
        };
        tokio::spawn(pump(self.network.clone(), end, from, answers, answer_tx, describe));
        let answers = receiver(answer_rx).map(|answer| match answer {
            Ok(answer) => answer.map_err(refused),
            Err(broken) => Err(broken),
        });
        let answers = delayed(answers.boxed(), self.network.way());
        self.network.travel().await;
        Ok(answers)
    }

    async fn vote(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::VoteRequest,
    ) -> Result<wire::VoteResponse, CallError> {
        let group = request.group;
        let (network, counts) = (self.network.clone(), !request.pre_vote);
        let work = move |replica: Arc<Replica>| async move {
            let answer = replica.ballot(request).await.map_err(refused);
            if counts && answer.as_ref().is_ok_and(|answer| answer.granted) {
                network.votes(to);
            }
            answer
        };
        self.call(to, "vote", group, deadline, work).await
    }

    async fn transfer_leader(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::TransferLeaderRequest,
    ) -> Result<wire::TransferLeaderResponse, CallError> {
        let group = request.group;
        let work = move |replica: Arc<Replica>| async move {
            replica.take_over(request).await.map_err(refused)
        };
        self.call(to, "transfer", group, deadline, work).await
    }

    async fn snapshot_progress(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::SnapshotProgressRequest,
    ) -> Result<wire::SnapshotProgressResponse, CallError> {
        let (_, endpoint) = self.reach(to).await?;
        let head = request.head.unwrap_or_default();
        let (group, landing) = (head.group, Arc::clone(&endpoint.landing));
        let work = move |replica: Arc<Replica>| async move {
            replica.snapshot_progress(&landing, head).await.map_err(refused)
        };
        self.call(to, "snapshot progress", group, deadline, work).await
    }

    async fn install_snapshot(
        &self,
        to: NodeId,
        mut parts: BoxStream<'static, wire::SnapshotPart>,
    ) -> Result<wire::SnapshotResponse, CallError> {
        let Some(Part::Head(head)) = parts.next().await.and_then(|part| part.part) else {
            return Err(CallError::Refused(
                "the snapshot stream does not begin with a header".to_owned(),
            ));
        };
        let (end, endpoint) = self.reach(to).await?;
        let (network, from) = (self.network.clone(), self.end());
        let landing = Arc::clone(&endpoint.landing);
        let (sent, arriving) = mpsc::unbounded_channel();
        let describe = |part: &wire::SnapshotPart| match &part.part {
            Some(Part::Chunk(chunk)) => format!("snapshot chunk of {} bytes", chunk.len()),
            Some(Part::Head(_)) | None => "snapshot nonsense".to_owned(),
        };
        tokio::spawn(pump(network, from, end, parts, sent, describe));
        let chunks = receiver(arriving).map(|part| match part?.part {
            Some(Part::Chunk(chunk)) => Ok(chunk),
            Some(Part::Head(_)) | None => {
                Err(failed("the snapshot stream has a message that is not a chunk"))
            }
        });
        let group = head.group;
        let work = move |replica: Arc<Replica>| async move {
            replica.install(&landing, head, chunks).await.map_err(refused)
        };
        self.call(to, "snapshot", group, Duration::from_secs(3600), work).await
    }

    async fn propose(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ProposeRequest,
    ) -> Result<wire::ProposeResponse, CallError> {
        let group = request.group;
        let work = move |replica: Arc<Replica>| async move {
            replica.take_proposals(request).await.map_err(refused)
        };
        self.call(to, "propose", group, deadline, work).await
    }

    async fn read_index(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ReadIndexRequest,
    ) -> Result<wire::ReadIndexResponse, CallError> {
        let group = request.group;
        let work = |replica: Arc<Replica>| async move { Ok(replica.take_read_index().await) };
        self.call(to, "read index", group, deadline, work).await
    }

    async fn positions(
        &self,
        to: NodeId,
        deadline: Duration,
    ) -> Result<wire::Positions, CallError> {
        let (_, endpoint) = self.reach(to).await?;
        let directory = Arc::clone(&endpoint.directory);
        let work = move |_: Arc<Replica>| async move { Ok(directory.positions()) };
        self.call(to, "positions", 0, deadline, work).await
    }
}
