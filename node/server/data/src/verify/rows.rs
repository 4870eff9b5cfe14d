//! Checks the catalog against the stored data: every live blob is on its backend with the recorded size and checksum,
//! and every version refers to live blobs. Rows are read again before a problem is reported, as they may have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Blob, Body, Location, Version, VersionEntry};
use vaultaire_proto::row::{BackendRow, BackendState, BlobOwner, BlobRow, BlobState};
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_runtime::admin::{FindingKind, VerifyPhase};
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_storage::pack::TableEntry;

use crate::backends::blob_check::{CopyStatus, RecordedBlob, check_copy, check_pack};
use crate::backends::condition::{archive_backends, is_in_cloud, is_on_disk};
use crate::data::retention::Retention;
use crate::data::versions::{blobs_of, is_first_row};
use crate::region_clients;
use crate::region_clients::holders::SharedBlob;
use crate::repair::suspects::note_condition;
use crate::repair::{copy_checks, damage_records, failing_disks};
use crate::verify::missing::Loss;
use crate::verify::{Finding, Verifier, outages};

const COPIES_IN_FLIGHT: usize = 16;

/// The copies of one backend for which no request was sent, and the last reason.
#[derive(Debug, Default)]
pub(super) struct Unchecked {
    pub copies: u64,
    pub why: String,
}

/// A copy of a live blob.
struct LiveBlob {
    location: Location,
    recorded: RecordedBlob,
    owner: BlobOwner,
}

fn live_blob(location: Location, row: BlobRow) -> Option<LiveBlob> {
    let recorded = RecordedBlob { size_bytes: row.size_bytes, crc64nvme: row.crc64nvme };
    match row.state {
        BlobState::Live(owner) => Some(LiveBlob { location, recorded, owner }),
        BlobState::Pack(_) | BlobState::Garbage { .. } | BlobState::Spent => None,
    }
}

impl Verifier {
    /// Checks the bytes of every live blob of a shard.
    pub(super) async fn check_blobs(&mut self, shard: GroupId) -> Result<(), Error> {
        let mut after = self.start.last_blob_in(shard.0.into());
        let mut packs = BTreeMap::new();
        loop {
            self.checkpoint(VerifyPhase::Catalog, shard.0.into(), after).await?;

            let catalog = self.proposer.catalog();
            let fresh = Consistency::Linearizable;
            let mut page = queries::blobs(catalog, fresh, shard, after, queries::PAGE).await?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            packs.retain(|pack, _| Some(*pack) == after.map(Location::stored));
            after = Some(*last);
            self.recorded_damage =
                damage_records::page(catalog, shard, page[0].0, 2 * queries::PAGE).await?;
            page.retain(|(location, _)| self.covers(location.backend));
            Box::pin(self.check_retained(&page)).await?;
            packs.extend(self.intact_packs(&page).await);
            let mut blobs = Vec::new();
            for blob in page.into_iter().filter_map(|(location, row)| live_blob(location, row)) {
                match packs.get(&blob.location.stored()) {
                    Some(read_bytes) => {
                        let checked_bytes = blob.recorded.size_bytes.min(*read_bytes);
                        self.count_copy().await?;
                        self.report_copy(&blob, CopyStatus::Intact { checked_bytes }).await?;
                    }
                    None => blobs.push(blob),
                }
            }
            self.check_page(blobs).await?;
        }
    }

