//! `vaultaire encryption`: manages the keys with which objects are encrypted. An export can decrypt all encrypted
//! data, so only its owner may read the file, and it should be stored outside the cluster.

mod named;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::applied;
use crate::client::key_export::{Export, keys, open, open_cipher, opened, read, write_export};
use crate::client::{Client, NodeArgs, Target, changes};
use crate::output::{Output, STDOUT};
use crate::process::account;

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Export all encryption keys to a new file. After the first export, all new objects are
    /// encrypted.
    ///
    /// Anyone with this file can decrypt every object. Without it, encrypted objects are
    /// unrecoverable if the nodes are lost. Store it separately from the nodes. Run this command on
    /// a node, because it reads secrets.key.
    Export {
        /// The new file, or `-` for stdout.
        file: PathBuf,
    },
    /// Import missing keys into a running cluster, or restore secrets.key on a stopped node.
    Import { file: PathBuf },
    /// Create a new master key. New objects use it after the next export; existing objects keep
    /// their key.
    Rotate,
    /// Manage named keys for SSE-KMS (aws:kms).
    #[command(subcommand)]
    Key(named::Command),
    /// Decrypt a blob from a backend, offline.
    #[command(alias = "open")]
    Decrypt {
        /// The blob, copied from the backend.
        blob: PathBuf,
        /// A key export that contains the blob's key.
        #[arg(long)]
        keys: PathBuf,
        /// The output file, which must not exist.
        #[arg(long)]
        output: PathBuf,
    },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Export { file } => export(&args.target, &file, output).await,
        Command::Import { file } => import(&args.target, &file, output).await,
        Command::Rotate => rotate(&args.target, output).await,
        Command::Decrypt { blob, keys, output: to } => open(&blob, &keys, &to, output).await,
        Command::Key(command) => named::run(&args.target, command, output).await,
    }
}

async fn export(target: &Target, path: &Path, output: Output) -> Result<(), Error> {
    let keys = write_export(&target.connect().await?, path).await?;
    if path == Path::new(STDOUT) {
        return Ok(());
    }
    output.print(&json!({ "file": path, "keys": keys }), || {
        format!(
            "{} contains all keys. Store it separately from the nodes: anyone who has it can \
             decrypt every object.\nWithin ten seconds, all nodes encrypt new objects.",
            path.display()
        )
    })
}

async fn import(target: &Target, path: &Path, output: Output) -> Result<(), Error> {
    let (exported, theirs) = read(path)?;
    let keys = keys(&exported, &theirs)?;
    let client = match target.connect().await {
        Ok(client) => client,
        Err(Error::NoNode { .. }) => return restore(target, &exported, output),
        Err(error) => return Err(error),
    };
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    ensure_same_cluster(&exported, &ring.cluster_id)?;
    let cipher = open_cipher(&ring)?;

    let is_missing = |key: &&MasterKey| ring.keys.iter().all(|known| known.number != key.number);
    let ring_keys = keys.iter().filter(is_missing).map(|key| admin::AddRingKeyRequest {
        number: key.number,
        encrypted_key: cipher.encrypt_ring_key(key.number, key.expose()),
    });
    let ring_keys = Vec::from_iter(ring_keys);
    let mut added = Vec::from_iter(ring_keys.iter().map(|key| key.number));

    let is_new = |key: &admin::NamedKey| {
        ring.named.iter().all(|known| known.encrypted_key != key.encrypted_key)
    };
    let named_keys = exported.named.into_iter().map(admin::NamedKey::from).filter(is_new);
    let named_keys = Vec::from_iter(named_keys);
    ensure_decryptable(&cipher, &named_keys)?;

    commit_keys(&client, ring_keys, named_keys).await?;

    // A rotation after a restore can reuse the number of a key that the backup lacked.
    for known in &ring.keys {
        let Ok(ours) = opened(&cipher, known.number, &known.encrypted_key) else { continue };
        if keys.iter().any(|key| key.number == ours.number && key.expose() != ours.expose()) {
            return Err(Error::Unmet(format!(
                "the cluster has another key with number {}, so only the keys without such a conflict were imported; \
                 keep {}: `vaultaire encryption decrypt` needs it for the blobs of that key",
                known.number,
                path.display()
            )));
        }
    }

    // The server keeps its own ciphertext of a known key, as long as it can decrypt that.
    let imported = client.call(admin::GetKeyRingRequest {}).await?.named;
    added.extend(imported.into_iter().filter(is_new).map(|key| key.number));

    output.print(&json!({ "added": added }), || match added.len() {
        0 => "the cluster already has all of these keys".to_owned(),
        count => format!("{count} key(s) imported"),
    })
}

