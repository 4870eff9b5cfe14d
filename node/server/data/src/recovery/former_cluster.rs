//! Reads the members and backends of the cluster as it was before a recovery, and checks that one node can safely
//! continue alone: no other member may still be running.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::timeout;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::calls::{HeldLog, Peers as _};
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer::seeds;
use vaultaire_cluster::tables::Store;
use vaultaire_cluster::tables::table::Table;
use vaultaire_proto::row::{BackendRow, ClusterRow, NodePhase, NodeRole, NodeRow};
use vaultaire_proto::state::{self, backend, clock, member};
use vaultaire_proto::tables::Reader;
use vaultaire_proto::{GroupId, NodeId, TimeMs};
use vaultaire_runtime::config::settings::{NamedBackend, Settings};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::{Claim, ExpectedIdentity};
use vaultaire_storage::registry;

use crate::backends::{disk_list, existing};

/// How long a node may take to show that it still runs.
const ANSWER_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct FormerCluster {
    pub cluster: ClusterRow,
    pub nodes: Vec<NodeRow>,
    pub backends: Vec<BackendRow>,
    /// When the metadata last changed.
    pub changed: TimeMs,
}

impl FormerCluster {
    /// Reads the rows of all groups. `None` if there are none.
    pub fn read(store: &Store) -> Result<Option<Self>, Error> {
        let control = store.table(GroupId::CONTROL)?;
        let shards = state::cluster(&control.view()).map_or(0, |cluster| cluster.shards);

        let mut tables = vec![control];
        for shard in (1..=shards).map(GroupId) {
            tables.push(store.table(shard)?);
        }
        Self::of_tables(&tables)
    }

    /// Like `read`, for open tables, the control group first.
    pub fn of_tables(tables: &[Arc<Table>]) -> Result<Option<Self>, Error> {
        let Some(mut former) = Self::of_control(&tables[0].view()) else { return Ok(None) };
        for table in &tables[1..] {
            let shard = table.group();
            let view = table.view();
            if state::cluster(&view).is_none() {
                return Err(Error::Problem(format!(
                    "this node has received no data of group {shard} yet, so it cannot be used \
                     for quorum recovery: recover another node"
                )));
            }
            former.changed = former.changed.max(clock::get(&view).0);
        }
        Ok(Some(former))
    }

    /// Reads only the rows of the control group.
    pub fn of_control(control: &impl Reader) -> Option<Self> {
        Some(Self {
            cluster: state::cluster(control)?,
            nodes: member::all(control),
            backends: backend::all(control),
            changed: clock::get(control).0,
        })
    }

    /// The members besides `node`.
    pub fn others(&self, node: NodeId) -> Vec<&NodeRow> {
        let is_other = |row: &&NodeRow| row.id != node && row.phase != NodePhase::Removed;
        self.nodes.iter().filter(is_other).collect()
    }

    /// Fails if any of these nodes still runs, which would cause a split brain. Nodes whose address has changed are
    /// looked up through the configured seeds.
    pub async fn ensure_silent(
        &self,
        authority: Option<&Authority>,
        node: NodeId,
        asked: &[&NodeRow],
        settings: &Settings,
    ) -> Result<(), Error> {
        let Some(authority) = authority else { return ensure_ports_closed(asked).await };
        let id = self.cluster.cluster;
        let pool = PeerPool::new(id, node, Some(authority.credentials(id, node)?));
        pool.learn_generation(self.cluster.generation);
        pool.learn(self.nodes.clone(), Vec::new());
        if let Some(peer) = &settings.peer {
            seeds::look(&pool, &peer.seeds).await;
        }
        // A gateway cannot serve without the other members, so it may keep running.
        let asked = asked.iter().filter(|row| row.role != NodeRole::Gateway);
        let everything = HeldLog { end: u64::MAX, applied: None };
        let answers = asked.map(|row| async {
            // A node that rejects this one is still running.
            let runs = pool.describe(row.id, ANSWER_MAX).await.is_ok()
                || pool.objection(row.id, GroupId::CONTROL, everything, ANSWER_MAX).await.is_some();
            runs.then(|| format!("node {} ({}) at {}", row.id, row.name, row.address))
        });
        let running: Vec<String> = join_all(answers).await.into_iter().flatten().collect();
        match running.is_empty() {
            true => Ok(()),
            false => Err(Error::Unmet(format!(
                "still running: {}. If the cluster has a quorum, it needs no recovery; otherwise \
                 stop its remaining nodes first",
                running.join(", ")
            ))),
        }
    }

    /// The next catalog generation, which is above every generation recorded on the configured backends.
    pub async fn next_generation(&self, settings: &Settings, node: NodeId) -> Result<u32, Error> {
        let mut newest = self.cluster.generation;
        for named in &settings.backends {
            newest = newest.max(self.generation_at(named, node).await?);
        }
        Ok(newest.saturating_add(1))
    }

    async fn generation_at(&self, named: &NamedBackend, node: NodeId) -> Result<u32, Error> {
        let ours = self.cluster.generation;
        let Some(opening) = self.opening(named, node, ours) else {
            // An earlier restore of the same backup may have used a backend that the backup lacks.
            return match existing::stored_identity(named, self.cluster.cluster).await {
                Err(_) if named.kind().is_of_node() => Ok(ours),
                found => Ok(found?.map_or(ours, |found| found.generation())),
            };
        };

        let identified = match registry::open(&named.config, opening).await {
            Ok(backend) => backend.identify().await,
            Err(error) => Err(error),
        };
        match identified {
            // Startup reports a backend that was replaced after the backup.
            Err(StorageError::IdentityMismatch { .. })
                if let Some(found) =
                    existing::stored_identity(named, self.cluster.cluster).await? =>
            {
                Ok(found.generation())
            }
            Ok(()) => Ok(ours),
            Err(StorageError::Superseded { found, .. }) => Ok(found),
            // No other node can be using a lost local disk. Startup reports it.
            Err(_) if named.kind().is_of_node() => Ok(ours),
            Err(error) => Err(Error::Unmet(format!(
                "backend {} cannot be checked for an earlier recovery of another node: {error}. If no other \
                 node was recovered, you can continue without this backend: remove its section from the \
                 configuration, repeat the command, and add the section again when the backend responds",
                named.name
            ))),
        }
    }

    /// How to open a configured backend in some generation, if the cluster has used it.
    pub fn opening(&self, named: &NamedBackend, node: NodeId, generation: u32) -> Option<Claim> {
        let row = disk_list::known_row(&self.backends, node, named)?;
        Some(Claim {
            id: row.id,
            name: row.name.clone(),
            cluster: self.cluster.cluster.to_string(),
            generation,
            recovered_node: self.cluster.recovered_node,
            expect: ExpectedIdentity::Ours,
        })
    }
}

/// Without the cluster's CA, other nodes cannot be queried. An open peer port then counts as a running node.
async fn ensure_ports_closed(asked: &[&NodeRow]) -> Result<(), Error> {
    for row in asked.iter().filter(|row| !row.address.is_empty()) {
        if let Ok(Ok(_)) = timeout(ANSWER_MAX, TcpStream::connect(&row.address)).await {
            return Err(Error::Unmet(format!(
                "still running: node {} ({}) at {}. If the cluster has a quorum, it needs no restore: remove \
                 this node there with --keep-disks, and join it again. The secrets.key of that node is the \
                 recovery secret",
                row.id, row.name, row.address
            )));
        }
    }
    Ok(())
}
