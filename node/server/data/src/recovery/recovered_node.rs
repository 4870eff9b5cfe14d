//! `vaultaire cluster recover`: after the quorum is lost, one node continues as the cluster with its own metadata.

use std::path::Path;

use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::data_dir::succession::Succession;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::Store;
use vaultaire_proto::{NodeId, TimeMs};
use vaultaire_runtime::config::settings::Settings;

use crate::recovery::former_cluster::FormerCluster;
use crate::recovery::sources::Sources;

/// What a recovery will do.
#[derive(Clone, Debug)]
pub struct RecoveryPlan {
    pub node: NodeId,
    pub generation: u32,
    /// The nodes that the recovery removes, with their names.
    pub abandoned: Vec<(NodeId, String)>,
    /// When this node received its last change. What the others have acknowledged since is unknown.
    pub changed: TimeMs,
    pub newer_backup: Option<NewerBackup>,
}

/// A backup on one of this node's backends with changes that the node has not received.
#[derive(Clone, Debug)]
pub struct NewerBackup {
    pub backend: String,
    pub changed: TimeMs,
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
        let Some(former) = read_rows(data_dir.path()).await? else {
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
        let plan = RecoveryPlan {
            node,
            generation: former.next_generation(settings, node).await?,
            abandoned: others.iter().map(|row| (row.id, row.name.clone())).collect(),
            changed: former.changed,
            newer_backup: newer_backup(&former, settings).await,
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
    let Some(former) = read_rows(data_dir.path()).await? else { return Ok(()) };
    if former.cluster.generation >= planned.generation {
        return Ok(());
    }
    let (node, authority) = (identity.node(), Authority::open(data_dir.path())?);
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
    data_dir.begin_succession(Succession { generation, ..planned })
}

/// A node that was down or behind can be older than the backups that the others have stored meanwhile.
async fn newer_backup(former: &FormerCluster, settings: &Settings) -> Option<NewerBackup> {
    let cipher = SecretCipher::open(&settings.secrets_path()).ok();
    let sources = Sources::find(&settings.backends, former.cluster.cluster).await;

    let mut newer = Vec::new();
    for source in &sources.examined {
        if let Some(changed) = source.last_change(&former.cluster, cipher.as_ref()).await
            && changed > former.changed
        {
            newer.push(NewerBackup { backend: source.backend.name().to_owned(), changed });
        }
    }
    newer.into_iter().max_by_key(|backup| backup.changed)
}

async fn read_rows(data_dir: &Path) -> Result<Option<FormerCluster>, Error> {
    let tables = data_dir.join("tables");
    if !tables.is_dir() {
        return Ok(None);
    }
    Executor::Threads
        .run_aside(move || {
            let store = Store::open(&tables)?;
            let former = FormerCluster::read(&store);
            store.close();
            former
        })
        .await
        .map_err(|error| Error::engine("reading the tables", error))?
}
