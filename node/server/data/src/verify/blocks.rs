//! Counts the blobs that lack block checksums, and adds them on request. Only the row changes, so
//! this also works for noncurrent and locked versions.

use futures::TryStreamExt;
use vaultaire_cluster::error::Error;
use vaultaire_proto::object::{Blob, Body, Location, Version};
use vaultaire_proto::{Operation, Response};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::blocks::{self, BlockHasher};

use crate::backends::blob_copy::open_copy;
use crate::data::versions::blobs_of;
use crate::verify::Verifier;

impl Verifier {
    pub(super) async fn check_block_checksums(&mut self, version: &Version) -> Result<(), Error> {
        for blob in blobs_of(version).into_iter().filter(|blob| blocks::are_missing(blob)) {
            if !blob.copies.iter().any(|copy| self.covers(copy.backend)) {
                continue;
            }

            if self.options.adds_block_checksums && self.add_block_checksums(version, blob).await? {
                self.summary.block_checksums_added += 1;
            } else {
                self.summary.blobs_without_block_checksums += 1;
            }
        }
        Ok(())
    }

    /// Returns false if no intact copy can be read, or if the blob has changed meanwhile.
    async fn add_block_checksums(&self, version: &Version, blob: &Blob) -> Result<bool, Error> {
        for copy in self.targets.read_order(&self.registry, blob) {
            let block_checksums = match self.hash_blocks(version, blob, copy).await {
                Ok(checksums) => checksums,
                Err(error) => {
                    tracing::debug!(?copy, %error, "block checksums cannot be made from this copy");
                    continue;
                }
            };

            let set = Operation::SetBlockChecksums { copy, block_checksums };
            return Ok(self.commit(copy, set).await? == Response::Done);
        }
        Ok(false)
    }

    /// Fails if the copy does not have the checksum of the whole blob.
    async fn hash_blocks(
        &self,
        version: &Version,
        blob: &Blob,
        copy: Location,
    ) -> Result<Vec<u8>, StorageError> {
        let is_whole = matches!(version.body, Body::Whole(_));
        let mut hasher = if is_whole { BlockHasher::for_object() } else { BlockHasher::for_part() };

        let cluster = self.proposer.catalog().cluster().cluster;
        let mut bytes = open_copy(&self.registry, cluster, blob, copy).await?;
        while let Some(chunk) = bytes.try_next().await? {
            hasher.update(&chunk);
        }
        Ok(hasher.finish())
    }
}