    /// Checks deleted data that backups retain. Damage there affects no existing object, so it is reported to repair
    /// and health, and not as a finding.
    async fn check_retained(&self, page: &[(Location, BlobRow)]) -> Result<(), Error> {
        let Some(retention) = Retention::current(&self.proposer, 0).await? else { return Ok(()) };
        let cluster = self.proposer.catalog().cluster().cluster;
        let backends = (&*self.registry, &*self.unresponsive);

        let retained = page.iter().filter(|(copy, row)| {
            let is_of_cloud =
                is_in_cloud(&self.registry, *copy) && copy_checks::is_checked_in_cloud(*copy, row);
            retention.covers(*copy, row) && (is_on_disk(&self.registry, *copy) || is_of_cloud)
        });
        let runs = Vec::from_iter(retained.map(|(copy, row)| async move {
            let reads = self.options.checksums && is_on_disk(&self.registry, *copy);
            let status = copy_checks::check(backends, cluster, *copy, row, reads).await;
            if self.shows_damage(*copy, &status) {
                damage_records::set(&self.proposer, *copy, true).await?;
            }
            if status.suggests_damage() {
                self.targets.damaged.request_repair(*copy);
            }
            Ok(())
        }));
        stream::iter(runs).buffer_unordered(COPIES_IN_FLIGHT).try_collect().await
    }

    /// The packs of a page whose members need no requests of their own, with the bytes that were read of each.
    async fn intact_packs(&self, page: &[(Location, BlobRow)]) -> Vec<(Location, u64)> {
        let catalog = self.proposer.catalog();
        let cluster = catalog.cluster().cluster;
        let (backends, checksums) =
            ((&*self.registry, &*self.unresponsive), self.options.checksums);
        let packs = page
            .iter()
            .filter(|(_, row)| matches!(row.state, BlobState::Pack(usage) if !usage.is_found));
        let checks = packs.map(|(pack, row)| async move {
            let recorded = RecordedBlob { size_bytes: row.size_bytes, crc64nvme: row.crc64nvme };
            let key = pack.key.backend_key(cluster);
            if !checksums {
                let status = check_copy(backends, pack.backend, &key, recorded, false).await;
                return matches!(status, CopyStatus::Intact { .. }).then_some((*pack, 0));
            }

            let rows =
                queries::pack_members(catalog, Consistency::Linearizable, *pack).await.ok()?;
            let entry = |(member, row): &(Location, BlobRow)| {
                Some(TableEntry { extent: member.in_pack()?.1, crc64nvme: row.crc64nvme })
            };
            let members: Vec<_> = rows.iter().filter_map(entry).collect();

            let read_bytes = check_pack(backends, pack.backend, &key, recorded, &members).await?;
            Some((*pack, read_bytes))
        });
        let checks = stream::iter(checks.collect::<Vec<_>>()).buffer_unordered(COPIES_IN_FLIGHT);
        checks.filter_map(std::future::ready).collect().await
    }

    async fn check_page(&mut self, mut blobs: Vec<LiveBlob>) -> Result<(), Error> {
        loop {
            blobs = self.check_copies(blobs).await?;
            if blobs.is_empty() {
                return Ok(());
            }

            tokio::time::sleep(outages::PAUSE).await;
            blobs.iter().for_each(|blob| self.unresponsive.forget(blob.location.backend));
        }
    }

    /// Returns the copies that wait for the end of an outage.
    async fn check_copies(&mut self, blobs: Vec<LiveBlob>) -> Result<Vec<LiveBlob>, Error> {
        let cluster = self.proposer.catalog().cluster().cluster;
        let (registry, unresponsive) = (self.registry.clone(), Arc::clone(&self.unresponsive));
        let checksums = self.options.checksums;
        let mut compared = stream::iter(blobs)
            .map(|blob| {
                let (registry, unresponsive) = (registry.clone(), Arc::clone(&unresponsive));
                async move {
                    let key = blob.location.key.backend_key(cluster);
                    let backend = blob.location.backend;
                    let backends = (&*registry, &*unresponsive);
                    let found = check_copy(backends, backend, &key, blob.recorded, checksums).await;
                    (blob, found)
                }
            })
            .buffer_unordered(COPIES_IN_FLIGHT);

        let mut waiting = Vec::new();
        while let Some((blob, found)) = compared.next().await {
            let backend = blob.location.backend;
            if !matches!(found, CopyStatus::NoAnswer { .. } | CopyStatus::NotAsked { .. }) {
                self.outages.note_answer(backend);
            } else if self.outages.waits_for(backend) {
                waiting.push(blob);
                continue;
            }

            self.count_copy().await?;
            self.report_copy(&blob, found).await?;
        }
        Ok(waiting)
    }

