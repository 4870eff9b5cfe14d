//! Looks at every copy at leisure, so that damage is found while another copy is good. What is wrong is
//! reported to the repair worker.
//!
//! Each node reads its own disks. For stores in the cloud, the leader of the control group compares
//! lists with rows: reading them would cost more than storing them, and they keep checksums of their own.

pub mod passes;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BackendId, BackendKey, BlobKey, Consistency, GroupId};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_storage::backend::Backend;

use crate::backends::blob_check::{CopyStatus, UnresponsiveBackends};
use crate::backends::failures::WorkerFailures;
use crate::data::DataContext;
use crate::repair::for_at_most;
use crate::repair::retained::checks;
use crate::repair::scrub::passes::{Pass, PassFile};

pub const PAUSE: Duration = Duration::from_secs(1);

/// Copies per step, so that no disk waits long for another one.
const PAGE: usize = 256;

/// A page ends early after this time, because the other disks wait for it.
const PAGE_TIME_MAX: Duration = Duration::from_secs(10);

const COPIES_IN_FLIGHT: usize = 2;

/// A disk is read at this rate, or faster if a pass would take longer than [`PASS_MAX`].
const BYTES_PER_SECOND_MIN: u64 = 8 << 20;
const RECHECK_BYTES_PER_SECOND: u64 = 64 << 20;
const PASS_MAX: Duration = Duration::from_secs(28 * 24 * 60 * 60);

/// After so many of a disk's copies were replaced, others are likely to be damaged too.
const RECHECK_DAMAGED_MIN: u64 = 10;

/// What a small copy counts as, since a disk has to look for it.
const COPY_BYTES_MIN: u64 = 64 << 10;

const LIST_PAGE: usize = 1000;

#[derive(Debug)]
pub struct Scrubber {
    /// The time between the beginnings of two passes. Zero: there are none.
    every: Duration,
    file: PassFile,
    throttles: BTreeMap<BackendId, Arc<Throttle>>,
    failures: WorkerFailures,
}

/// What was found on one page.
struct ScrubbedPage {
    /// Where the next page begins. `None`: this was the last one of the shard.
    after: Option<Location>,
    copies: u64,
    bytes: u64,
    damaged: u64,
}

impl Scrubber {
    pub fn new(every: Duration, data_dir: Option<&Path>) -> Self {
        Self {
            every,
            file: PassFile::open(data_dir),
            throttles: BTreeMap::new(),
            failures: WorkerFailures::default(),
        }
    }

    /// Looks at one page of each backend that is due.
    pub async fn step(&mut self, context: &DataContext) {
        let now = context.proposer.clock().now();
        for disk in context.targets.own_disks() {
            let damaged = &context.targets.damaged;

            // What a recheck finds must not begin it again.
            if self.every.is_zero() || self.file.is_rechecking(disk) {
                damaged.reset_replacements(disk);
            }
            if context.targets.is_failing(disk) || damaged.replacements(disk) >= RECHECK_DAMAGED_MIN
            {
                self.file.require_recheck(disk, now);
            }
        }
        self.report_rechecks(context);

        let leads_control = (context.leads)(GroupId::CONTROL);

        // The other disks must not wait for an unreachable or failing one, which health reports already.
        let is_ours = |backend: &Arc<dyn Backend>| match backend.kind().is_of_node() {
            true => {
                !backend.is_relayed()
                    && !context.targets.is_failing(backend.id())
                    && context.targets.is_reachable(&context.registry, backend.id())
            }
            false => leads_control,
        };
        let mut due = Vec::new();
        for backend in context.registry.all().into_iter().filter(is_ours) {
            if self.every.is_zero() && !self.file.is_rechecking(backend.id()) {
                continue;
            }

            let pass = self.file.pass(backend.id(), now, self.every);
            if let Some(pass) = pass {
                let throttle = self.throttle(context, backend.id(), &pass).await;
                due.push((backend, pass, throttle));
            }
        }
        self.failures.retain(|id| due.iter().any(|(backend, ..)| backend.id() == id));

        let pages = due.into_iter().map(|(backend, pass, throttle)| async move {
            let page = scrub_page(context, &backend, &pass, &throttle).await;
            (backend, pass, page)
        });
        for (backend, pass, page) in join_all(pages).await {
            let of_backend = page.as_ref().err().filter(|error| matches!(error, Error::Storage(_)));
            self.failures.record(context, backend.id(), of_backend.map(Error::to_string));

            match page {
                Ok(page) => self.advance(context, &backend, pass, &page),
                Err(error) => {
                    tracing::debug!(backend = backend.name(), %error, "the scrub was interrupted and resumes later");
                }
            }
        }

        let effect = "the scrub cannot check its data";
        let problems = self.failures.problems(context, Code::ScrubFailing, effect);
        context.metrics.health.set("scrub", problems);

        // Reports are kept in memory, so after a restart the scrub must find those copies again.
        if !context.targets.damaged.has_open_reports() {
            self.file.save_if_due();
        }
    }

