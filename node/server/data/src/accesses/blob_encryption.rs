//! Encrypts the internal objects of the access log and the tiering planner if the cluster encrypts all new objects,
//! because they contain bucket names and object keys.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, BlobEncryption};
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_storage::backend::{collect, one_chunk_stream};
use vaultaire_storage::pipeline::encrypt::{self, MasterKey, Opener};

/// The command level from which all nodes can read encrypted objects of the log.
const ENCRYPTED_SINCE: u32 = 11;

/// The stored bytes of an object, and the metadata needed to read them.
pub struct EncryptedObject {
    pub stored: Bytes,
    pub blob_encryption: Option<BlobEncryption>,
}

/// Encrypts an object if the cluster encrypts all new objects. `crc64nvme` is the checksum of the plaintext.
pub async fn encrypt(
    catalog: &dyn Catalog,
    keys: &Arc<KeyRing>,
    bytes: Bytes,
    crc64nvme: u64,
) -> Result<EncryptedObject, Error> {
    let Some(master) = key(catalog, keys).await? else {
        return Ok(EncryptedObject { stored: bytes, blob_encryption: None });
    };
    let salt = encrypt::random();
    let size_bytes = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let (stream, _) = encrypt::encrypted(one_chunk_stream(bytes), &master, &salt);
    let blob_encryption = Some(BlobEncryption {
        size_bytes,
        crc64nvme,
        ring_key: master.number,
        salt,
        content_md5: None,
    });
    Ok(EncryptedObject { stored: collect(stream).await?, blob_encryption })
}

/// The key for new objects. `None`: encryption is off, or some node runs a release that cannot decrypt the log.
async fn key(catalog: &dyn Catalog, keys: &KeyRing) -> Result<Option<MasterKey>, Error> {
    let status = queries::cluster_status(catalog, Consistency::Stale).await?;
    if status.command_level < ENCRYPTED_SINCE || !keys.is_default().await.map_err(unknown)? {
        return Ok(None);
    }
    match keys.current().await.map_err(unknown)? {
        Some(key) => Ok(Some(key)),
        None => Err(Error::Unmet(
            "this node has no encryption key: restore the keys with `vaultaire encryption import`"
                .to_owned(),
        )),
    }
}

fn unknown(error: vaultaire_router::error::Error) -> Error {
    Error::engine("the master keys", error.message())
}

/// Returns the plaintext of an object from its stored bytes.
pub async fn open(keys: &KeyRing, blob: &Blob, stored: Bytes) -> Result<Bytes, Error> {
    let Some(blob_encryption) = &blob.blob_encryption else { return Ok(stored) };
    let master = keys.get(blob_encryption.ring_key).await?;
    let mut opener = Opener::new(
        &master,
        &blob_encryption.salt,
        blob_encryption.size_bytes,
        &(0..blob_encryption.size_bytes),
    );
    let [first, rest] = opener
        .push(stored)
        .map_err(|_| Error::UnexpectedAnswer { question: "decrypt an object of the log" })?;
    let mut plain = BytesMut::from(first);
    plain.extend_from_slice(&rest);
    Ok(plain.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_encrypted_is_read_back_and_not_found_in_what_is_stored() {
        let (master, salt) = (MasterKey::new(1, [7; 32]), encrypt::random());
        let plain = Bytes::from("secret-bucket ".repeat(10_000));
        let (stream, _) = encrypt::encrypted(one_chunk_stream(plain.clone()), &master, &salt);
        let stored = collect(stream).await.unwrap();
        assert!(!stored.windows(13).any(|part| part == b"secret-bucket"));
        let mut opener = Opener::new(&master, &salt, plain.len() as u64, &(0..plain.len() as u64));
        assert_eq!(opener.push(stored).unwrap().concat(), plain);
    }
}
