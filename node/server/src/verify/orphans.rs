//! Checks bytes against rows: every key under our prefix is known to a row, or belongs to a write
//! epoch that a sweep will still clean up (I4). Any other key is an orphan, which only costs money.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobState, Epoch, EpochState};
use vaultaire_proto::{
    BackendKey, BlobKey, CatalogError, Consistency, EpochId, GroupId, NodeId, Operation,
};
use vaultaire_storage::backend::{Backend, BlobAttributes, BlobDescription, collect};
use vaultaire_storage::pipeline::seal::{self, Header};
use vaultaire_storage::{label, pack};

use crate::admin::{FindingKind, VerifyPhase};
use crate::verify::{Finding, Options, Verifier};

const PAGE: usize = 1000;

/// Bytes that no row knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnknownBlob {
    pub location: Location,
    pub size_bytes: u64,
    /// Whether a sweep will look at their epoch again.
    pub awaits_sweep: bool,
}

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
            let page = match backend.list(&prefix, after.as_ref(), PAGE).await {
                Ok(page) => page,
                Err(error) => {
                    let why = format!("its keys could not be listed: {error}");
                    let kind = FindingKind::Unreadable;
                    return self.report_backend(kind, backend, String::new(), why).await;
                }
            };
            let Some(last) = page.last() else { return Ok(()) };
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
                            "no node of this cluster writes such keys: somebody else put it here";
                        let (kind, key) = (FindingKind::Orphan, listed.key.to_string());
                        self.report_backend(kind, backend, key, why.to_owned()).await?;
                    }
                }
            }
            for (epoch, blobs) in by_epoch {
                self.check_epoch(backend, epoch, blobs).await?;
            }
        }
    }

    fn has_shard(&self, shard: GroupId) -> bool {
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
        // Only nodes that are lost since have heard of it, or only rows that were put back since.
        let is_forgotten = generation == current && (self.keeps_unknown || adopts);
        let is_lost = view.epoch.is_none() && (generation < current || is_forgotten);
        if is_lost && adopts && blobs.iter().any(|(blob, _)| !view.kept.contains(blob)) {
            self.adopt(shard, Operation::AdoptEpoch { generation, node, epoch: id, is_forgotten })
                .await?;
        }
        let is_open = view.epoch.as_ref().is_some_and(|row| row.state == EpochState::Open);
        let awaits_sweep = awaits_sweep(view.epoch.as_ref()) || is_lost && (unswept || adopts);
        for (key, size_bytes) in blobs {
            let listed = UnknownBlob {
                location: Location { backend: backend.id(), key },
                size_bytes,
                awaits_sweep,
            };
            for unknown in self.unknown_of(listed, &view.kept).await? {
                if self.reunion.as_mut().is_some_and(|reunion| reunion.finds(&unknown)) {
                    continue;
                }
                // These are mostly uploads that are under way.
                let is_new = generation == current && (is_open || !self.keeps_unknown);
                match awaits_sweep {
                    true if !unswept || is_new => self.summary.unswept += 1,
                    _ => self.report_unknown(unknown).await?,
                }
            }
        }
        Ok(())
    }

    /// What no row knows of a listed blob. Who looks for objects gets the members of a pack in its place.
    async fn unknown_of(
        &self,
        listed: UnknownBlob,
        kept: &BTreeSet<BlobKey>,
    ) -> Result<Vec<UnknownBlob>, Error> {
        let (catalog, fresh, location) =
            (self.proposer.catalog(), Consistency::Linearizable, listed.location);
        let whole = Vec::from_iter((!kept.contains(&location.key)).then_some(listed));
        if location.key.form != BlobForm::Pack || !(self.options.unswept || self.reunion.is_some())
        {
            return Ok(whole);
        }
        let row = queries::blob_row(catalog, fresh, location).await?;
        if row.is_some_and(|row| !matches!(row.state, BlobState::Pack(usage) if usage.is_found)) {
            return Ok(whole);
        }
        let (backend, key) = self.place(location)?;
        // One in an archive cannot be read.
        let Ok(table) = pack::read_table(&*backend, &key).await else { return Ok(whole) };
        let known: BTreeSet<_> = queries::pack_members(catalog, fresh, location)
            .await?
            .into_iter()
            .map(|(member, _)| member)
            .collect();
        let members = table.iter().map(|entry| UnknownBlob {
            location: location.with_form(BlobForm::Member(entry.extent)),
            size_bytes: entry.extent.size_bytes.into(),
            ..listed
        });
        Ok(members.filter(|member| !known.contains(&member.location)).collect())
    }

    /// What cannot be adopted yet stays an orphan, which is no reason to keep all deletions waiting.
    async fn adopt(&self, shard: GroupId, adopt: Operation) -> Result<(), Error> {
        match self.proposer.commit_accepted("an epoch that no row knows", shard, adopt).await {
            Ok(_) | Err(Error::Catalog(CatalogError::Unsupported)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Reports bytes that no row knows, with what they say of themselves.
    pub(super) async fn report_unknown(&mut self, unknown: UnknownBlob) -> Result<(), Error> {
        let UnknownBlob { location, size_bytes, awaits_sweep } = unknown;
        let (backend, key) = self.place(location)?;
        let described = match backend.describe(&key).await {
            Ok(described) => described,
            Err(error) if error.is_not_found() => return Ok(()),
            // The others are listed all the same.
            Err(_) => BlobDescription::default(),
        };
        let names = self.names(&*backend, &key, described.attributes).await;
        let (kind, end) = match awaits_sweep {
            true => (FindingKind::Unswept, "a sweep deletes them"),
            false => (FindingKind::Orphan, "no sweep will look again"),
        };
        self.report(Finding {
            kind,
            backend: backend.name().to_owned(),
            backend_key: key.to_string(),
            bucket: names.bucket,
            object_key: names.key,
            version_id: names.version,
            written_ms: described.written.map_or(0, |written| written.0),
            size_bytes,
            detail: format!("{size_bytes} bytes that no row knows, and {end}"),
            ..Finding::default()
        })
        .await
    }

    /// Whose bytes these are, as far as they say so and their names can be decrypted.
    async fn names(
        &self,
        backend: &dyn Backend,
        key: &BackendKey,
        attributes: BlobAttributes,
    ) -> BlobAttributes {
        let Some(sealed) = attributes.sealed_name.as_ref().filter(|name| !name.is_empty()) else {
            return attributes;
        };
        let opened = async {
            let head = backend.get(key, Some(0..seal::HEADER_BYTES)).await.ok()?;
            let header = Header::read(&collect(head.stream).await.ok()?)?;
            let master = self.keys.as_ref()?.get(header.ring_key).await.ok()?;
            label::open(sealed, &master, &header.salt)
        };
        opened.await.unwrap_or_default()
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

/// Whether a sweep will still delete what nothing refers to in this epoch.
fn awaits_sweep(epoch: Option<&Epoch>) -> bool {
    match epoch.map(|row| &row.state) {
        Some(EpochState::Open | EpochState::Closed { .. }) => true,
        Some(EpochState::Swept) | None => false,
    }
}
