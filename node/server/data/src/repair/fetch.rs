//! Rebuilds a blob that has no intact copy, from the intact blocks of its copies or from another region. Both yield
//! plaintext. It is compressed and encrypted again as the blob was, with the blob's own key and salt, which reproduces
//! exactly the bytes that its row describes. An SSE-C object has the same stored bytes in every region, and is
//! transferred as stored.

use std::sync::Arc;

use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Version};
use vaultaire_proto::row::{BlobOwner, CopyPolicy};
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_router::epochs::KeyLease;
use vaultaire_router::place::plan::{BackendStates, Desired, Step, backends_of};
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::label;
use vaultaire_storage::pipeline::compress::compressed;
use vaultaire_storage::pipeline::encrypt::{self, MasterKey};
use vaultaire_storage::pipeline::verify::{ExpectedBlob, verified};

use crate::backends::blob_copy::{self, CopyError};
use crate::backends::blob_label;
use crate::backends::condition::{CopyCondition, inspect, is_on_disk};
use crate::data::versions::blobs_of;
use crate::region_clients::holders::{Holding, SharedBlob};
use crate::region_clients::pace::paced;
use crate::repair::blob_repair::{BlobRepair, RepairOutcome};
use crate::repair::fetcher::Fetcher;

const STALE: Consistency = Consistency::Stale;