    async fn report_copy(&mut self, blob: &LiveBlob, found: CopyStatus) -> Result<(), Error> {
        let size_bytes = blob.recorded.size_bytes;
        let mut is_remembered = false;
        if let Some(relinking) = &mut self.relinking
            && let Some(loss) =
                Loss::of(&found, relinking.lost_backends.contains(&blob.location.backend))
        {
            is_remembered = relinking.misses(blob.location, size_bytes, loss);
        }

        // The right size does not disprove known damage. Records in restored metadata may be outdated.
        if let CopyStatus::Intact { checked_bytes } = found
            && checked_bytes < size_bytes
            && self.relinking.is_none()
            && self.recorded_damage.contains(&blob.location)
        {
            let detail = "an earlier read found it damaged, and this check has not read it; to check it \
                again, restore it if it is archived, and verify with checksums";
            let kind = FindingKind::ChecksumMismatch;
            return self
                .report_blob(kind, blob.location, Some(&blob.owner), detail.to_owned())
                .await;
        }

        let suggests_damage = found.suggests_damage();
        let is_damaged = self.shows_damage(blob.location, &found);
        let (kind, detail) = match found {
            CopyStatus::Intact { checked_bytes }
                if self.is_archived_by_provider(blob, checked_bytes).await? =>
            {
                let why = "the provider has archived it, although its tier is not an archive";
                (FindingKind::Unreadable, why.to_owned())
            }
            CopyStatus::Intact { checked_bytes } => {
                let is_unread = self.options.checksums && checked_bytes < size_bytes;
                self.summary.unread_archived_blobs += u64::from(is_unread);
                self.summary.checked_bytes =
                    self.summary.checked_bytes.saturating_add(checked_bytes);

                if checked_bytes == size_bytes && self.recorded_damage.contains(&blob.location) {
                    damage_records::set(&self.proposer, blob.location, false).await?;
                }
                return Ok(());
            }
            CopyStatus::Missing => {
                (FindingKind::Dangling, format!("{size_bytes} bytes expected, nothing found"))
            }
            CopyStatus::WrongSize { found } => {
                (FindingKind::SizeMismatch, format!("{size_bytes} bytes expected, {found} found"))
            }
            CopyStatus::WrongChecksum { why } => (FindingKind::ChecksumMismatch, why),
            CopyStatus::Unreadable { why } | CopyStatus::NoAnswer { why } => {
                (FindingKind::Unreadable, why)
            }
            CopyStatus::NotAsked { why } => {
                let unchecked = self.unchecked.entry(blob.location.backend).or_default();
                *unchecked = Unchecked { copies: unchecked.copies + 1, why };
                return Ok(());
            }
        };
        // The blob may have been deleted and collected since the page was read.
        let catalog = self.proposer.catalog();
        let now = queries::blob_row(catalog, Consistency::Linearizable, blob.location).await?;
        if !now.is_some_and(|row| matches!(row.state, BlobState::Live(_))) {
            return Ok(());
        }
        if kind == FindingKind::Unreadable {
            self.targets.damaged.report_refusal(blob.location);
        } else {
            // Garbage collection must learn to keep the blob's old copies (move sources) before an operator sees the
            // finding.
            note_condition(&self.proposer, blob.location, true).await?;
        }
        if is_damaged {
            damage_records::set(&self.proposer, blob.location, true).await?;
        }
        if suggests_damage {
            self.targets.damaged.request_repair(blob.location);
        }
        if kind == FindingKind::Dangling && is_remembered {
            return Ok(());
        }
        let shared = SharedBlob::of(catalog, blob.location, &blob.owner).await?;
        let detail = match shared.and_then(|shared| shared.prospect()) {
            Some(prospect) if kind != FindingKind::Unreadable => format!("{detail}; {prospect}"),
            Some(_) | None => detail,
        };
        self.report_blob(kind, blob.location, Some(&blob.owner), detail).await
    }

