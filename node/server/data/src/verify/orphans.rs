//! Checks stored blobs against the catalog: every key under the cluster's prefix must have a row, or belong to a write
//! epoch whose uncommitted blobs a sweep will still delete (I4). Any other key is an orphan, which only costs money.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::{Location, VersionEntry};
use vaultaire_proto::row::{BlobState, Epoch, EpochState};
use vaultaire_proto::{
    BackendKey, BlobKey, BucketName, CatalogError, Consistency, EpochId, GroupId, NodeId,
    ObjectKey, Operation, TimeMs,
};
use vaultaire_router::salvage::examination::{Examination, Obstacle};
use vaultaire_runtime::admin::{FindingKind, VerifyPhase};
use vaultaire_storage::backend::{
    Backend, BackendKind, BlobAttributes, LIST_PAGE_MAX, RestoreOrder,
};
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pack::index::PackIndex;

use crate::verify::relinking::Relinking;
use crate::verify::unknown_blob::UnknownBlob;
use crate::verify::{Finding, Options, Verifier, imported, lost_versions};

/// Keys per query for their rows.
const KEYS_PER_QUERY: usize = 1000;

/// For how long an archived blob is restored, so that an operator can examine and salvage it.
pub const RESTORE_DAYS: u32 = 7;

/// The write epoch that a key belongs to: its shard, generation, node and id.
type EpochKey = (GroupId, (u32, NodeId, EpochId));

impl Verifier {
    /// Checks every key under our prefix on one backend.
    pub(super) async fn check_keys(&mut self, backend: &Arc<dyn Backend>) -> Result<(), Error> {
        let cluster = self.proposer.catalog().cluster().cluster;
        let prefix = format!("w/{cluster}/");
        let mut after: Option<BackendKey> = None;
        loop {
            self.progress(VerifyPhase::Backends).await?;
            let page = match backend.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await {
                Ok(page) => page,
                Err(StorageError::Unavailable { .. }) if self.outages.waits_for(backend.id()) => {
                    tokio::time::sleep(super::outages::PAUSE).await;
                    continue;
                }
                Err(error) => return self.report_unlisted(backend, &error).await,
            };
            self.outages.note_answer(backend.id());

            let Some(last) = page.last() else { break };
            after = Some(last.key.clone());
            self.progress.listed_keys += page.len() as u64;
            let mut by_epoch: BTreeMap<EpochKey, Vec<(BlobKey, u64)>> = BTreeMap::new();
            for listed in &page {
                match BlobKey::from_backend_key(&listed.key, cluster) {
                    Some(blob) if self.has_shard(blob.shard) => {
                        let epoch = (blob.generation, blob.node, blob.epoch);
                        let blobs = by_epoch.entry((blob.shard, epoch)).or_default();
                        blobs.push((blob, listed.size_bytes));
                    }
                    Some(_) | None => {
                        let why =
                            "no node of this cluster writes such keys: another program wrote it";
                        let (kind, key) = (FindingKind::Orphan, listed.key.to_string());
                        self.report_backend(kind, backend, key, why.to_owned()).await?;
                    }
                }
            }
            for (epoch, blobs) in by_epoch {
                for some in blobs.chunks(KEYS_PER_QUERY) {
                    self.check_epoch(backend, epoch, some.to_vec()).await?;
                }
            }
        }

        if self.keeps_unknown && self.options.unswept && backend.kind() == BackendKind::Disk {
            self.check_pack_indexes(backend).await?;
        }
        Ok(())
    }

    pub(super) async fn report_unlisted(
        &mut self,
        backend: &Arc<dyn Backend>,
        error: &StorageError,
    ) -> Result<(), Error> {
        let why = format!("its keys could not be listed: {error}");
        self.report_backend(FindingKind::Unreadable, backend, String::new(), why).await
    }

    pub(super) fn has_shard(&self, shard: GroupId) -> bool {
        shard.is_shard() && shard.0 <= self.proposer.catalog().cluster().shards
    }

