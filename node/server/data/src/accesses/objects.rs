//! Reads and writes the internal bucket, which holds the access log and the tiering planner's files. Its objects are
//! ordinary ones, but are accessed without the S3 front end.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use vaultaire_cluster::catalog::commands::{Proposer, accepted};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListObjects, queries};
use vaultaire_proto::command::{
    DeleteMode, DeleteVersion, ETagCondition, Preconditions, PutVersion, Target, shard_of,
};
use vaultaire_proto::etag::ETag;
use vaultaire_proto::object::guards::{Encryption, Guards};
use vaultaire_proto::object::{Attributes, Blob, Body, Location, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Consistency, GroupId, ObjectKey, Operation, Rejection, Response, UserId};
use vaultaire_router::epochs::Epochs;
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::backend::{BlobAttributes as CopyAttributes, collect, one_chunk_stream};
use vaultaire_storage::error::{Class, Error as StorageError};
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::registry::Registry;

use crate::accesses::blob_encryption::{self, EncryptedObject};
use crate::backends::blob_copy;

const FRESH: Consistency = Consistency::Linearizable;

/// How many times a write is attempted if backends fail.
const PUT_ATTEMPTS: usize = 3;

#[derive(Clone, Debug)]
pub struct InternalBucket {
    pub proposer: Proposer,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    pub epochs: Arc<Epochs>,
    pub keys: Arc<KeyRing>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub key: ObjectKey,
    pub size_bytes: u64,
}

impl InternalBucket {
    /// Reads an object that is derived from the log. A lost one counts as absent.
    pub async fn get_derived(&self, name: &str) -> Result<Option<Bytes>, Error> {
        let Some(bucket) = self.bucket().await? else { return Ok(None) };
        match self.get(&bucket, &parse_key(name)?).await {
            // The next plan or inventory recreates it.
            Err(error) if is_lost(&error) => {
                tracing::warn!(name, %error, "an object of the tiering planner is lost and will be recreated");
                Ok(None)
            }
            found => found,
        }
    }

    /// Returns the bucket, or `None` if it was not created yet.
    pub async fn bucket(&self) -> Result<Option<Bucket>, Error> {
        let catalog = self.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        let Some(id) = status.log_bucket else { return Ok(None) };
        Ok(queries::bucket_by_id(catalog, Consistency::Stale, id).await?)
    }

    /// Creates the bucket if it does not exist. All nodes must support the command.
    pub async fn make_bucket(&self) -> Result<Bucket, Error> {
        let create = Operation::CreateLogBucket;
        let created = self.proposer.commit_accepted("the log", GroupId::CONTROL, create).await?;
        match created {
            Response::Bucket(row) => Ok(settle_bucket(self.proposer.catalog(), row).await?),
            _ => Err(Error::UnexpectedAnswer { question: "create log bucket" }),
        }
    }

    /// Writes an object, or replaces it. If a backend fails, others are tried.
    pub async fn put(&self, bucket: &Bucket, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.put_if(bucket, (name, Preconditions::default()), bytes).await
    }

    /// Writes an object. Returns false if there is one of this name.
    pub async fn put_new(&self, bucket: &Bucket, name: &str, bytes: Bytes) -> Result<bool, Error> {
        let condition =
            Preconditions { if_none_match: Some(ETagCondition::Any), ..Preconditions::default() };
        match self.put_if(bucket, (name, condition), bytes).await {
            Err(Error::Rejected { rejection: Rejection::PreconditionFailed, .. }) => Ok(false),
            put => put.map(|()| true),
        }
    }

    async fn put_if(
        &self,
        bucket: &Bucket,
        (name, condition): (&str, Preconditions),
        bytes: Bytes,
    ) -> Result<(), Error> {
        for _ in 1..PUT_ATTEMPTS {
            match self.try_put(bucket, (name, condition.clone()), bytes.clone()).await {
                Err(Error::Storage(error)) => {
                    tracing::info!(name, %error, "an access log object is being written by another node");
                }
                result => return result,
            }
        }
        self.try_put(bucket, (name, condition), bytes).await
    }

