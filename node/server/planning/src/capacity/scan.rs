//! Scans the catalog for object versions with data in a tier that is above its watermark. Versions that can move go
//! into the stock, the sorted list of candidates. Versions whose moves are queued or stuck are only counted.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::data::DataContext;
use vaultaire_data::tiers::mover::version_move::blobs_of;
use vaultaire_data::tiers::transfer::selector;
use vaultaire_learner::live::promotion::HOT_DURATION_S;
use vaultaire_learner::stock::{Stock, StockSorter, StockedObject};
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::{Blob, Body, Version, VersionEntry};
use vaultaire_proto::row::watermark::Watermark;
use vaultaire_proto::row::{Bucket, Transition};
use vaultaire_proto::{BackendId, BucketId, Consistency, GroupId};
use vaultaire_runtime::log_clock::LogClock;

use crate::learning::stock::PlannedVersion;

pub struct Scanner<'round> {
    pub context: &'round DataContext,
    pub watermark: &'round Watermark,
    /// The disks whose space counts.
    pub backends: &'round BTreeSet<BackendId>,
    /// A bucket's index here is its number in the stock.
    pub buckets: &'round [Bucket],
    pub clock: LogClock,
}

/// Totals of the versions that are not candidates. Bytes are those of the copies in the full tier.
#[derive(Debug, Default)]
pub struct Findings {
    pub leaving_bytes: u64,
    pub stuck_objects: u64,
    pub stuck_bytes: u64,
    /// Why the last stuck move failed.
    pub stuck_reason: Option<String>,
    /// Why the destination refuses some version.
    pub refusal: Option<String>,
}

impl Scanner<'_> {
    /// Returns the candidates and the findings. A candidate's size is the space that its move frees.
    pub async fn run(&self) -> Result<(Stock, Findings), Error> {
        let catalog = self.context.proposer.catalog();
        let numbers: BTreeMap<BucketId, u32> =
            self.buckets.iter().map(|row| row.id).zip(0..).collect();
        let mut sorter = StockSorter::default();
        let mut findings = Findings::default();

        for shard in self.context.proposer.shards() {
            // The first page waits until this node has applied the moves of the previous round.
            let mut consistency = Consistency::Linearizable;
            let mut after = None;

            loop {
                let page =
                    queries::versions(catalog, consistency, shard, after, queries::PAGE).await?;
                let Some((last, _)) = page.last() else { break };
                after = Some(last.clone());
                consistency = Consistency::Stale;

                let mut objects = Vec::new();
                for (position, entry) in page {
                    let Some(number) = numbers.get(&position.bucket) else { continue };
                    let Some(version) = self.with_parts(&position, entry).await? else { continue };
                    let key = position.key.as_str();
                    objects.extend(self.judge(shard, *number, key, version, &mut findings).await?);
                }
                sorter = blocking::change(sorter, |sorter| {
                    objects.into_iter().try_for_each(|object| sorter.add(object))
                })
                .await?;
            }
        }
        Ok((blocking::run(|| sorter.finish()).await?, findings))
    }

    async fn with_parts(
        &self,
        position: &ScanPosition,
        entry: VersionEntry,
    ) -> Result<Option<Version>, Error> {
        // The current object of a versioned bucket appears again among the version rows.
        let version = entry.object().filter(|version| position.version.is_some() || version.null);
        let Some(version) = version else { return Ok(None) };
        if !matches!(version.body, Body::Manifest { .. }) {
            return Ok(Some(version));
        }

        let catalog = self.context.proposer.catalog();
        let key = position.key.clone();
        let selected = Some(selector(&version));
        let whole = queries::version(catalog, Consistency::Stale, position.bucket, key, selected);
        Ok(whole.await?.and_then(VersionEntry::object))
    }

    /// Returns the version if it can be moved. Otherwise counts it in the findings, if one of them applies.
    async fn judge(
        &self,
        shard: GroupId,
        bucket: u32,
        key: &str,
        version: Version,
        findings: &mut Findings,
    ) -> Result<Option<StockedObject>, Error> {
        let planned = PlannedVersion {
            version: version.id,
            transition: version.tiered.as_ref().map(|sent| sent.transition),
            written_s: self.clock.of(version.modified).0 / 1000,
        };
        let used_s = self.recent_return_s(&version).unwrap_or(planned.written_s);

        // Moving an object out of a pack frees no space, and an archived version cannot be read.
        if version.pack().is_some() || version.archived.is_some() {
            return Ok(None);
        }
        let blobs = blobs_of(version);
        let size_bytes = blobs.iter().map(|blob| self.bytes_in_tier(blob)).sum();
        if size_bytes == 0 {
            return Ok(None);
        }

        if let Err(refusal) = self.check_destination(&self.buckets[bucket as usize], &blobs) {
            findings.refusal = Some(refusal);
            return Ok(None);
        }
        if let Some(pending) = self.pending(shard, planned.transition).await? {
            findings.add_move(&pending, &self.watermark.to, size_bytes);
            return Ok(None);
        }

        Ok(Some(StockedObject {
            bucket,
            key: key.to_owned(),
            size_bytes,
            written_s: used_s,
            handle: planned.handle(),
            ..StockedObject::default()
        }))
    }

    /// When the version was sent to the hot tier, if that was recently. It then ranks like a new version, because the
    /// reads that caused its promotion may not be in the access log.
    fn recent_return_s(&self, version: &Version) -> Option<u64> {
        let sent = version.tiered.as_ref()?;
        let since_s = self.clock.of(sent.since).0 / 1000;
        let now_s = self.clock.of(self.context.proposer.clock().now()).0 / 1000;

        let is_recent = now_s < since_s + HOT_DURATION_S;
        (is_recent && self.context.targets.hot_tier()? == sent.tier).then_some(since_s)
    }

    fn bytes_in_tier(&self, blob: &Blob) -> u64 {
        let copies = blob.copies.iter().filter(|copy| self.backends.contains(&copy.backend));
        blob.size_bytes.saturating_mul(copies.count() as u64)
    }

    /// Fails if the destination has no room, or would keep fewer separate copies. The mover checks again.
    fn check_destination(&self, bucket: &Bucket, blobs: &[Blob]) -> Result<(), String> {
        let DataContext { targets, registry, .. } = self.context;

        for blob in blobs {
            let held: Vec<BackendId> = blob.copies.iter().map(|copy| copy.backend).collect();
            let copies = bucket.copies.unwrap_or_default();
            let chosen = targets.choose_in_tier(registry, &self.watermark.to, &held, copies);
            chosen.map_err(|unfit| unfit.to_string())?;
        }
        Ok(())
    }

    /// The row of a version's last transition, if that has not ended.
    async fn pending(
        &self,
        shard: GroupId,
        transition: Option<u64>,
    ) -> Result<Option<Transition>, Error> {
        let Some(transition) = transition else { return Ok(None) };
        let catalog = self.context.proposer.catalog();
        let after = transition.saturating_sub(1);

        let page = queries::transitions(catalog, Consistency::Stale, shard, after, 1).await?;
        let found = page.rows.into_iter().find(|(number, _)| *number == transition);
        Ok(found.map(|(_, row)| row))
    }
}

