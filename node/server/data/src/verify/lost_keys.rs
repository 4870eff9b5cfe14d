//! Finds the versions that cannot be decrypted since a restore without the recovery secret.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::ScanPosition;
use vaultaire_proto::object::Version;
use vaultaire_proto::row::BlobOwner;
use vaultaire_runtime::admin::FindingKind;

use crate::data::versions::blobs_of;
use crate::verify::Verifier;

impl Verifier {
    pub(super) async fn check_master_keys(
        &mut self,
        position: &ScanPosition,
        version: &Version,
    ) -> Result<(), Error> {
        for blob in blobs_of(version) {
            let number = blob
                .blob_encryption
                .as_ref()
                .map(|blob_encryption| blob_encryption.ring_key)
                .filter(|number| *number != 0);
            let Some((number, copy)) = number.zip(blob.copies.first()) else { continue };

            if self.lacks_key(number).await {
                let owner = BlobOwner::Version {
                    bucket: position.bucket,
                    key: position.key.clone(),
                    version: version.id,
                };
                let detail =
                    "its master key is unavailable, as after a restore without the recovery secret";
                return self
                    .report_blob(FindingKind::Inconsistent, *copy, Some(&owner), detail.to_owned())
                    .await;
            }
        }
        Ok(())
    }

    async fn lacks_key(&mut self, number: u32) -> bool {
        let Some(keys) = &self.keys else { return false };
        if let Some(is_lost) = self.lost_keys.get(&number) {
            return *is_lost;
        }

        // Unless the cluster has lost keys, no key manager has to be asked.
        let is_lost = keys.has_lost_keys().await && keys.get(number).await.is_err();
        self.lost_keys.insert(number, is_lost);
        is_lost
    }
}