    async fn try_put(
        &self,
        bucket: &Bucket,
        (name, condition): (&str, Preconditions),
        bytes: Bytes,
    ) -> Result<(), Error> {
        let (key, shard, target) = self.target(bucket, name)?;
        let copies = bucket.copies.unwrap_or_default();
        let (md5, crc64nvme) = sums(&bytes);
        let encrypted =
            blob_encryption::encrypt(self.proposer.catalog(), &self.keys, bytes, crc64nvme).await?;
        let EncryptedObject { stored, blob_encryption } = encrypted;
        let size_bytes = u64::try_from(stored.len()).unwrap_or(u64::MAX);
        let chosen = self.targets.choose(&self.registry, copies, size_bytes);
        let chosen = chosen.map_err(|shortage| Error::Unmet(shortage.to_string()))?;
        let lease = blob_copy::reserve_key(&self.epochs, shard).await?;
        let backend_key = lease.key.backend_key(self.proposer.catalog().cluster().cluster);
        let attributes = CopyAttributes {
            bucket: bucket.name.to_string(),
            key: key.as_str().to_owned(),
            ..CopyAttributes::default()
        };
        for id in &chosen {
            let backend = self.registry.get(*id)?;
            let body = one_chunk_stream(stored.clone());
            let written = backend.put(&backend_key, &attributes, Some(size_bytes), body).await;
            // Records the failure, so that the next attempt skips this backend.
            written.inspect_err(|error| self.targets.note(*id, error))?;
        }
        let crc64nvme = if blob_encryption.is_some() { sums(&stored).1 } else { crc64nvme };
        let encryption = blob_encryption.as_ref().map(|_| Encryption::Cluster);
        let copies = chosen.into_iter().map(|backend| Location { backend, key: lease.key });
        let put = PutVersion {
            target,
            owner: UserId(0),
            etag: ETag::whole(md5),
            checksum: None,
            attributes: Attributes {
                guards: Guards { encryption, ..Guards::default() },
                ..Attributes::default()
            },
            blob: Blob {
                size_bytes,
                crc64nvme,
                copies: copies.collect(),
                blob_encryption,
                compression: None,
                block_checksums: Vec::new(),
            },
            condition,
            digest: md5,
        };
        let put = self.proposer.commit(shard, Operation::PutVersion(put)).await?;
        if let Err(error) = accepted(&format!("{name} of the log"), put) {
            self.epochs.forget(&lease.key);
            return Err(error);
        }
        Ok(())
    }

    /// Reads an object. Returns `None` if there is none.
    pub async fn get(&self, bucket: &Bucket, key: &ObjectKey) -> Result<Option<Bytes>, Error> {
        let catalog = self.proposer.catalog();
        let found = queries::version(catalog, FRESH, bucket.id, key.clone(), None).await?;
        let Some(VersionEntry::Object(version)) = found else { return Ok(None) };
        let Body::Whole(blob) = version.body else {
            return Err(Error::UnexpectedAnswer { question: "an object of the log" });
        };
        let mut failed = None;
        for copy in self.targets.read_order(&self.registry, &blob) {
            match self.read(&blob, copy).await {
                Ok(bytes) => return Ok(Some(bytes)),
                // Report a temporary failure in preference to a permanent loss.
                Err(error) if !is_lost(&error) || failed.is_none() => failed = Some(error),
                Err(_) => {}
            }
        }
        Err(failed.unwrap_or(Error::UnexpectedAnswer { question: "the copies of an object" }))
    }

    /// Reads a log object that was just listed. `None`: its data is permanently lost.
    pub async fn get_listed(&self, key: &ObjectKey) -> Result<Option<Bytes>, Error> {
        let Some(bucket) = self.bucket().await? else { return Ok(None) };
        match self.get(&bucket, key).await {
            Err(error) if is_lost(&error) => {
                tracing::warn!(%key, %error, "a part of the access log is lost");
                Ok(None)
            }
            Ok(None) => {
                Err(Error::Unmet("the access log was compacted while it was being read".to_owned()))
            }
            found => found,
        }
    }

