//! Checks that a moved blob has an intact new copy, so that its old copy (the move source) can be deleted.
//!
//! A copy on a disk is read whole. A copy in a cloud is checked by its size, because reading it back
//! can cost more than the move saves; the provider verified its checksum during the upload. A copy
//! that is reported as corrupt never counts (`repair/suspects.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::move_source::{MoveSource, Successor};
use vaultaire_proto::{BackendId, Catalog, Consistency};
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::registry::Registry;

use crate::backends::blob_check::{CopyStatus, RecordedBlob, UnresponsiveBackends, check_copy};
use crate::backends::condition::{CopyCondition, is_on_disk, judge};

const CHECKS_IN_FLIGHT: usize = 8;
const IDENTIFY_MAX: Duration = Duration::from_secs(10);

pub struct CopyChecker<'node> {
    catalog: &'node dyn Catalog,
    registry: &'node Registry,
    targets: &'node BackendSelector,
    reads: Option<&'node Throttle>,
    unresponsive: UnresponsiveBackends,
    /// Whether each cloud has shown its identity to this checker.
    identified: AsyncMutex<BTreeMap<BackendId, bool>>,
    /// The end of the last member that was found in each pack in a cloud. One request serves the
    /// members before it too.
    present_bytes: Mutex<BTreeMap<Location, u64>>,
}

impl<'node> CopyChecker<'node> {
    pub fn new(
        catalog: &'node dyn Catalog,
        registry: &'node Registry,
        targets: &'node BackendSelector,
        reads: Option<&'node Throttle>,
    ) -> Self {
        let unresponsive = UnresponsiveBackends::default();
        Self {
            catalog,
            registry,
            targets,
            reads,
            unresponsive,
            identified: AsyncMutex::default(),
            present_bytes: Mutex::default(),
        }
    }

    /// The sources whose blobs have no copy that is known to be intact.
    pub async fn needed_sources<'a>(&self, successors: &'a [Successor]) -> Vec<&'a MoveSource> {
        // In reverse order, the last member of a pack is usually checked first.
        let checks = successors.iter().rev().map(|successor| async move {
            let is_needed =
                !self.has_intact_copy(successor).await && !self.is_missing(&successor.source).await;
            is_needed.then_some(&successor.source)
        });

        let checks: Vec<_> = checks.collect();
        let needed: Vec<_> = stream::iter(checks).buffered(CHECKS_IN_FLIGHT).collect().await;
        needed.into_iter().flatten().collect()
    }

    async fn has_intact_copy(&self, Successor { source, blob }: &Successor) -> bool {
        for copy in blob.copies.iter().copied() {
            if self.is_suspected(copy, source) {
                // Repair keeps its queue in memory, and this node may have restarted.
                self.targets.damaged.request_repair(copy);
                continue;
            }

            match self.status(copy, source).await {
                CopyStatus::Intact { .. } => return true,
                CopyStatus::NoAnswer { .. } | CopyStatus::NotAsked { .. } => {}
                CopyStatus::Missing
                | CopyStatus::WrongSize { .. }
                | CopyStatus::WrongChecksum { .. }
                | CopyStatus::Unreadable { .. } => {
                    self.targets.damaged.request_repair(copy);
                }
            }
        }
        false
    }

    fn is_suspected(&self, copy: Location, source: &MoveSource) -> bool {
        // A copy on a disk is read whole, so an earlier report of corruption is irrelevant.
        let is_read = is_on_disk(self.registry, copy);
        source.corrupt_copies.contains(&copy)
            || !is_read && self.targets.damaged.is_unrecorded(copy)
    }

    async fn status(&self, copy: Location, source: &MoveSource) -> CopyStatus {
        let states =
            queries::shard_backends(self.catalog, Consistency::Stale, copy.key.shard).await;
        let is_usable = states.is_ok_and(|states| {
            states.iter().any(|(id, row)| *id == copy.backend && !row.state.is_gone())
        });
        let backend = self.registry.get(copy.backend).ok().filter(|_| is_usable);
        let Some(backend) = backend else {
            return CopyStatus::NotAsked { why: "its backend is lost or not open".to_owned() };
        };

        if backend.kind().is_of_node() {
            if let Some(reads) = self.reads {
                reads.take(source.size_bytes).await;
            }
            return self.check(copy, source, true).await;
        }

        if !self.is_identified(&*backend).await {
            return CopyStatus::NotAsked {
                why: "its backend has not shown its identity".to_owned(),
            };
        }

        let Some((pack, extent)) = copy.in_pack() else {
            return self.check(copy, source, false).await;
        };
        let end = extent.range().end;
        if self.present_bytes.lock().get(&pack).is_some_and(|present| *present >= end) {
            return CopyStatus::Intact { checked_bytes: 0 };
        }

        let status = self.check(copy, source, false).await;
        if matches!(status, CopyStatus::Intact { .. }) && extent.size_bytes > 0 {
            let mut present_bytes = self.present_bytes.lock();
            let present = present_bytes.entry(pack).or_default();
            *present = end.max(*present);
        }
        status
    }

    /// A store that runs without its volume has the new copies only until the volume returns.
    async fn is_identified(&self, cloud: &dyn Backend) -> bool {
        let mut identified = self.identified.lock().await;
        if let Some(known) = identified.get(&cloud.id()) {
            return *known;
        }

        let is_identified = matches!(timeout(IDENTIFY_MAX, cloud.identify()).await, Ok(Ok(())));
        if !is_identified {
            self.targets.request_probe(cloud.id());
        }
        identified.insert(cloud.id(), is_identified);
        is_identified
    }

    /// After a restore from a backup, the metadata can name a source that was deleted long ago.
    /// Every blob also seems to be missing from a disk that is not mounted, so the backend must prove
    /// its identity.
    async fn is_missing(&self, source: &MoveSource) -> bool {
        let status = self.check(source.location, source, false).await;
        if status != CopyStatus::Missing {
            return false;
        }

        let condition = judge(self.registry, source.location, status).await;
        matches!(condition, CopyCondition::Damaged(_))
    }

    async fn check(&self, copy: Location, source: &MoveSource, reads_whole: bool) -> CopyStatus {
        let recorded = RecordedBlob { size_bytes: source.size_bytes, crc64nvme: source.crc64nvme };
        let key = copy.key.backend_key(self.catalog.cluster().cluster);
        let backends = (self.registry, &self.unresponsive);

        check_copy(backends, copy.backend, &key, recorded, reads_whole).await
    }
}
