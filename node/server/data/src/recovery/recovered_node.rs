//! `vaultaire cluster recover`: after the quorum is lost, one node continues as the cluster with its own metadata.

use std::path::Path;

use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::data_dir::succession::Succession;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::{self, handle::Journal};
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::Store;
use vaultaire_proto::{GroupId, NodeId, TimeMs};
use vaultaire_runtime::config::settings::Settings;

use crate::backup::history;
use crate::recovery::former_cluster::FormerCluster;
use crate::recovery::lost_changes::{NewerBackup, SurvivorState};
use crate::recovery::sources::{Source, Sources};

/// What a recovery will do.
#[derive(Clone, Debug)]
pub struct RecoveryPlan {
    pub node: NodeId,
    pub generation: u32,
    /// The nodes that the recovery removes, with their names.
    pub abandoned: Vec<(NodeId, String)>,
    /// When this node received its last change. What the others have acknowledged since is unknown.
    pub changed: TimeMs,
    /// A backup on one of this node's backends with changes that the node has not received.
    pub newer_backup: Option<NewerBackup>,
    /// The shared stores that could not be examined for one, each with the reason.
    pub unexamined: Vec<String>,
}

impl RecoveryPlan {
    /// Whether a restore on this node may lose less.
    pub fn is_incomplete(&self) -> bool {
        self.newer_backup.is_some() || !self.unexamined.is_empty()
    }
}

/// A stopped node that can continue as the cluster alone.
#[derive(Debug)]
pub struct QuorumRecovery {
    data_dir: DataDir,
    pub plan: RecoveryPlan,
}

impl QuorumRecovery {
    /// Fails if this node is not the only one that is left.
    pub async fn find(settings: &Settings) -> Result<Self, Error> {
        let data_dir = DataDir::lock(&settings.data_dir)?;
        let path = data_dir.path().display();
        let Some(identity) = data_dir.identity()? else {
            return Err(Error::Usage(format!("{path} belongs to no cluster yet")));
        };
        if data_dir.succession()?.is_some_and(|planned| planned.begun || planned.restored) {
            return Err(Error::Usage(format!(
                "{path} is already prepared for recovery: start the node"
            )));
        }
        if identity.gateway {
            return Err(Error::Usage(format!(
                "{path} belongs to a gateway, which has no metadata: recover a node that has a Raft log"
            )));
        }
        let node = identity.node();
        let Some((former, survivor)) = read_metadata(data_dir.path(), node).await? else {
            return Err(Error::Unmet(format!(
                "{path} has no metadata yet: recover another node, or restore a backup"
            )));
        };
        let others = former.others(node);
        if others.is_empty() {
            return Err(Error::Usage(format!(
                "node {node} is the only member of its cluster: start it, nothing needs to be recovered"
            )));
        }
        let authority = Authority::open(data_dir.path())?;
        former.ensure_silent(authority.as_ref(), node, &others, settings).await?;

        let (newer_backup, unexamined) = newer_backup(&survivor, &former, settings).await;
        let plan = RecoveryPlan {
            node,
            generation: former.next_generation(settings, node).await?,
            abandoned: others.iter().map(|row| (row.id, row.name.clone())).collect(),
            changed: survivor.changed(),
            newer_backup,
            unexamined,
        };
        Ok(Self { data_dir, plan })
    }

    /// Records the recovery, which the next start executes.
    pub fn recover_quorum(&self) -> Result<(), Error> {
        self.data_dir.plan_succession(Succession::of_recovered_node(self.plan.generation))
    }
}

/// Cancels a recorded recovery that no start has executed yet, so that the node starts as an ordinary member again.
pub fn cancel(settings: &Settings) -> Result<(), Error> {
    let data_dir = DataDir::lock(&settings.data_dir)?;
    let path = data_dir.path().display();
    match data_dir.succession()? {
        None => Err(Error::Usage(format!("{path} has no recovery to cancel"))),
        Some(planned) if planned.restored => Err(Error::Unmet(format!(
            "{path} was restored from a backup: to cancel the restore, remove the directory"
        ))),
        Some(planned) if planned.begun => Err(Error::Unmet(
            "quorum recovery has begun on this node and cannot be undone: start it, or if the \
             other nodes are serving again, join it to them as a new node, with a new directory \
             for `data_dir`"
                .to_owned(),
        )),
        Some(_) => data_dir.cancel_succession(),
    }
}

