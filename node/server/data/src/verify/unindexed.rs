//! Reports packs (files that hold many small blobs) on disks whose index has lost entries. The affected blobs have no
//! keys, so no listing shows them, and garbage collection never deletes them.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::EpochState;
use vaultaire_proto::{BackendKey, BlobKey};
use vaultaire_runtime::admin::FindingKind;
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX, ListedBlob};
use vaultaire_storage::backends::disk::pack::{MARK, UNINDEXED};

use crate::verify::{Finding, Verifier};

const REASON: &str =
    "the index of this pack is corrupt, and lacks members; the file is never deleted";

impl Verifier {
    pub(super) async fn check_pack_indexes(
        &mut self,
        disk: &Arc<dyn Backend>,
    ) -> Result<(), Error> {
        let prefix = format!("{UNINDEXED}w/{}/", self.proposer.catalog().cluster().cluster);
        let mut after = None;

        loop {
            let page = match disk.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await {
                Ok(page) => page,
                Err(error) => return self.report_unlisted(disk, &error).await,
            };
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.key.clone());

            for pack in page {
                self.report_unindexed(disk, pack).await?;
            }
        }
    }

    async fn report_unindexed(
        &mut self,
        disk: &Arc<dyn Backend>,
        pack: ListedBlob,
    ) -> Result<(), Error> {
        let catalog = self.proposer.catalog();
        let cluster = catalog.cluster().cluster;
        let key = BackendKey::parse(pack.key.as_str().trim_start_matches(UNINDEXED)).ok();
        let key = key.and_then(|key| BlobKey::from_backend_key(&key, cluster));
        let Some(key) = key.filter(|key| self.has_shard(key.shard)) else { return Ok(()) };

        // A write may be in progress there.
        let epoch = (key.generation, key.node, key.epoch);
        let view = queries::sweep_view(catalog, key.shard, disk.id(), epoch, Vec::new()).await?;
        if view.epoch.is_some_and(|row| row.state == EpochState::Open) {
            return Ok(());
        }

        self.report(Finding {
            kind: FindingKind::Orphan,
            backend: disk.name().to_owned(),
            backend_key: format!("{}{MARK}{}", key.epoch_prefix(cluster), key.seq),
            size_bytes: pack.size_bytes,
            detail: format!("{} bytes are unexamined: {REASON}", pack.size_bytes),
            unexamined_reason: REASON.to_owned(),
            ..Finding::default()
        })
        .await
    }
}
