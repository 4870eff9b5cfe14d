//! The keys that objects are encrypted with. The cluster makes the first one itself, as soon as
//! every node can read what is encrypted; operators add others.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::Sealer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::command_level::CommandLevelCheck;
use vaultaire_proto::{Answer, Consistency, GroupId, Operation, Query, Rejection, Response};
use vaultaire_storage::pipeline::seal;

/// How often a leader looks whether there is a key.
pub const PAUSE: Duration = Duration::from_secs(30);

/// What the rows say of the keys.
#[derive(Clone, Debug)]
pub struct KeyRing {
    pub keys: Vec<vaultaire_proto::row::RingKey>,
    /// The newest one that somebody has exported. 0: none was.
    pub exported: u32,
}

impl KeyRing {
    /// The number of the key for new objects. 0: there is none.
    pub fn newest(&self) -> u32 {
        self.keys.last().map_or(0, |row| row.number)
    }
}

pub async fn read(proposer: &Proposer, consistency: Consistency) -> Result<KeyRing, Error> {
    match proposer.catalog().query(Query::KeyRing, consistency).await? {
        Answer::KeyRing { keys, exported } => Ok(KeyRing { keys, exported }),
        _ => Err(Error::UnexpectedAnswer { question: "key ring" }),
    }
}

/// Makes the first key, unless there is one or some node could not read what it encrypts.
async fn make_first(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    sealer: &Sealer,
) -> Result<(), Error> {
    if read(proposer, Consistency::Stale).await?.newest() > 0 {
        return Ok(());
    }
    support.ensure(&Operation::AddRingKey { number: 1, sealed_key: Vec::new() }).await?;
    match add(proposer, sealer, 1).await? {
        // Another node was faster.
        Response::Done | Response::Rejected(Rejection::AlreadyExists) => Ok(()),
        _ => Err(Error::UnexpectedAnswer { question: "add a key" }),
    }
}

/// Makes the first key of a cluster: of a new one at once, and of one that was upgraded by and by.
pub async fn step(proposer: &Proposer, support: &CommandLevelCheck, sealer: &Sealer) {
    if let Err(error) = make_first(proposer, support, sealer).await {
        tracing::debug!(%error, "objects are not encrypted until every node can read them");
    }
}

/// Proposes a fresh key under this number.
pub async fn add(proposer: &Proposer, sealer: &Sealer, number: u32) -> Result<Response, Error> {
    let sealed_key = sealer.seal_ring_key(number, &seal::random());
    Ok(proposer.commit(GroupId::CONTROL, Operation::AddRingKey { number, sealed_key }).await?)
}