/// Repeats the safety checks at each start until the recovery is complete. Hours may have passed since the operator's
/// command: the other nodes may be serving again, or one of them may have been recovered.
pub async fn begin(data_dir: &DataDir, settings: &Settings) -> Result<(), Error> {
    let (Some(planned), Some(identity)) = (data_dir.succession()?, data_dir.identity()?) else {
        return Ok(());
    };
    let node = identity.node();
    let Some((former, survivor)) = read_metadata(data_dir.path(), node).await? else {
        return Ok(());
    };
    if former.cluster.generation >= planned.generation {
        return Ok(());
    }
    let authority = Authority::open(data_dir.path())?;
    let own_address = settings.peer.as_ref().map(|peer| peer.advertise.as_str());
    // A restored node has the id of one that may still run elsewhere.
    let mut others = former.others(if planned.restored { NodeId(0) } else { node });
    others.retain(|row| row.id != node || Some(row.address.as_str()) != own_address);
    let silent = former.ensure_silent(authority.as_ref(), node, &others, settings).await;
    silent.map_err(|error| match planned.begun || planned.restored {
        true => error,
        false => Error::Unmet(format!(
            "{error}. To start this node as their member again, run `vaultaire cluster recover --cancel --config FILE` first"
        )),
    })?;
    let generation = former.next_generation(settings, node).await?.max(planned.generation);

    // After an interrupted start, the log may already have entries of the new generation.
    if !planned.restored && !planned.begun {
        survivor.save(data_dir.path())?;
    }
    data_dir.begin_succession(Succession { generation, ..planned })
}

/// A node that was down or behind can be older than the backups that the others have stored meanwhile. Also returns
/// the shared stores that could not be examined.
async fn newer_backup(
    survivor: &SurvivorState,
    former: &FormerCluster,
    settings: &Settings,
) -> (Option<NewerBackup>, Vec<String>) {
    let cluster = former.cluster.cluster;
    let cipher = SecretCipher::open(&settings.secrets_path()).ok();

    let mut newer = Vec::new();
    let mut unexamined = Vec::new();
    for named in &settings.backends {
        let Sources { examined, mut failures } =
            Sources::find(std::slice::from_ref(named), cluster).await;
        for Source { backend, .. } in &examined {
            match survivor.newer_backup(backend, cluster, cipher.as_ref()).await {
                Ok(found) => newer.extend(found),
                Err(error) => failures.push(format!("{}: {error}", named.name)),
            }
        }

        // The other nodes have stored nothing on this node's disks, so a failed one must not delay the recovery.
        let is_known = former.backends.iter().any(|row| row.name == named.name);
        if is_known && !named.kind().is_of_node() {
            unexamined.extend(failures);
        }
    }
    (newer.into_iter().max_by_key(|backup| backup.changed), unexamined)
}

async fn read_metadata(
    data_dir: &Path,
    node: NodeId,
) -> Result<Option<(FormerCluster, SurvivorState)>, Error> {
    let data_dir = data_dir.to_owned();
    let tables = data_dir.join("tables");
    if !tables.is_dir() {
        return Ok(None);
    }

    Executor::Threads
        .run_aside(move || {
            let store = Store::open(&tables)?;
            let metadata = read_store(&store, &data_dir, node);
            store.close();
            metadata
        })
        .await
        .map_err(|error| Error::engine("reading the tables", error))?
}

fn read_store(
    store: &Store,
    data_dir: &Path,
    node: NodeId,
) -> Result<Option<(FormerCluster, SurvivorState)>, Error> {
    let Some(former) = FormerCluster::read(store)? else { return Ok(None) };

    // The recovery commits the whole log, which after a crash is ahead of the tables. A restored node has none.
    let owner = journal::Identity { cluster: former.cluster.cluster.0, node: node.0 };
    let journal = Journal::inspect(&data_dir.join("journal"), owner).ok();

    let mut changed_ms = Vec::new();
    for group in 0..=former.cluster.shards {
        let table = store.table(GroupId(group))?;
        let in_table = history::of_table(&table)?;
        let in_log = journal
            .as_ref()
            .and_then(|journal| history::in_log(journal, group, journal.state(group).last?.index));
        changed_ms.push(in_table.stamped_at_ms.max(in_log.unwrap_or_default().stamped_at_ms));
    }

    let survivor = SurvivorState { generation: former.cluster.generation, changed_ms };
    Ok(Some((former, survivor)))
}
