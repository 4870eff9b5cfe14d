//! Exports the encryption keys of a cluster into a file that a passphrase protects.

pub mod named;

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_keys::encryption::manager;
use vaultaire_proto::id::form::PACK_ENDING;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::permissions::Permission;
use vaultaire_storage::backends::disk::pack;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::encrypt::{self, Header, MasterKey};
use vaultaire_storage::pipeline::expand::expanded;
use vaultaire_storage::pipeline::frames::MARKER;

use crate::applied;
use crate::client::Client;
use crate::output::Output;
use crate::output_files::write_new;

/// How much of a blob is decrypted at once.
const CHUNK_BYTES: u64 = 1024 * 1024;

/// The format of the file. A newer one would be refused.
const FORMAT: u32 = 1;

/// The content of an export.
#[derive(Debug, Serialize, Deserialize)]
pub struct Export {
    format: u32,
    pub cluster_id: String,
    /// The content of secrets.key, which decrypts the other keys.
    pub secrets_key: String,
    ring: Vec<ExportedKey>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<named::ExportedKey>,
}

#[derive(Debug, Serialize, Deserialize)]
struct ExportedKey {
    number: u32,
    created_ms: u64,
    /// Hexadecimal, as the cluster stores it.
    #[serde(rename = "sealed_key")]
    encrypted_key: String,
}

/// Enables encryption unless it is enabled. It accepts the file of an interrupted attempt.
pub async fn export_once(client: &Client, path: &Path) -> Result<(), Error> {
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    if ring.exported > 0 {
        return Ok(());
    }
    if !path.exists() {
        return write_export(client, path).await.map(drop);
    }

    let number = newest_in(path, &ring)?;
    let synced = File::open(path).and_then(|file| file.sync_all());
    synced.map_err(|source| Error::file("write", path, source))?;
    client.call(admin::NoteKeyExportRequest { number }).await.map(drop)
}

/// The number of the cluster's newest key, if the file is an export with all its keys.
pub fn newest_in(path: &Path, ring: &admin::GetKeyRingResponse) -> Result<u32, Error> {
    let is_complete = read(path).is_ok_and(|(exported, cipher)| {
        let theirs = exported.ring.iter().map(|key| key.encrypted_key.clone());
        let ours = ring.keys.iter().map(|key| hex::encode(&key.encrypted_key));
        theirs.eq(ours) && keys(&exported, &cipher).is_ok()
    });

    ring.keys.last().map(|key| key.number).filter(|_| is_complete).ok_or_else(|| {
        Error::Usage(format!(
            "{} exists, and is not an export of this cluster's keys; choose another file",
            path.display()
        ))
    })
}

/// Returns the number of keys.
pub async fn write_export(client: &Client, path: &Path) -> Result<usize, Error> {
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    let Some(newest) = ring.keys.last().map(|key| key.number) else {
        return Err(Error::Unmet(
            "there is no key yet: the cluster creates the first one when every node runs a \
             release that supports encryption"
                .to_owned(),
        ));
    };
    let cipher = checked_cipher(&ring)?;
    let exported = Export {
        format: FORMAT,
        cluster_id: ring.cluster_id,
        secrets_key: cipher.text().expose().trim().to_owned(),
        ring: ring
            .keys
            .iter()
            .map(|key| ExportedKey {
                number: key.number,
                created_ms: key.created_ms,
                encrypted_key: hex::encode(&key.encrypted_key),
            })
            .collect(),
        named: ring.named.into_iter().map(Into::into).collect(),
    };
    let text = serde_json::to_string_pretty(&exported)
        .map_err(|error| Error::file("write", path, std::io::Error::other(error)))?;
    // The export is recorded only once the file is durable, because objects depend on it from then on.
    write_new(path, format!("{text}\n").as_bytes())?;
    applied::record(format!("write the keys to {}", path.display()));

    let note = admin::NoteKeyExportRequest { number: newest };
    client.call(note).await.inspect_err(|_| {
        let step = "encrypt new objects with the exported key".to_owned();
        applied::stopped_before([step], "keep this export, and export again to another file");
    })?;
    Ok(exported.ring.len() + exported.named.len())
}

/// The node's key file, if it decrypts every key of the key ring.
pub fn checked_cipher(ring: &admin::GetKeyRingResponse) -> Result<SecretCipher, Error> {
    let cipher = open_cipher(ring)?;
    for key in &ring.keys {
        opened(&cipher, key.number, &key.encrypted_key)?;
    }
    Ok(cipher)
}

pub fn open_cipher(ring: &admin::GetKeyRingResponse) -> Result<SecretCipher, Error> {
    if ring.secrets_file.is_empty() {
        let requirement = Permission::OperateUnnarrowed.requirement();
        return Err(Error::Denied(format!("reading the keys needs {requirement}")));
    }
    SecretCipher::open(Path::new(&ring.secrets_file))
}

