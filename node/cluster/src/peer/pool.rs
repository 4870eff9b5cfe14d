//! Connections to other nodes: two for each, so that a snapshot never delays a heartbeat. They are
//! opened on first use, reconnect by themselves, and follow a node to a new address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use vaultaire_proto::row::{BackendRow, NodePhase, NodeRow};
use vaultaire_proto::state::{self, key, member, rows};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::peer_client::PeerClient;
use vaultaire_proto::{BackendId, ClusterId, NodeId};

use super::authority::Credentials;
use super::exchange::Exchange;
use super::{CLUSTER, FROM, GENERATION, TO, server_name};
use crate::exclusion::Reason;
use crate::tables::table::Table;

/// A peer that takes longer to accept a connection is tried again later.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// Interval of keep-alive pings, and the longest wait for an answer. Together well below two
/// election timeouts, so that a cut link is noticed before it is needed again.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
const KEEP_ALIVE_MAX: Duration = Duration::from_secs(2);

/// Flow-control windows: bytes sent but not read yet. A stream carries at most one window in a round
/// trip, and a reader that stalls keeps a whole one in memory.
///
/// They are fixed. hyper's adaptive window is the same for a stream and its connection, so that one
/// slow client would stop all other transfers from a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    pub stream_bytes: u32,
    pub connection_bytes: u32,
}

impl Windows {
    pub const NEAR: Self = Self { stream_bytes: 2 << 20, connection_bytes: 8 << 20 };
    /// Enough for a gigabit a second over a round trip of 80 ms.
    pub const FAR: Self = Self { stream_bytes: 16 << 20, connection_bytes: 64 << 20 };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionPurpose {
    /// Raft, commands and barriers.
    Control,
    /// Snapshots and blobs.
    Bulk,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("node {node} cannot be reached: {why}")]
pub struct Unreachable {
    pub node: NodeId,
    pub why: String,
}

/// A gateway's copy of the node and backend rows, which another node has sent.
#[derive(Debug, Default)]
struct GatewayRows {
    /// Shared, because every request of a gateway reads them.
    nodes: Arc<[NodeRow]>,
    backends: Vec<BackendRow>,
}

struct Link {
    address: String,
    windows: Windows,
    channel: Channel,
    exchange: Arc<Exchange>,
}

pub struct PeerPool {
    cluster: ClusterId,
    node: NodeId,
    /// `None` without a `[peer]` section.
    credentials: Option<Credentials>,
    /// The control group's table, which has the nodes' addresses. Empty until it is open.
    control: OnceLock<Arc<Table>>,
    /// Every call needs the row of a node. Each is kept with the revision of the rows that it came from.
    recent_rows: RwLock<BTreeMap<NodeId, (u64, NodeRow)>>,
    /// What a gateway uses instead, since it has no rows.
    gateway_rows: RwLock<GatewayRows>,
    /// Nodes that have moved: the address that their rows have, and the one where they answer.
    moved: RwLock<BTreeMap<NodeId, (String, String)>>,
    links: Mutex<BTreeMap<(NodeId, ConnectionPurpose), Link>>,
    generation: AtomicU32,
    /// Set once another node reports that the cluster was recovered without this one.
    superseded: watch::Sender<Option<String>>,
}

impl std::fmt::Debug for PeerPool {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Pool").field("node", &self.node).finish_non_exhaustive()
    }
}