impl Findings {
    /// A move counts as leaving only if it has never failed, and its destination was just checked. One
    /// to any other tier may be waiting for something that its row does not show.
    fn add_move(&mut self, pending: &Transition, checked_tier: &str, size_bytes: u64) {
        if pending.tier != checked_tier {
            return;
        }

        if pending.failures.attempts > 0 || pending.failures.is_suspended {
            self.stuck_objects += 1;
            self.stuck_bytes = self.stuck_bytes.saturating_add(size_bytes);
            self.stuck_reason = Some(pending.failures.reason.clone());
        } else {
            self.leaving_bytes = self.leaving_bytes.saturating_add(size_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::row::MoveFailures;
    use vaultaire_proto::{ObjectKey, VersionId};

    use super::*;

    #[test]
    fn failed_suspended_and_unchecked_moves_free_no_space() {
        let mut findings = Findings::default();

        for (tier, attempts, is_suspended, size_bytes) in [
            ("cold", 0, false, 1),
            ("cold", 1, false, 10),
            ("cold", 5, true, 100),
            ("deep", 0, false, 1000),
        ] {
            let pending = Transition {
                bucket: BucketId(1),
                key: ObjectKey::parse("key").unwrap(),
                version: VersionId { generation: 1, index: 1, sub: 0 },
                null: true,
                tier: tier.to_owned(),
                size_bytes,
                failures: MoveFailures { attempts, is_suspended, ..MoveFailures::default() },
            };
            findings.add_move(&pending, "cold", size_bytes);
        }

        assert_eq!(findings.leaving_bytes, 1);
        assert_eq!((findings.stuck_objects, findings.stuck_bytes), (2, 110));
    }
}