pub fn opened(
    cipher: &SecretCipher,
    number: u32,
    encrypted_key: &[u8],
) -> Result<MasterKey, Error> {
    let bytes = cipher.decrypt_ring_key(number, encrypted_key).ok_or_else(|| {
        Error::Problem(format!("key {number} cannot be decrypted with {}", cipher.path().display()))
    })?;
    Ok(MasterKey::new(number, bytes))
}

/// Reads an export, with the cipher that decrypts its keys.
pub fn read(path: &Path) -> Result<(Export, SecretCipher), Error> {
    let fail = |why: String| Error::Usage(format!("{}: {why}", path.display()));
    let exported: Option<Export> = files::read_json(path)
        .map_err(|_| fail("this is not a key export, or it is corrupt".to_owned()))?;
    let exported = exported.ok_or_else(|| fail("there is no such file".to_owned()))?;
    if exported.format != FORMAT {
        return Err(fail(format!("format {} needs a newer release", exported.format)));
    }
    let cipher = SecretCipher::of_text(path, &exported.secrets_key)?;
    Ok((exported, cipher))
}

pub fn keys(exported: &Export, cipher: &SecretCipher) -> Result<Vec<MasterKey>, Error> {
    let open = |key: &ExportedKey| {
        let encrypted = hex::decode(&key.encrypted_key).unwrap_or_default();
        opened(cipher, key.number, &encrypted)
    };
    exported.ring.iter().map(open).collect()
}

pub async fn open(blob: &Path, exported: &Path, to: &Path, output: Output) -> Result<(), Error> {
    let fail = |source| Error::file("read", blob, source);
    let refuse = |why: String| Error::Usage(format!("{}: {why}", blob.display()));
    let mut file = File::open(blob).map_err(fail)?;
    let stored_bytes = file.metadata().map_err(fail)?.len();
    if blob
        .file_name()
        .and_then(|name| name.to_str())
        .is_some_and(|name| pack::is_name(name) || name.ends_with(PACK_ENDING))
    {
        return Err(refuse(
            "the file is a pack; extract its blobs with `vaultaire backend unpack`".to_owned(),
        ));
    }
    let first = read_chunk(&mut file).map_err(fail)?;
    let advice =
        if first.starts_with(MARKER) { "decompress it with `zstd -d`" } else { "use it as it is" };
    let header = Header::read(&first)
        .ok_or_else(|| refuse(format!("the file is not encrypted; {advice}")))?;
    let plain_bytes = encrypt::plain_size(stored_bytes)
        .ok_or_else(|| refuse("the file is truncated".to_owned()))?;
    if header.ring_key == 0 {
        let why = "the blob is encrypted with a customer-provided key (SSE-C), which exports do not contain";
        return Err(refuse(why.to_owned()));
    }
    let (exported, cipher) = read(exported)?;
    let mut keys = keys(&exported, &cipher)?;
    if let Some(key) = exported.named.into_iter().find(|key| key.number == header.ring_key) {
        let row = vaultaire_keys::encryption::named::from_proto(key.into());
        let bytes = manager::open(&cipher, &row).await;
        let bytes =
            bytes.map_err(|why| refuse(format!("key {} cannot be decrypted: {why}", row.name)))?;
        keys.push(MasterKey::new(row.number, bytes));
    }
    let key = keys.iter().find(|key| key.number == header.ring_key && header.is_of(key));
    let key = key.ok_or_else(|| {
        refuse(format!("the export does not contain the required key {}", header.ring_key))
    })?;
    let rest = std::iter::repeat_with(move || read_chunk(&mut file));
    let rest = rest.take_while(|chunk| !chunk.as_ref().is_ok_and(Bytes::is_empty));
    let stored = stream::iter([Ok(first)].into_iter().chain(rest));
    let stored = stored.map_err(|error| StorageError::Body { source: error.into() }).boxed();
    let damaged = |error: StorageError| Error::Usage(error.to_string());
    let subject = blob.display().to_string();
    let mut content =
        expanded(encrypt::opened(stored, key, &header, plain_bytes, subject.clone()), subject)
            .await
            .map_err(damaged)?;
    let (mut plain, mut plain_bytes) = (files::create_private(to)?, 0);
    applied::record(format!("create {}", to.display()));

    // An incomplete file is kept, since it may be all that a corrupt blob still yields.
    let incomplete = |_: &Error| {
        let step = "decrypt the rest of the blob".to_owned();
        applied::stopped_before([step], "delete the incomplete file before you repeat the command");
    };
    while let Some(chunk) = content.try_next().await.map_err(damaged).inspect_err(incomplete)? {
        let written = plain.write_all(&chunk).map_err(|source| Error::file("write", to, source));
        written.inspect_err(incomplete)?;
        plain_bytes += chunk.len();
    }
    let value = json!({ "file": to, "size_bytes": plain_bytes, "key": header.ring_key });
    output.print(&value, || format!("{} contains the {plain_bytes} decrypted bytes", to.display()))
}

/// It is empty at the end of the file.
fn read_chunk(file: &mut File) -> std::io::Result<Bytes> {
    let mut chunk = Vec::new();
    file.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
    Ok(chunk.into())
}