impl PeerPool {
    pub fn new(cluster: ClusterId, node: NodeId, credentials: Option<Credentials>) -> Self {
        Self {
            generation: AtomicU32::new(1),
            superseded: watch::Sender::new(None),
            cluster,
            node,
            credentials,
            control: OnceLock::new(),
            recent_rows: RwLock::default(),
            gateway_rows: RwLock::default(),
            moved: RwLock::default(),
            links: Mutex::default(),
        }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// This node's cluster generation, which each disaster recovery increases.
    pub fn generation(&self) -> u32 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Records this node's cluster generation. The latest one counts.
    pub fn learn_generation(&self, generation: u32) {
        self.generation.fetch_max(generation, Ordering::Relaxed);
    }

    /// Stops this node, because the cluster was recovered without it.
    pub fn stop_as_superseded(&self, why: &str) {
        self.superseded.send_replace(Some(why.to_owned()));
    }

    /// Returns why this node must end, once there is a reason.
    pub async fn superseded(&self) -> String {
        let mut reason = self.superseded.subscribe();
        // The sender lives as long as this pool.
        let found = reason.wait_for(Option::is_some).await;
        found.ok().and_then(|why| why.clone()).unwrap_or_default()
    }

    /// Sets the control group's table, which has the nodes' addresses. It may be stale: a node that has a new
    /// address registers it by itself.
    pub fn follow(&self, control: Arc<Table>) {
        if let Some(cluster) = state::cluster(&control.view()) {
            self.learn_generation(cluster.generation);
        }
        if self.control.set(control).is_err() {
            tracing::error!("the control group was opened twice, which is a bug");
        }
    }

    /// Replaces the rows that a gateway uses, with those that another node has sent.
    pub fn learn(&self, nodes: Vec<NodeRow>, backends: Vec<BackendRow>) {
        *self.gateway_rows.write() = GatewayRows { nodes: nodes.into(), backends };
    }

    /// All nodes that a gateway knows.
    pub fn gateway_nodes(&self) -> Arc<[NodeRow]> {
        Arc::clone(&self.gateway_rows.read().nodes)
    }

    /// The row of a node, if it is known.
    pub fn row(&self, node: NodeId) -> Option<NodeRow> {
        match self.control.get() {
            Some(control) => self.row_in(control, node),
            None => self.gateway_rows.read().nodes.iter().find(|row| row.id == node).cloned(),
        }
    }

    fn row_in(&self, control: &Table, node: NodeId) -> Option<NodeRow> {
        // Read before the view. If the rows change in between, this revision never comes again.
        let revision = control.revision();
        if let Some((of, row)) = self.recent_rows.read().get(&node)
            && Some(*of) == revision
        {
            return Some(row.clone());
        }

        let row: NodeRow = rows::get(&control.view(), &key::node(node))?;
        if let Some(revision) = revision {
            self.recent_rows.write().insert(node, (revision, row.clone()));
        }
        Some(row)
    }

    /// All other nodes of the cluster that have an address, in the order of their ids.
    pub fn others(&self) -> Vec<NodeId> {
        let is_other = |row: &NodeRow| {
            row.id != self.node && row.phase != NodePhase::Removed && !row.address.is_empty()
        };
        let rows: Vec<NodeRow> = match self.control.get() {
            Some(control) => member::all(&control.view()),
            None => self.gateway_rows.read().nodes.to_vec(),
        };
        rows.into_iter().filter(is_other).map(|row| row.id).collect()
    }

    /// Whether a backend belongs to this node alone.
    pub fn owns(&self, backend: BackendId) -> bool {
        let row: Option<BackendRow> = match self.control.get() {
            Some(control) => rows::get(&control.view(), &key::backend(backend)),
            None => self.gateway_rows.read().backends.iter().find(|row| row.id == backend).cloned(),
        };
        row.is_some_and(|row| row.node == Some(self.node))
    }

    /// The connection to a node. Only its use shows whether the node answers.
    pub fn channel(&self, node: NodeId, lane: ConnectionPurpose) -> Result<Channel, Unreachable> {
        self.with_link(node, lane, |link| link.channel.clone())
    }

    /// The shared stream for small calls to a node, if it is open. Otherwise a later call may find it open.
    pub fn exchange(&self, node: NodeId, lane: ConnectionPurpose) -> Option<Arc<Exchange>> {
        let exchange = self.with_link(node, lane, |link| Arc::clone(&link.exchange)).ok()?;
        exchange.ensure_open(|| self.request(node, None, ())).then_some(exchange)
    }

    fn with_link<T>(
        &self,
        node: NodeId,
        lane: ConnectionPurpose,
        take: impl FnOnce(&Link) -> T,
    ) -> Result<T, Unreachable> {
        let unreachable = |why: &str| Unreachable { node, why: why.to_owned() };
        let row = self.row(node).ok_or_else(|| unreachable("this node does not know it"))?;
        if row.phase == NodePhase::Removed {
            return Err(unreachable("it was removed from the cluster"));
        }
        if row.address.is_empty() {
            return Err(unreachable("it has not advertised an address"));
        }
        let windows = self.windows(&row, lane);
        // Once the node has registered its new address, the row counts again.
        let moved = self.moved.read().get(&node).filter(|(from, _)| *from == row.address).cloned();
        let address = moved.map_or(row.address, |(_, to)| to);
        let mut links = self.links.lock();
        let fits = |link: &&Link| link.address == address && link.windows == windows;
        if let Some(link) = links.get(&(node, lane)).filter(fits) {
            return Ok(take(link));
        }

        let channel = self.dial(node, &address, windows)?;
        let exchange = Arc::new(Exchange::new(channel.clone()));
        let link = Link { address, windows, channel, exchange };
        let taken = take(&link);
        links.insert((node, lane), link);
        Ok(taken)
    }

    /// Only blobs from another region are worth the memory of large windows.
    fn windows(&self, to: &NodeRow, lane: ConnectionPurpose) -> Windows {
        let is_far = || self.row(self.node).is_some_and(|here| here.region != to.region);
        match lane {
            ConnectionPurpose::Bulk if is_far() => Windows::FAR,
            ConnectionPurpose::Bulk | ConnectionPurpose::Control => Windows::NEAR,
        }
    }

    /// Looks for a node at another address than that of its row, and remembers it if it is there.
    pub async fn find(&self, node: NodeId, address: SocketAddr, deadline: Duration) {
        let Some(row) = self.row(node) else { return };
        let Ok(channel) = self.dial(node, &address.to_string(), Windows::NEAR) else { return };
        let asked = self.request(node, Some(deadline), wire::DescribeRequest {});
        // The certificate and the peer's `Guard` prove that it is the right node, even if it refuses this one.
        let is_it = match PeerClient::new(channel).describe(asked).await {
            Ok(_) => true,
            Err(refusal) => Reason::of(&refusal).is_some(),
        };
        if is_it {
            tracing::info!(%node, %address, "a node has moved and is found by `peer.seeds`");
            self.moved.write().insert(node, (row.address, address.to_string()));
        }
    }

    fn dial(&self, node: NodeId, address: &str, windows: Windows) -> Result<Channel, Unreachable> {
        let unreachable = |why: String| Unreachable { node, why };
        let missing = "this node has no [peer] section in its configuration";
        let credentials = self.credentials.as_ref();
        let credentials = credentials.ok_or_else(|| unreachable(missing.to_owned()))?;
        let tls = ClientTlsConfig::new()
            .ca_certificate(credentials.authority.clone())
            .identity(credentials.identity.clone())
            .domain_name(server_name(self.cluster, node));
        let endpoint = Endpoint::from_shared(format!("https://{address}"))
            .and_then(|endpoint| endpoint.tls_config(tls))
            .map_err(|error| unreachable(format!("{address}: {error}")))?;
        Ok(lazy(endpoint, windows))
    }

    /// A request with its deadline, and with the metadata that the other node's `Guard` checks.
    pub fn request<T>(&self, to: NodeId, deadline: Option<Duration>, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        let generation = u64::from(self.generation());
        for (name, value) in [(FROM, self.node.0), (TO, to.0), (GENERATION, generation)] {
            metadata.insert(name, MetadataValue::from(value));
        }
        if let Ok(cluster) = MetadataValue::try_from(self.cluster.to_string()) {
            metadata.insert(CLUSTER, cluster);
        }
        if let Some(deadline) = deadline {
            request.set_timeout(deadline);
        }
        request
    }
}

/// A connection that is opened on first use. The timeout covers the TLS handshake too: tonic's own
/// connector limits TCP alone, and a peer that accepts and then hangs would block every call for
/// ever.
pub fn lazy(endpoint: Endpoint, windows: Windows) -> Channel {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    endpoint
        .connect_timeout(CONNECT_MAX)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_MAX)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(windows.stream_bytes)
        .initial_connection_window_size(windows.connection_bytes)
        .connect_with_connector_lazy(connector)
}