    /// Whether the provider has archived a copy outside an archive tier. Only an archived copy passes a checksum check
    /// unread.
    async fn is_archived_by_provider(
        &self,
        blob: &LiveBlob,
        checked_bytes: u64,
    ) -> Result<bool, Error> {
        if !self.options.checksums || checked_bytes >= blob.recorded.size_bytes {
            return Ok(false);
        }

        let archives = archive_backends(self.proposer.catalog()).await?;
        Ok(!archives.contains(&blob.location.backend))
    }

    /// Whether a finding must be recorded as damage, so that repair and health keep it after a restart. Not during
    /// relinking, which may still find the data of missing copies.
    fn shows_damage(&self, copy: Location, found: &CopyStatus) -> bool {
        let is_certain = match found {
            CopyStatus::Unreadable { why } => {
                is_on_disk(&self.registry, copy) && !failing_disks::is_of_host(why)
            }
            other => other.suggests_damage(),
        };
        is_certain && self.relinking.is_none()
    }

    /// Reports once each backend whose copies were not checked: there may be millions of them. Some
    /// may be gone since, as when a disk is taken away during the check.
    pub(super) async fn report_unchecked(&mut self, rows: &[BackendRow]) -> Result<(), Error> {
        if self.unchecked.is_empty() {
            return Ok(());
        }
        let fresh = Consistency::Linearizable;
        let live = queries::live_data(self.proposer.catalog(), fresh).await?;
        let has_regions = region_clients::takes_part(self.proposer.catalog()).await?;

        for (id, Unchecked { copies, why }) in std::mem::take(&mut self.unchecked) {
            let copies = copies.min(live.get(&id).map_or(0, |(blobs, _)| *blobs));
            if copies == 0 {
                continue;
            }

            let row = rows.iter().find(|row| row.id == id);
            let backend = row.map_or_else(|| id.to_string(), |row| short_backend(row, rows));
            let advice = if row.is_some_and(|row| row.state == BackendState::Lost) {
                format!(
                    "; `vaultaire backend losses {backend}` names the versions that have no other copy"
                )
            } else if has_regions {
                format!(
                    "; `vaultaire backend losses {backend}` shows which can be recovered from other regions"
                )
            } else {
                String::new()
            };

            self.report(Finding {
                kind: FindingKind::Unreadable,
                backend,
                unchecked_copies: copies,
                detail: format!("{copies} copies were not checked: {why}{advice}"),
                ..Finding::default()
            })
            .await?;
        }
        Ok(())
    }

    /// Checks every version of a shard against the rows of its blobs.
    pub(super) async fn check_versions(&mut self, shard: GroupId) -> Result<(), Error> {
        let mut after: Option<ScanPosition> = None;
        loop {
            let catalog = self.proposer.catalog();
            let fresh = Consistency::Linearizable;
            let page = queries::versions(catalog, fresh, shard, after, queries::PAGE).await?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = Some(last.clone());
            self.progress(VerifyPhase::Versions).await?;

            let confirmed = self.confirmed_copies(shard, &page).await?;
            for (position, entry) in page {
                let VersionEntry::Object(version) = entry else { continue };
                let is_of_clients = self.log_bucket != Some(position.bucket);
                let is_first_row =
                    is_first_row(self.proposer.catalog(), fresh, &position, &version).await?;
                if is_first_row {
                    let copies = blobs_of(&version).into_iter().flat_map(|blob| &blob.copies);
                    let covered = copies.filter(|copy| self.covers(copy.backend)).count();
                    self.progress.named_copies += covered as u64;
                    self.summary.objects += u64::from(is_of_clients);
                }

                let version = match version.body {
                    Body::Whole(_) | Body::Parts(_) => Some(version),
                    Body::Original { .. } => None,
                    Body::Manifest { .. } => self.current(&position, &version).await?,
                };
                let Some(version) = version else { continue };
                if is_first_row && is_of_clients {
                    self.check_block_checksums(&version).await?;
                    self.check_master_keys(&position, &version).await?;
                }
                self.check_version(&position, version, &confirmed).await?;
            }
        }
    }

