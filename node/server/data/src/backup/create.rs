//! Makes a backup while the cluster serves.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use vaultaire_cluster::catalog::attempts;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::{Sealer, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::replica::Replica;
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::stream::Chunks;
use vaultaire_proto::catalog::WAIT_MAX;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::{Clock, GroupId};

use crate::backup::file::{FORMAT, Header, groups};
use crate::backup::keys::{ClusterKeys, SealedKeys};

/// Receives the file in pieces.
pub type Pieces = mpsc::Sender<Result<Bytes, Error>>;

/// What a backup is made from.
#[derive(Clone, Debug)]
pub struct BackupSource {
    pub cluster: ClusterRow,
    pub groups: Arc<Groups>,
    pub sealer: Arc<Sealer>,
    pub authority: Option<Authority>,
    pub clock: Arc<dyn Clock>,
}

impl BackupSource {
    /// The rows and keys of this node.
    pub fn new(
        proposer: &Proposer,
        groups: &Arc<Groups>,
        sealer: &Arc<Sealer>,
        authority: Option<&Authority>,
    ) -> Self {
        Self {
            cluster: proposer.catalog().cluster().clone(),
            groups: Arc::clone(groups),
            sealer: Arc::clone(sealer),
            authority: authority.cloned(),
            clock: proposer.shared_clock(),
        }
    }

    /// Writes a whole backup. It has everything that was acknowledged before this call.
    pub async fn write(&self, passphrase: Secret, pieces: &Pieces) -> Result<(), Error> {
        let header = self.header(passphrase).await?;
        let line =
            serde_json::to_string(&header).map_err(|error| Error::engine("a backup", error))?;
        send(pieces, Bytes::from(format!("{line}\n"))).await?;
        for group in groups(self.cluster.shards) {
            let found = self.groups.replicas().iter().find(|replica| replica.id == group);
            let Some(replica) = found else { return Err(not_here(group)) };
            write_group(replica, pieces).await?;
        }
        Ok(())
    }

    async fn header(&self, passphrase: Secret) -> Result<Header, Error> {
        let keys = ClusterKeys::of(&self.sealer, self.authority.as_ref())?;
        let sealed =
            Executor::Threads.run_aside(move || SealedKeys::seal(&keys, &passphrase)).await;
        Ok(Header {
            format: FORMAT,
            cluster_id: self.cluster.cluster.to_string(),
            generation: self.cluster.generation,
            shards: self.cluster.shards,
            taken_at_ms: self.clock.now().0,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            keys: sealed.map_err(|error| Error::engine("a backup", error))??,
        })
    }
}

/// Writes the rows of one group as they are at one moment.
async fn write_group(replica: &Replica, pieces: &Pieces) -> Result<(), Error> {
    attempts::retry_query(replica.id, WAIT_MAX, || replica.barrier.pass()).await?;
    let view = replica.table.view();
    let meta = replica.table.meta_of(&view)?;
    let pieces = pieces.clone();
    let written = replica.table.place().run_aside(move || {
        Chunks::new(&view, &meta).try_for_each(|chunk| pieces.blocking_send(Ok(chunk)))
    });
    match written.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(nobody_waits()),
        Err(error) => Err(Error::engine("a backup", error)),
    }
}

async fn send(pieces: &Pieces, piece: Bytes) -> Result<(), Error> {
    pieces.send(Ok(piece)).await.map_err(|_| nobody_waits())
}

fn nobody_waits() -> Error {
    Error::Found("the receiver of the backup has disconnected".to_owned())
}

fn not_here(group: GroupId) -> Error {
    Error::Unmet(format!("this node has no metadata of group {group}: use another node"))
}
