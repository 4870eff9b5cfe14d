//! Makes objects of bytes that no row knows: those of objects that were acknowledged after the moment to
//! which the rows were put back. Their metadata, tags and permissions are lost. Nothing is overwritten.

use std::sync::Arc;

use vaultaire_proto::command::{ETagCondition, Preconditions, PutVersion, Target};
use vaultaire_proto::etag::ETag;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Attributes, ChecksumAlgorithm, Location};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BackendKey, ObjectKey, Operation, Response};
use vaultaire_storage::backend::{Backend, ByteStream, collect};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::label;
use vaultaire_storage::pipeline::expand::expanded;
use vaultaire_storage::pipeline::seal::{self, Header};

use crate::body::store::{self, BlobSource};
use crate::call::Context;
use crate::error::Error;
use crate::error::map::unexpected;
use crate::ops::put_object::{describe_copy, forget_closed};
use crate::{adopted, commit, request_id};

#[derive(Clone, Debug)]
pub struct Salvager(Arc<Context>);

impl Salvager {
    pub fn new(ctx: Arc<Context>) -> Self {
        Self(ctx)
    }

    /// Stores the bytes once more, as the current version of a key that has none.
    pub async fn make_object(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        found: Location,
        stored_bytes: u64,
    ) -> Result<(), Error> {
        let ctx = &*self.0;
        adopted::owned::check_writable(bucket)?;
        let backend = ctx.registry.get(found.backend)?;
        let place = found.key.backend_key(ctx.catalog.cluster().cluster);
        let stream = open(ctx, &*backend, &place, stored_bytes).await?;
        let mut attributes = Attributes::default();
        let master = match bucket.rules.encrypts || ctx.keys.is_default().await? {
            true => ctx.keys.current().await?,
            false => None,
        };
        attributes.guards.encryption = master.as_ref().map(|_| Encryption::Cluster);
        let source = BlobSource {
            size_bytes: None,
            ..BlobSource::of_stored(stream, 0, ChecksumAlgorithm::Crc64Nvme)
        };
        let copy = describe_copy(bucket, key, &attributes, None);
        let written = store::write(ctx, (bucket, key), &copy, source.sealed_with(master)).await?;
        let put = PutVersion {
            target: Target {
                bucket: bucket.id,
                bucket_generation: bucket.generation,
                key: key.clone(),
            },
            owner: bucket.owner,
            etag: ETag::whole(written.md5),
            checksum: Some(written.checksum.clone()),
            attributes,
            blob: written.blob.clone(),
            condition: Preconditions {
                if_none_match: Some(ETagCondition::Any),
                ..Preconditions::default()
            },
            digest: written.md5,
        };
        let (shard, request) = (ctx.shard(bucket, key), request_id::fresh());
        match commit::commit(ctx, shard, request, Operation::PutVersion(put)).await? {
            Response::Put(_) => Ok(()),
            Response::Rejected(rejection) => {
                let error = Error::from(rejection);
                forget_closed(ctx, &error, &written);
                Err(error)
            }
            _ => Err(unexpected("put version")),
        }
    }
}

/// The client's bytes.
async fn open(
    ctx: &Context,
    backend: &dyn Backend,
    key: &BackendKey,
    stored_bytes: u64,
) -> Result<ByteStream, Error> {
    let header = match stored_bytes >= seal::HEADER_BYTES {
        true => {
            let head = backend.get(key, Some(0..seal::HEADER_BYTES)).await?;
            Header::read(&collect(head.stream).await?)
        }
        false => None,
    };
    let names = backend.describe(key).await.unwrap_or_default().attributes;
    let stored = backend.get(key, None).await?.stream;
    let (Some(header), Some(size_bytes)) = (header, seal::plain_size(stored_bytes)) else {
        return content(stored, key, (stored_bytes, names.size_bytes)).await;
    };
    if header.ring_key == 0 {
        let (subject, reason) = (key.to_string(), "only its client has the key".to_owned());
        return Err(StorageError::Corrupt { subject, reason }.into());
    }
    let master = ctx.keys.get(header.ring_key).await?;
    let opened =
        names.sealed_name.as_ref().and_then(|name| label::open(name, &master, &header.salt));
    let unsealed = seal::opened(stored, &master, &header, size_bytes, key.to_string());
    content(unsealed, key, (size_bytes, opened.unwrap_or(names).size_bytes)).await
}

/// Bytes of the size that their label names were not compressed here, even if they look so: a client may
/// store the blobs of another cluster.
async fn content(
    unsealed: ByteStream,
    key: &BackendKey,
    (size_bytes, labelled_bytes): (u64, Option<u64>),
) -> Result<ByteStream, Error> {
    match labelled_bytes == Some(size_bytes) {
        true => Ok(unsealed),
        false => Ok(expanded(unsealed, key.to_string()).await?),
    }
}