    async fn read(&self, blob: &Blob, copy: Location) -> Result<Bytes, Error> {
        let cluster = self.proposer.catalog().cluster().cluster;
        let backends = queries::backends(self.proposer.catalog(), Consistency::Stale).await?;
        if backends.iter().any(|row| row.id == copy.backend && row.state.is_gone()) {
            let key = copy.key.backend_key(cluster);
            return Err(StorageError::NotFound { backend: copy.backend, key }.into());
        }

        let bytes = blob_copy::open_copy(&self.registry, cluster, blob, copy).await?;
        blob_encryption::open(&self.keys, blob, collect(bytes).await?).await
    }

    pub async fn delete(&self, bucket: &Bucket, key: &ObjectKey) -> Result<(), Error> {
        let (_, shard, target) = self.target(bucket, key.as_str())?;
        let (owner, condition) = (UserId(0), Preconditions::default());
        let delete = Operation::DeleteVersion {
            delete: DeleteVersion { target, owner, version: None, condition },
            mode: DeleteMode::Plain,
        };
        self.proposer.commit_accepted("the log", shard, delete).await.map(drop)
    }

    /// Lists a page of objects with this prefix, in order, that follow the name `after`.
    pub async fn list(
        &self,
        bucket: &Bucket,
        prefix: &str,
        after: &str,
    ) -> Result<Vec<ListedObject>, Error> {
        let list = ListObjects {
            bucket: bucket.id,
            prefix: prefix.to_owned(),
            delimiter: String::new(),
            after: after.to_owned(),
            limit: queries::PAGE,
        };
        let page = queries::list(self.proposer.catalog(), FRESH, list).await?;
        let listed = page.items.into_iter().filter_map(|item| {
            let ListItem::Entry(found) = item else { return None };
            Some(ListedObject { key: found.key, size_bytes: found.version.size_bytes })
        });
        Ok(listed.collect())
    }

    pub async fn all(&self, bucket: &Bucket, prefix: &str) -> Result<Vec<ListedObject>, Error> {
        let (mut all, mut after): (Vec<ListedObject>, String) = (Vec::new(), String::new());
        loop {
            let page = self.list(bucket, prefix, &after).await?;
            let Some(last) = page.last() else { return Ok(all) };
            after = last.key.as_str().to_owned();
            all.extend(page);
        }
    }

    fn target(&self, bucket: &Bucket, name: &str) -> Result<(ObjectKey, GroupId, Target), Error> {
        let key = parse_key(name)?;
        let shard = shard_of(bucket.id, &key, self.proposer.catalog().cluster().shards);
        let (id, bucket_generation) = (bucket.id, bucket.generation);
        Ok((key.clone(), shard, Target { bucket: id, bucket_generation, key }))
    }
}

/// The MD5 and the CRC-64/NVME.
fn sums(bytes: &[u8]) -> ([u8; 16], u64) {
    let wanted = Algorithms { md5: true, crc64nvme: true, ..Algorithms::default() };
    let mut digests = Digests::new(wanted);
    digests.update(bytes);
    let sums = digests.finish();
    (sums.md5.unwrap_or_default(), sums.crc64nvme.unwrap_or_default())
}

pub fn parse_key(name: &str) -> Result<ObjectKey, Error> {
    ObjectKey::parse(name).map_err(|invalid| Error::Usage(invalid.to_string()))
}

/// Whether the error means that an object is permanently lost, so that a retry is useless.
pub fn is_lost(error: &Error) -> bool {
    matches!(error, Error::Storage(error) if matches!(error.class(), Class::Missing | Class::Corrupt))
}

pub fn json(value: &impl Serialize) -> Result<Bytes, Error> {
    let text = serde_json::to_vec(value);
    text.map(Bytes::from).map_err(|error| Error::Engine { what: "JSON", why: error.to_string() })
}