    async fn check_epoch(
        &mut self,
        backend: &Arc<dyn Backend>,
        (shard, epoch): EpochKey,
        blobs: Vec<(BlobKey, u64)>,
    ) -> Result<(), Error> {
        let catalog = self.proposer.catalog();
        let keys = blobs.iter().map(|(blob, _)| *blob).collect();
        let view = queries::sweep_view(catalog, shard, backend.id(), epoch, keys).await?;
        let current = catalog.cluster().generation;
        let (generation, node, id) = epoch;
        let Options { unswept, adopts, .. } = self.options;
        // The epoch may be known only to nodes that have since been lost, or to metadata that was rolled back.
        let is_forgotten = generation == current && (self.keeps_unknown || adopts);
        let is_lost = view.epoch.is_none() && (generation < current || is_forgotten);
        if is_lost && adopts && blobs.iter().any(|(blob, _)| !view.kept.contains(blob)) {
            self.adopt(shard, Operation::AdoptEpoch { generation, node, epoch: id, is_forgotten })
                .await?;
        }
        let is_open = view.epoch.as_ref().is_some_and(|row| row.state == EpochState::Open);
        let awaits_sweep = awaits_sweep(view.epoch.as_ref()) || is_lost && (unswept || adopts);

        // An open epoch may have the ID of one from before a rollback, whose blobs are older than that.
        let mut rolled_back = None;
        if is_open && unswept && self.keeps_unknown {
            rolled_back =
                queries::cluster_status(catalog, Consistency::Stale).await?.unreconciled_since;
        }

        for (key, size_bytes) in blobs {
            let listed = UnknownBlob {
                location: Location { backend: backend.id(), key },
                size_bytes,
                awaits_sweep,
            };
            // These are mostly uploads that are under way.
            let is_new = generation == current && (is_open || !self.keeps_unknown);
            let is_reported = !awaits_sweep || unswept && !is_new;

            let (blobs, obstacle) = self.unknown_of(listed, &view.kept).await?;
            if obstacle.is_some() && is_reported {
                self.report_unknown(listed, Examination { obstacle, ..Default::default() }).await?;
            }

            for unknown in blobs {
                if self.relinking.as_mut().is_some_and(|relinking| relinking.finds(&unknown)) {
                    continue;
                }
                if !is_reported && rolled_back.is_none() {
                    self.summary.unswept += 1;
                    continue;
                }

                let examined = self.examine(&unknown).await?;
                let is_former = examined.written.zip(rolled_back).is_some_and(|(at, end)| at < end);
                if is_reported || is_former {
                    self.report_unless_duplicate(unknown, examined).await?;
                } else {
                    self.summary.unswept += 1;
                }
            }
        }
        Ok(())
    }

    /// Returns the listed blob if it has no row. When searching for objects to salvage, returns a pack's members
    /// instead, and the reason if some could not be listed.
    async fn unknown_of(
        &self,
        listed: UnknownBlob,
        kept: &BTreeSet<BlobKey>,
    ) -> Result<(Vec<UnknownBlob>, Option<Obstacle>), Error> {
        let catalog = self.proposer.catalog();
        let fresh = Consistency::Linearizable;
        let location = listed.location;

        let whole = Vec::from_iter((!kept.contains(&location.key)).then_some(listed));
        let seeks_objects = self.options.unswept || self.relinking.is_some();
        if location.key.form != BlobForm::Pack || !seeks_objects {
            return Ok((whole, None));
        }

        // A store that was rolled back has packs again whose rows are spent.
        let row = queries::blob_row(catalog, fresh, location).await?;
        let row = row.filter(|row| row.state != BlobState::Spent);
        if row.is_some_and(|row| !matches!(row.state, BlobState::Pack(usage) if usage.is_found)) {
            return Ok((whole, None));
        }

        let (backend, key) = self.place(location)?;
        let index = match PackIndex::read(&*backend, &key).await {
            Ok(index) => index,
            // The loss of the pack's other members was accepted when deletions resumed.
            Err(_) if whole.is_empty() && !self.keeps_unknown => return Ok((whole, None)),
            Err(error) => return Ok((Vec::new(), Some(error.into()))),
        };

        let known = queries::pack_members(catalog, fresh, location).await?;
        let known: BTreeSet<_> = known.into_iter().map(|(member, _)| member).collect();
        let members = index.entries.iter().map(|entry| UnknownBlob {
            location: location.with_form(BlobForm::Member(entry.extent)),
            size_bytes: entry.extent.size_bytes.into(),
            ..listed
        });

        let members = members.filter(|member| !known.contains(&member.location)).collect();
        let corrupt = Obstacle::Undecided("the index of this pack is corrupt, and lacks members");
        Ok((members, (!index.is_complete).then_some(corrupt)))
    }