/// The node makes the same check, but only when it reaches each key.
fn ensure_decryptable(cipher: &SecretCipher, keys: &[admin::NamedKey]) -> Result<(), Error> {
    for key in keys {
        if cipher.decrypt_named_key(key.number, &key.encrypted_key).is_none() {
            return Err(Error::Unmet(format!(
                "key {} is not encrypted with this cluster's secrets.key; no key was imported",
                key.name
            )));
        }
    }
    Ok(())
}

/// Each key is a commit of its own, so an error names those that are still missing.
async fn commit_keys(
    client: &Client,
    ring_keys: Vec<admin::AddRingKeyRequest>,
    named_keys: Vec<admin::NamedKey>,
) -> Result<(), Error> {
    let mut remaining = VecDeque::new();
    remaining.extend(ring_keys.iter().map(|key| changes::ring_key(key.number)));
    remaining.extend(named_keys.iter().map(changes::named_key));

    let commit_all = async {
        for request in ring_keys {
            client.call(request).await?;
            remaining.pop_front();
        }
        for key in named_keys {
            client.call(admin::ImportNamedKeyRequest { key: Some(key) }).await?;
            remaining.pop_front();
        }
        Ok::<(), Error>(())
    };
    let outcome = commit_all.await;

    let advice = "fix the cause and repeat the command, which skips the imported keys";
    outcome.inspect_err(|_| applied::stopped_before(remaining, advice))
}

fn ensure_same_cluster(exported: &Export, found: &str) -> Result<(), Error> {
    match exported.cluster_id == found {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "the export is from cluster {}, but this is cluster {found}",
            exported.cluster_id
        ))),
    }
}

/// Restores secrets.key while no node runs, since a node cannot start without it.
fn restore(target: &Target, exported: &Export, output: Output) -> Result<(), Error> {
    let data_dir = target.data_dir()?;
    if !data_dir.is_dir() {
        return Err(Error::Usage(format!("{} is not a data directory", data_dir.display())));
    }
    account::act_as_owner(&data_dir, &[], || None)?;
    let held = DataDir::lock(&data_dir)?;
    let Some(identity) = held.identity()? else {
        return Err(Error::Usage(format!("{} belongs to no cluster", data_dir.display())));
    };
    ensure_same_cluster(exported, &identity.cluster(&data_dir)?.to_string())?;
    let path = SecretCipher::path_in(&data_dir);
    if path.exists() {
        return Err(Error::Usage(format!(
            "{} already exists; start the node, and run the import again to add missing keys",
            path.display()
        )));
    }
    SecretCipher::save(&path, &Secret::new(format!("{}\n", exported.secrets_key)))?;
    let value = json!({ "restored": path });
    output.print(&value, || format!("restored {}: start the node", path.display()))
}

async fn rotate(target: &Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let request = admin::AddRingKeyRequest { number: 0, encrypted_key: Vec::new() };
    let number = client.call(request).await?.number;
    output.print(&json!({ "number": number }), || {
        format!(
            "created key {number}; new objects use it after the next `vaultaire encryption export FILE`"
        )
    })
}