    /// The copies of a page whose rows agree with their versions.
    async fn confirmed_copies(
        &self,
        shard: GroupId,
        page: &[(ScanPosition, VersionEntry)],
    ) -> Result<BTreeSet<Location>, Error> {
        let mut named = Vec::new();
        for (_, entry) in page {
            let VersionEntry::Object(version) = entry else { continue };
            for blob in blobs_of(version) {
                named.extend(blob.copies.iter().map(|copy| (*copy, blob)));
            }
        }

        let reader =
            BulkReader { proposer: &self.proposer, shard, consistency: Consistency::Stale };
        let rows = reader.blob_rows(named.iter().map(|(copy, _)| *copy).collect()).await?;

        // Two rows of one version may name a copy, and only one of them be wrong.
        let mut confirmed: BTreeSet<Location> = named.iter().map(|(copy, _)| *copy).collect();
        for ((copy, blob), row) in named.iter().zip(&rows) {
            if contradiction(blob, row.as_ref()).is_some() {
                confirmed.remove(copy);
            }
        }
        Ok(confirmed)
    }

    async fn check_version(
        &mut self,
        position: &ScanPosition,
        version: Version,
        confirmed: &BTreeSet<Location>,
    ) -> Result<(), Error> {
        for blob in blobs_of(&version) {
            for location in blob.copies.iter().filter(|copy| !confirmed.contains(copy)) {
                let catalog = self.proposer.catalog();
                let row = queries::blob_row(catalog, Consistency::Stale, *location).await?;
                let Some(contradiction) = contradiction(blob, row.as_ref()) else { continue };
                let now = self.current(position, &version).await?;
                let still = now.as_ref().is_some_and(|now| refers_to(now, location));
                let row = queries::blob_row(catalog, Consistency::Linearizable, *location).await?;
                if !still || self::contradiction(blob, row.as_ref()).is_none() {
                    continue;
                }
                let owner = BlobOwner::Version {
                    bucket: position.bucket,
                    key: position.key.clone(),
                    version: version.id,
                };
                let kind = FindingKind::Inconsistent;
                self.report_blob(kind, *location, Some(&owner), contradiction).await?;
            }
        }
        Ok(())
    }

    /// Reads the version again, with all its parts. Returns `None` if it is gone.
    async fn current(
        &self,
        position: &ScanPosition,
        version: &Version,
    ) -> Result<Option<Version>, Error> {
        let selector = match (position.version, version.null) {
            (None, _) => None,
            (Some(_), true) => Some(VersionSelector::Null),
            (Some(id), false) => Some(VersionSelector::Id(id)),
        };
        let found = queries::version(
            self.proposer.catalog(),
            Consistency::Linearizable,
            position.bucket,
            position.key.clone(),
            selector,
        );
        Ok(found.await?.and_then(VersionEntry::object).filter(|now| now.id == version.id))
    }
}

fn refers_to(version: &Version, location: &Location) -> bool {
    blobs_of(version).iter().any(|blob| blob.copies.contains(location))
}

/// Describes how a blob's row contradicts the version that refers to it.
fn contradiction(blob: &Blob, row: Option<&BlobRow>) -> Option<String> {
    let why = match row {
        None => "the version refers to a blob that has no metadata",
        Some(BlobRow { state: BlobState::Garbage { .. }, .. }) => {
            "the version refers to a blob that is marked as garbage"
        }
        Some(BlobRow { state: BlobState::Spent, .. }) => {
            "the version refers to a blob that is marked as deleted"
        }
        Some(row) if row.size_bytes != blob.size_bytes || row.crc64nvme != blob.crc64nvme => {
            "size or checksum differ between the version and its blob's metadata"
        }
        Some(_) => return None,
    };
    Some(why.to_owned())
}