impl BlobRepair<'_> {
    /// Writes a copy through the reader of GET, which takes each block from a copy in which it is intact.
    pub async fn combine_blocks(
        &self,
        blob: &Blob,
        to: BackendId,
    ) -> Result<Option<KeyLease>, Error> {
        let on_disks = blob.copies.iter().filter(|copy| is_on_disk(&self.context.registry, **copy));
        let Some(fetcher) = self.fetcher.filter(|_| on_disks.count() > 1) else { return Ok(None) };

        let BlobOwner::Version { bucket, key, .. } = &self.owner else { return Ok(None) };
        let version =
            blob_label::version_of(self.context.proposer.catalog(), STALE, &self.owner).await?;
        let plain = version.and_then(|version| {
            let place =
                blobs_of(&version).iter().position(|one| one.copies.contains(&self.copy))?;
            fetcher.reader.blob(*bucket, key, &version, place).ok()
        });
        let Some(plain) = plain else { return Ok(None) };

        let master = fetcher.master_key(blob).await?;
        match self
            .write(blob, master.as_ref(), paced(plain, Arc::clone(&fetcher.throttle)), to)
            .await
        {
            Ok(lease) => Ok(Some(lease)),
            Err(CopyError::Source(_)) => Ok(None),
            Err(CopyError::Other(error)) => Err(error),
        }
    }

    /// Replaces this copy from another region, when all copies of its blob were on lost backends.
    pub async fn fetch_lost(&self, blob: &Blob) -> Result<RepairOutcome, Error> {
        let Some((fetcher, shared)) = self.shared().await? else {
            return Ok(RepairOutcome::Unreadable);
        };
        let Some(to) = self.place_for(blob, &shared.version).await? else {
            return Ok(RepairOutcome::Unreadable);
        };
        Ok(match self.fetch(fetcher, &shared, blob, to).await? {
            Holding::Has(lease) => self.commit_copy(blob, to, lease, &[self.copy]).await?,
            Holding::Lacks | Holding::Unknown(_) => RepairOutcome::Unreadable,
        })
    }

    /// Writes a copy from another region if all local copies (`left`) are damaged. If one is merely unreachable, repair
    /// waits for it.
    pub async fn fetch_damaged(
        &self,
        left: &Blob,
        to: BackendId,
    ) -> Result<Holding<KeyLease>, Error> {
        let Some((fetcher, shared)) = self.shared().await? else { return Ok(Holding::Lacks) };
        for copy in &left.copies {
            match inspect(self.context, self.throttle, left, *copy).await {
                CopyCondition::Damaged(_) | CopyCondition::Unreadable(_) => {}
                CopyCondition::Good | CopyCondition::Archived => {
                    return Ok(Holding::Unknown("a copy is intact".to_owned()));
                }
                CopyCondition::Unknown(why) => return Ok(Holding::Unknown(why)),
            }
        }
        self.fetch(fetcher, &shared, left, to).await
    }

    /// `None`: there is no region to ask.
    async fn shared(&self) -> Result<Option<(&Fetcher, SharedBlob)>, Error> {
        let Some(fetcher) = self.fetcher else { return Ok(None) };
        let shared =
            SharedBlob::of(self.context.proposer.catalog(), self.copy, &self.owner).await?;
        Ok(shared.filter(|shared| !shared.sources.is_empty()).map(|shared| (fetcher, shared)))
    }

    /// Chooses the backend for a fetched copy: in the tier of the lost backend, or else in the tier for new objects. An
    /// archived version waits until an archive is available.
    pub async fn place_for(
        &self,
        blob: &Blob,
        version: &Version,
    ) -> Result<Option<BackendId>, Error> {
        let (catalog, targets) = (self.context.proposer.catalog(), &self.context.targets);
        let (registry, one) =
            (&self.context.registry, CopyPolicy { count: 1, ..CopyPolicy::default() });
        let rows = queries::backends(catalog, STALE).await?;
        let lost = rows.iter().find(|row| row.id == self.copy.backend);
        let in_tier =
            lost.and_then(|row| targets.choose_in_tier(registry, row.tier(), &[], one).ok());
        let in_tier = in_tier.and_then(|chosen| chosen.first().copied());
        if in_tier.is_some() || version.archived.is_some() {
            return Ok(in_tier);
        }

        let all_lost = BackendStates {
            gone: backends_of(&blob.copies).into_iter().collect(),
            ..BackendStates::default()
        };
        Ok(
            match targets.plan(
                registry,
                blob,
                &all_lost,
                Desired { copies: one, ..Desired::default() },
            ) {
                Step::Change(change) => change.add.first().copied(),
                Step::Keep | Step::Rebalance(_) | Step::Wait(_) => None,
            },
        )
    }

    /// Fetches, verifies and writes the blob (P1 and P2), from the first region that returns the right bytes.
    async fn fetch(
        &self,
        fetcher: &Fetcher,
        shared: &SharedBlob,
        blob: &Blob,
        to: BackendId,
    ) -> Result<Holding<KeyLease>, Error> {
        let master = fetcher.master_key(blob).await?;
        let mut doubt = None;
        for source in &shared.sources {
            let (remote, attempt) = (&source.remote.name, (self.copy, source.remote.name.clone()));
            let opened = match fetcher.broken.why(&attempt) {
                Some(why) => Holding::Unknown(why),
                None => fetcher.holders.open(shared, source).await,
            };
            let plain = match opened {
                Holding::Has(plain) => paced(plain, Arc::clone(&fetcher.throttle)),
                Holding::Lacks => continue,
                Holding::Unknown(why) => {
                    doubt = Some(why);
                    continue;
                }
            };
            match self.write(blob, master.as_ref(), plain, to).await {
                Ok(lease) => {
                    fetcher.broken.succeeded(&attempt);
                    self.context.metrics.blob_fetched(blob.content_bytes());
                    return Ok(Holding::Has(lease));
                }
                Err(CopyError::Source(error)) => {
                    tracing::warn!(copy = ?self.copy, remote, %error, "a remote returned incorrect data");
                    fetcher.broken.failed(attempt, &error.to_string());
                    doubt = Some(error.to_string());
                }
                Err(CopyError::Other(error)) => return Err(error),
            }
        }
        Ok(doubt.map_or(Holding::Lacks, Holding::Unknown))
    }

    async fn write(
        &self,
        blob: &Blob,
        master: Option<&MasterKey>,
        plain: ByteStream,
        to: BackendId,
    ) -> Result<KeyLease, CopyError> {
        let context = self.context;
        let prepared = async {
            let bucket =
                queries::bucket_by_id(context.proposer.catalog(), STALE, self.owner.bucket());
            let names = blob_copy::attributes(&self.owner, bucket.await?.as_ref());
            let attributes = blob_label::complete(context, (blob, self.copy), names).await?;
            let lease = blob_copy::reserve_key(&context.epochs, self.shard).await?;
            Ok::<_, Error>((attributes, lease, context.registry.get(to)?))
        };
        let (mut attributes, lease, target) = prepared.await.map_err(CopyError::Other)?;

        // Without an envelope a blob's key encrypts only one name, and the first copy has used it.
        attributes.encrypted_name = blob.blob_encryption.as_ref().map(|_| Vec::new());
        if let Some((master, blob_encryption)) = master.zip(blob.blob_encryption.as_ref())
            && attributes.envelope.is_some()
        {
            attributes = label::encrypt(&attributes, master, &blob_encryption.salt);
        }

        let key = lease.key.backend_key(context.proposer.catalog().cluster().cluster);
        let bytes = as_stored(blob, master, plain);
        blob_copy::store(&*target, &key, &attributes, blob.size_bytes, bytes).await?;
        Ok(lease)
    }
}