    fn report_rechecks(&self, context: &DataContext) {
        let is_rechecked =
            |disk: &BackendId| self.file.is_rechecking(*disk) && !context.targets.is_failing(*disk);
        let disks = context.targets.own_disks().into_iter().filter(is_rechecked);
        let disks = disks.filter_map(|disk| context.registry.get(disk).ok());

        let problems = disks.map(|disk| {
            let message = format!(
                "disk {} has been failing or has lost many copies, and all its copies are being checked",
                disk.name()
            );
            Problem::with_next_step(Code::CopiesInRepair, disk.name(), &message)
        });
        context.metrics.health.set("rechecks", Vec::from_iter(problems));
    }

    /// The rate at which a backend is read. It is found once for each pass.
    async fn throttle(
        &mut self,
        context: &DataContext,
        backend: BackendId,
        pass: &Pass,
    ) -> Arc<Throttle> {
        if let Some(throttle) = self.throttles.get(&backend)
            && !pass.is_at_start()
        {
            return Arc::clone(throttle);
        }
        let catalog = context.proposer.catalog();
        let live = queries::live_data_of(catalog, Consistency::Stale, backend).await;
        let (copies, bytes) = live.unwrap_or_default();
        let bytes = bytes.max(copies.saturating_mul(COPY_BYTES_MIN));
        let rate_min =
            if pass.is_recheck { RECHECK_BYTES_PER_SECOND } else { BYTES_PER_SECOND_MIN };
        let rate = (bytes / PASS_MAX.as_secs()).max(rate_min);
        let throttle = Arc::new(Throttle::new(rate));
        self.throttles.insert(backend, Arc::clone(&throttle));
        throttle
    }

    fn advance(
        &mut self,
        context: &DataContext,
        backend: &Arc<dyn Backend>,
        mut pass: Pass,
        page: &ScrubbedPage,
    ) {
        context.metrics.copies_scrubbed(page.copies, page.bytes);
        let shards = context.proposer.catalog().cluster().shards;
        let now = context.proposer.clock().now();
        pass.count(page.copies, page.bytes, page.damaged);
        match page.after {
            Some(after) => pass.after = Some(after.key),
            None => pass.end_shard(shards, now),
        }
        context.metrics.scrub_progress(backend.name(), pass.percent(shards), pass.ended_ms);
        if pass.ended_ms.is_some() {
            let Pass { copies, bytes, damaged, .. } = pass;
            tracing::info!(
                backend = backend.name(),
                copies,
                bytes,
                damaged,
                "the scrub has checked every copy"
            );
        }
        self.file.set(backend.id(), pass);
    }
}

async fn scrub_page(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    pass: &Pass,
    throttle: &Throttle,
) -> Result<ScrubbedPage, Error> {
    let start = match pass.after {
        Some(key) => Location { backend: backend.id(), key },
        None => first_location(backend.id()),
    };
    match backend.kind().is_of_node() {
        true => {
            // A disk that is not mounted must not look as if all copies were gone. A store would charge
            // for the question; the repair worker asks it before it replaces anything.
            backend.identify().await?;
            read_page(context, (GroupId(pass.shard), start), throttle).await
        }
        false => compare_epoch(context, backend, (GroupId(pass.shard), start), throttle).await,
    }
}

/// The rows of a backend after a location, and whether others follow.
async fn rows_after(
    context: &DataContext,
    (shard, start): (GroupId, Location),
    limit: usize,
) -> Result<Vec<(Location, BlobRow)>, Error> {
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    let mut page = queries::blobs(catalog, stale, shard, Some(start), limit).await?;
    page.retain(|(location, _)| location.backend == start.backend);
    Ok(page)
}

