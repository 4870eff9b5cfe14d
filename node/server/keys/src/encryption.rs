//! Manages the key ring, the numbered keys with which objects are encrypted. The cluster creates the first key
//! itself, as soon as every node can read encrypted objects. Operators add further keys, and `named` keys, which an
//! external key `manager` may protect.

pub mod named;
pub mod manager;
pub mod health;
mod renewal;
pub mod decryptor;

use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::catalog::commands::{Proposer, accepted};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::RingKey;
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, Response};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::permissions::{self, Permission};
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::pipeline::encrypt;

use crate::encryption::health::KeyHealth;

const FRESH: Consistency = Consistency::Linearizable;

/// How often the leader checks whether the first key exists.
pub const PAUSE: Duration = Duration::from_secs(30);

/// What the calls about encryption keys need.
#[derive(Debug)]
pub struct EncryptionContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub cipher: Arc<SecretCipher>,
    pub key_health: Arc<KeyHealth>,
}

handlers! {
    context: EncryptionContext;
    GetKeyRingRequest => get_ring, reads;
    AddRingKeyRequest => add_ring_key, |_| Effect::on("the ring");
    NoteKeyExportRequest => note_export, |_| Effect::on("the ring");
}

/// The state of the key ring, as the catalog records it.
#[derive(Clone, Debug)]
pub struct KeyRing {
    pub keys: Vec<RingKey>,
    /// The number of the newest key that was exported. 0: none was.
    pub exported: u32,
}

impl KeyRing {
    /// The number of the key that was added last. 0: there is none.
    pub fn newest(&self) -> u32 {
        self.keys.last().map_or(0, |row| row.number)
    }
}

async fn get_ring(
    ctx: &EncryptionContext,
    _: admin::GetKeyRingRequest,
) -> Result<admin::GetKeyRingResponse, Error> {
    let ring = read(&ctx.proposer, FRESH).await?;
    let to_proto = |row: RingKey| admin::get_key_ring_response::Key {
        number: row.number,
        encrypted_key: row.encrypted_key,
        created_ms: row.created.0,
    };
    let named = named::all(ctx).await?;
    let problems = ctx.key_health.by_number(&named).into_iter().collect();
    let mut response = admin::GetKeyRingResponse {
        exported: ring.exported,
        keys: ring.keys.into_iter().map(to_proto).collect(),
        named: named.into_iter().map(named::to_proto).collect(),
        problems,
        cluster_id: ctx.proposer.catalog().cluster().cluster.to_string(),
        secrets_file: ctx.cipher.path().display().to_string(),
    };

    if permissions::lacks(Permission::OperateUnnarrowed) {
        remove_key_material(&mut response);
    }
    Ok(response)
}

fn remove_key_material(ring: &mut admin::GetKeyRingResponse) {
    ring.secrets_file.clear();
    for key in &mut ring.keys {
        key.encrypted_key.clear();
    }

    for key in &mut ring.named {
        key.encrypted_key.clear();
        if let Some(manager) = &mut key.manager {
            manager.encrypted_token.clear();
        }
    }
}

async fn add_ring_key(
    ctx: &EncryptionContext,
    request: admin::AddRingKeyRequest,
) -> Result<admin::AddRingKeyResponse, Error> {
    let admin::AddRingKeyRequest { number, encrypted_key } = request;
    ctx.control.ensure_groups()?;
    let probe = Operation::AddRingKey { number, encrypted_key: Vec::new() };
    ctx.control.ensure_supported(&probe).await?;
    if number > 0 {
        // Objects would be unreadable if they were encrypted with a key that this node cannot decrypt.
        ctx.cipher.decrypt_ring_key(number, &encrypted_key).ok_or_else(|| {
            Error::Usage(format!("key {number} is not encrypted with this cluster's secrets.key"))
        })?;
        ctx.control
            .propose(&format!("key {number}"), Operation::AddRingKey { number, encrypted_key })
            .await?;
        return Ok(admin::AddRingKeyResponse { number });
    }
    let number = read(&ctx.proposer, FRESH).await?.newest().saturating_add(1);
    let response = add(&ctx.proposer, &ctx.cipher, number).await?;
    accepted(&format!("key {number}"), response)?;
    Ok(admin::AddRingKeyResponse { number })
}

async fn note_export(
    ctx: &EncryptionContext,
    request: admin::NoteKeyExportRequest,
) -> Result<admin::NoteKeyExportResponse, Error> {
    let operation = Operation::NoteKeyExport { number: request.number };
    ctx.control.propose("the export of the keys", operation).await?;
    Ok(admin::NoteKeyExportResponse {})
}

pub async fn read(proposer: &Proposer, consistency: Consistency) -> Result<KeyRing, Error> {
    let (keys, exported) = queries::key_ring(proposer.catalog(), consistency).await?;
    Ok(KeyRing { keys, exported })
}

/// Creates the first key, unless one exists or some node could not read encrypted objects.
async fn make_first(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    cipher: &SecretCipher,
) -> Result<(), Error> {
    if read(proposer, Consistency::Stale).await?.newest() > 0 {
        return Ok(());
    }
    support.ensure(&Operation::AddRingKey { number: 1, encrypted_key: Vec::new() }).await?;
    match add(proposer, cipher, 1).await? {
        // Another node was faster.
        Response::Done | Response::Rejected(Rejection::AlreadyExists) => Ok(()),
        _ => Err(Error::UnexpectedAnswer { question: "add a key" }),
    }
}

/// Creates a cluster's first key: at once in a new cluster, and otherwise once all nodes are upgraded.
pub async fn step(proposer: &Proposer, support: &CommandLevelCheck, cipher: &SecretCipher) {
    if let Err(error) = make_first(proposer, support, cipher).await {
        tracing::debug!(%error, "objects are not encrypted until every node can read them");
    }
}

/// Proposes a fresh key under this number.
pub async fn add(
    proposer: &Proposer,
    cipher: &SecretCipher,
    number: u32,
) -> Result<Response, Error> {
    let encrypted_key = cipher.encrypt_ring_key(number, &encrypt::random());
    Ok(proposer.commit(GroupId::CONTROL, Operation::AddRingKey { number, encrypted_key }).await?)
}