    /// Registers an unknown write epoch. If not all nodes support that yet, its blobs stay orphans, which must not keep
    /// all deletions paused.
    async fn adopt(&self, shard: GroupId, adopt: Operation) -> Result<(), Error> {
        match self
            .proposer
            .commit_accepted("an epoch that is not in the metadata", shard, adopt)
            .await
        {
            Ok(_) | Err(Error::Catalog(CatalogError::Unsupported)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn examine(&self, unknown: &UnknownBlob) -> Result<Examination, Error> {
        let (backend, key) = self.place(unknown.location)?;
        let keys = self.keys.as_deref();
        let mut examined =
            Box::pin(Examination::of(&*backend, &key, unknown.size_bytes, keys)).await;

        // A retained pack is copied unchanged, so only its own label says that its members were deleted.
        if backend.kind().is_of_node()
            && let Some((pack, _)) = unknown.location.in_pack()
        {
            match backend.describe(&self.place(pack)?.1).await {
                Ok(found) if found.attributes.envelope.is_some_and(Envelope::is_retained) => {
                    examined.attributes.mark_retained();
                }
                Ok(_) => {}
                Err(error) => examined.obstacle = Some(error.into()),
            }
        }
        Ok(examined)
    }

    /// Reports a blob without a row, as unreferenced or as unexamined.
    pub(super) async fn report_unknown(
        &mut self,
        unknown: UnknownBlob,
        mut examined: Examination,
    ) -> Result<(), Error> {
        let UnknownBlob { location, size_bytes, awaits_sweep } = unknown;
        let attributes = examined.attributes.clone();
        let written = examined.written;
        let mut obstacle = examined.obstacle.take();
        let (backend, key) = self.place(location)?;

        // While deletions are paused, a listed blob cannot legitimately disappear.
        let is_gone =
            matches!(&obstacle, Some(Obstacle::Unreadable(error)) if error.is_not_found());
        if is_gone && !self.keeps_unknown {
            return Ok(());
        }
        if self.relinking.as_ref().is_some_and(Relinking::has_overflowed) {
            obstacle.get_or_insert(Obstacle::Undecided("too many copies are missing for one run"));
        }
        if attributes.key.is_empty() {
            obstacle.get_or_insert(Obstacle::Nameless);
        }

        let is_archived = matches!(obstacle, Some(Obstacle::Archived));
        if is_archived && self.options.restores_archived {
            let until = self.proposer.clock().now();
            let order = RestoreOrder { speed: RestoreSpeed::Standard, days: RESTORE_DAYS, until };
            backend.restore(&key, order).await?;
        }

        let may_be_salvaged = self.keeps_unknown
            && self.relinking.is_some()
            && obstacle.is_none()
            && !attributes.envelope.is_some_and(Envelope::is_retained);
        let is_lost_version =
            may_be_salvaged && Box::pin(self.is_lost_version(&unknown, &examined)).await?;
        let is_locked =
            is_lost_version && lost_versions::is_locked(&attributes, self.proposer.clock().now());
        let is_unrecovered = is_lost_version
            || (may_be_salvaged
                && self.is_newest(&attributes, written.unwrap_or_default()).await?);

        let end = match &obstacle {
            Some(obstacle) => format!("the blob is unexamined: {obstacle}"),
            None if is_locked => "this locked version is NOT SALVAGED".to_owned(),
            None if is_unrecovered => "the object is NOT SALVAGED".to_owned(),
            None if self.keeps_unknown => "they are kept until they are discarded".to_owned(),
            None if awaits_sweep => "garbage collection will delete them".to_owned(),
            None => "no further garbage collection is scheduled for them".to_owned(),
        };
        self.report(Finding {
            kind: if awaits_sweep { FindingKind::Unswept } else { FindingKind::Orphan },
            backend: backend.name().to_owned(),
            backend_key: key.to_string(),
            bucket: attributes.bucket,
            object_key: attributes.key,
            version_id: attributes.version,
            unchecked_copies: 0,
            written_ms: written.map_or(0, |written| written.0),
            size_bytes,
            detail: format!("{size_bytes} unreferenced bytes, and {end}"),
            may_get_name: !matches!(
                obstacle,
                None | Some(Obstacle::Nameless | Obstacle::CustomerKey)
            ),
            unexamined_reason: obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
            is_archived,
            is_unrecovered,
            is_locked,
            content_bytes: attributes.size_bytes,
            envelope: attributes.envelope,
        })
        .await
    }

    /// Whether the key in a label has no version or delete marker that is known to be from this time or later.
    async fn is_newest(&self, label: &BlobAttributes, written: TimeMs) -> Result<bool, Error> {
        let catalog = self.proposer.catalog();
        let (Ok(name), Ok(key)) = (BucketName::parse(&label.bucket), ObjectKey::parse(&label.key))
        else {
            return Ok(false);
        };
        let Some(bucket) = queries::bucket(catalog, Consistency::Stale, name).await? else {
            return Ok(true);
        };

        let fresh = Consistency::Linearizable;
        let current = queries::version_without_parts(catalog, fresh, bucket.id, key, None).await?;
        let Some(current) = current else { return Ok(true) };

        if imported::may_be_newer(label.envelope, written, &current) {
            return Ok(true);
        }

        let now = self.proposer.clock().now();
        Ok(match current {
            VersionEntry::Object(version)
                if label
                    .envelope
                    .is_some_and(|own| lost_versions::is_equal(&version, &own, now)) =>
            {
                false
            }
            // The object in the migration's source bucket may be gone, and then this blob is the only copy.
            VersionEntry::Object(version) if version.is_original() => version.modified <= written,
            VersionEntry::Object(_) | VersionEntry::DeleteMarker(_) => current.modified() < written,
        })
    }

    pub(super) fn place(
        &self,
        location: Location,
    ) -> Result<(Arc<dyn Backend>, BackendKey), Error> {
        let cluster = self.proposer.catalog().cluster().cluster;
        Ok((self.registry.get(location.backend)?, location.key.backend_key(cluster)))
    }

    async fn report_backend(
        &mut self,
        kind: FindingKind,
        backend: &Arc<dyn Backend>,
        backend_key: String,
        detail: String,
    ) -> Result<(), Error> {
        let backend = backend.name().to_owned();
        self.report(Finding { kind, backend, backend_key, detail, ..Finding::default() }).await
    }
}

/// Whether a sweep will still delete the unreferenced blobs of this write epoch.
fn awaits_sweep(epoch: Option<&Epoch>) -> bool {
    match epoch.map(|row| &row.state) {
        Some(EpochState::Open | EpochState::Closed { .. }) => true,
        Some(EpochState::Swept) | None => false,
    }
}