/// Reads the next copies of a disk.
async fn read_page(
    context: &DataContext,
    position: (GroupId, Location),
    throttle: &Throttle,
) -> Result<ScrubbedPage, Error> {
    let rows = rows_after(context, position, PAGE).await?;
    let after = rows.last().map(|(location, _)| *location);
    let cluster = context.proposer.catalog().cluster().cluster;
    let unresponsive = UnresponsiveBackends::default();
    let retention = context.retention().await?;
    let needed = rows.into_iter().filter(|(copy, row)| {
        matches!(row.state, BlobState::Live(_))
            || retention.is_some_and(|retention| retention.covers(*copy, row))
    });
    let needed = Vec::from_iter(needed);
    let locations = Vec::from_iter(needed.iter().map(|(location, _)| *location));
    let checks: Vec<_> = needed
        .into_iter()
        .map(|(location, row)| {
            let backends = (&*context.registry, &unresponsive);
            async move {
                throttle.take(COPY_BYTES_MIN).await;
                let status = checks::check(backends, cluster, location, &row, true).await;
                if !matches!(status, CopyStatus::Missing) {
                    throttle.take(row.size_bytes.saturating_sub(COPY_BYTES_MIN)).await;
                }
                (location, row.size_bytes, status)
            }
        })
        .collect();

    let in_time = stream::iter(for_at_most(PAGE_TIME_MAX, checks));

    let mut page = ScrubbedPage { after, copies: 0, bytes: 0, damaged: 0 };
    let mut checks = in_time.buffer_unordered(COPIES_IN_FLIGHT);
    while let Some((location, size_bytes, status)) = checks.next().await {
        page.copies = page.copies.saturating_add(1);
        page.bytes = page.bytes.saturating_add(size_bytes);
        if status.suggests_damage() && context.targets.damaged.report(location) {
            page.damaged = page.damaged.saturating_add(1);
        }
    }

    let checked = page.copies as usize;
    if checked < locations.len() {
        page.after = Some(locations[..checked].last().copied().unwrap_or(position.1));
    }
    Ok(page)
}

/// Compares the next write epoch of a store with the list of its keys.
async fn compare_epoch(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    (shard, start): (GroupId, Location),
    throttle: &Throttle,
) -> Result<ScrubbedPage, Error> {
    let mut rows = rows_after(context, (shard, start), LIST_PAGE).await?;
    let Some((first, _)) = rows.first().cloned() else {
        return Ok(ScrubbedPage { after: None, copies: 0, bytes: 0, damaged: 0 });
    };
    let epoch = |location: &Location| BlobKey { seq: 0, form: BlobForm::Single, ..location.key };
    let is_of_epoch = |(location, _): &(Location, BlobRow)| epoch(location) == epoch(&first);
    while let Some((last, _)) = rows.last().cloned().filter(|last| is_of_epoch(last)) {
        let next = rows_after(context, (shard, last), LIST_PAGE).await?;
        if next.is_empty() {
            break;
        }
        rows.extend(next);
    }
    rows.retain(is_of_epoch);
    let found = list_epoch(context, backend, &first.key, throttle).await?;
    let after = rows.last().map(|(location, _)| *location);
    let mut page = ScrubbedPage { after, copies: 0, bytes: 0, damaged: 0 };
    for (location, row) in rows {
        if !matches!(row.state, BlobState::Live(_)) {
            continue;
        }
        page.copies = page.copies.saturating_add(1);
        let is_whole = |size_bytes: &u64| match location.in_pack() {
            Some((_, extent)) => *size_bytes >= extent.range().end,
            None => *size_bytes == row.size_bytes,
        };
        if !found.get(&location.stored().key).is_some_and(is_whole)
            && context.targets.damaged.report(location)
        {
            page.damaged = page.damaged.saturating_add(1);
        }
    }
    Ok(page)
}

/// The sizes of all keys that a store has of an epoch.
async fn list_epoch(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    epoch: &BlobKey,
    throttle: &Throttle,
) -> Result<BTreeMap<BlobKey, u64>, Error> {
    let cluster = context.proposer.catalog().cluster().cluster;
    let prefix = epoch.epoch_prefix(cluster);
    let (mut found, mut after) = (BTreeMap::new(), None::<BackendKey>);
    loop {
        throttle.take(COPY_BYTES_MIN).await;
        let page = backend.list(&prefix, after.as_ref(), LIST_PAGE).await?;
        let Some(last) = page.last() else { return Ok(found) };
        after = Some(last.key.clone());
        found.extend(page.iter().filter_map(|listed| {
            Some((BlobKey::from_backend_key(&listed.key, cluster)?, listed.size_bytes))
        }));
    }
}