/// Converts plaintext to the stored form. If the plaintext differs from the recorded one, the stream ends in an error
/// before the last frame is encrypted.
fn as_stored(blob: &Blob, master: Option<&MasterKey>, plain: ByteStream) -> ByteStream {
    let expected = |size_bytes, crc64nvme| ExpectedBlob {
        crc64nvme,
        size_bytes,
        subject: "what has arrived".to_owned(),
    };
    if blob.has_customer_key() {
        return verified(plain, expected(blob.size_bytes, blob.crc64nvme));
    }

    let mut plain = verified(plain, expected(blob.content_bytes(), blob.content_crc64nvme()));
    if blob.compression.is_some() {
        let crc64nvme = blob
            .blob_encryption
            .as_ref()
            .map_or(blob.crc64nvme, |blob_encryption| blob_encryption.crc64nvme);
        let frames = stream::once(compressed(plain)).flat_map(|(frames, _)| frames);
        plain = verified(frames.boxed(), expected(blob.decrypted_bytes(), crc64nvme));
    }
    match master.zip(blob.blob_encryption.as_ref()) {
        None => plain,
        Some((master, blob_encryption)) => {
            let (encrypted, _) = encrypt::encrypted(plain, master, &blob_encryption.salt);
            verified(encrypted, expected(blob.size_bytes, blob.crc64nvme))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use bytes::Bytes;
    use futures::StreamExt;
    use vaultaire_proto::object::BlobEncryption;
    use vaultaire_storage::backend::{collect, one_chunk_stream};
    use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

    use super::*;

    fn crc(bytes: &[u8]) -> u64 {
        let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
        digests.update(bytes);
        digests.finish().crc64nvme.unwrap()
    }

    #[tokio::test]
    async fn only_the_recorded_bytes_are_encrypted_again() {
        let (master, salt) = (MasterKey::new(1, [3; 32]), [5; 32]);
        let plain = Bytes::from(vec![7; 40_000]);
        let (first, _) = encrypt::encrypted(one_chunk_stream(plain.clone()), &master, &salt);
        let first = collect(first).await.unwrap();
        let blob_encryption = BlobEncryption {
            size_bytes: 40_000,
            crc64nvme: crc(&plain),
            ring_key: 1,
            salt,
            content_md5: None,
        };
        let (size_bytes, crc64nvme) = (first.len() as u64, crc(&first));
        let blob = Blob {
            size_bytes,
            crc64nvme,
            copies: Vec::new(),
            blob_encryption: Some(blob_encryption),
            compression: None,
            block_checksums: Vec::new(),
        };
        let stored =
            |master: &MasterKey, plain| as_stored(&blob, Some(master), one_chunk_stream(plain));
        assert_eq!(collect(stored(&master, plain.clone())).await.unwrap(), first);
        let other = Bytes::from(vec![8; 40_000]);
        assert!(stored(&master, other).next().await.unwrap().is_err(), "nothing was sealed");
        assert!(collect(stored(&master, plain.slice(1..))).await.is_err());
        assert!(collect(stored(&MasterKey::new(1, [4; 32]), plain)).await.is_err());
    }
}
