//! Measures how full a tier will be once its garbage is collected. The old copies of moved objects stay on disk as
//! garbage for a while. If they counted, each capacity round would move more objects out than necessary.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_data::backends::usage::TierUsage;
use vaultaire_data::data::DataContext;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::row::watermark::Watermark;
use vaultaire_proto::{BackendId, Consistency, TimeMs};

/// Disks that take longer to report their space are left out.
const MEASURED_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Fill {
    pub usage: TierUsage,
    /// `None`: the garbage of a disk is not known.
    pub garbage_bytes: Option<u64>,
}

impl Fill {
    pub async fn measure(context: &DataContext, tier: &str) -> Result<Self, Error> {
        let rows = queries::backends(context.proposer.catalog(), Consistency::Stale).await?;
        let own: Vec<&BackendRow> = rows.iter().filter(|row| row.tier() == tier).collect();

        // Garbage is read first. Garbage collected between the two readings then counts twice, which only delays moves.
        let mut garbage = BTreeMap::new();
        for row in own.iter().filter(|row| !row.state.is_gone()) {
            garbage.insert(row.id, garbage_on(context, row.id, TimeMs(u64::MAX)).await?);
        }

        let open = own.iter().filter_map(|row| context.registry.get(row.id).ok());
        let measurements = open.map(|backend| async move {
            let space = timeout(MEASURED_WITHIN, backend.space()).await.ok()?.ok()??;
            Some((backend.id(), space))
        });
        let measurements: Vec<_> = measurements.collect();
        let spaces: BTreeMap<_, _> = join_all(measurements).await.into_iter().flatten().collect();

        let usage = TierUsage::of(&rows, tier, |id| spaces.get(&id).copied());
        let garbage_bytes = usage.backends.iter().map(|id| garbage.get(id).copied()).sum();
        Ok(Self { usage, garbage_bytes })
    }

    /// Whether the tier would stay above its watermark after collecting all garbage that is not overdue. Overdue
    /// garbage is retained for backups.
    pub async fn is_held_by_backups(
        &self,
        context: &DataContext,
        watermark: &Watermark,
    ) -> Result<bool, Error> {
        let now = context.proposer.clock().now();
        let mut retained_bytes = 0;
        for backend in &self.usage.backends {
            retained_bytes += garbage_on(context, *backend, now).await?;
        }

        let draining_bytes = self.garbage_bytes.unwrap_or_default().saturating_sub(retained_bytes);
        let staying_bytes = self.usage.space.used_bytes().saturating_sub(draining_bytes);
        Ok(retained_bytes > 0 && staying_bytes > self.usage.bytes_at(watermark.percent))
    }

    /// How many bytes must leave the tier in addition to `leaving_bytes`, whose moves are already queued.
    pub fn excess_bytes(&self, watermark: &Watermark, leaving_bytes: u64) -> u64 {
        let Some(garbage_bytes) = self.garbage_bytes else { return 0 };
        let staying_bytes = self
            .usage
            .space
            .used_bytes()
            .saturating_sub(garbage_bytes)
            .saturating_sub(leaving_bytes);

        if staying_bytes <= self.usage.bytes_at(watermark.percent) {
            return 0;
        }
        staying_bytes - self.usage.bytes_at(watermark.relieved_percent())
    }
}

async fn garbage_on(
    context: &DataContext,
    backend: BackendId,
    due_by: TimeMs,
) -> Result<u64, Error> {
    let mut bytes = 0_u64;

    for shard in context.proposer.shards() {
        let reader = BulkReader {
            proposer: &context.proposer,
            shard,
            consistency: Consistency::Linearizable,
        };
        let all = reader.garbage_totals(backend, due_by).await?;
        bytes = bytes.saturating_add(all.size_bytes);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use vaultaire_storage::space::Space;

    use super::*;

    #[test]
    fn only_what_stays_counts_and_relief_goes_below_the_watermark() {
        let watermark = Watermark { tier: "hot".to_owned(), percent: 80, to: "cold".to_owned() };
        let excess = |used_bytes: u64, garbage_bytes, leaving_bytes| {
            let space = Space { free_bytes: 1000 - used_bytes, total_bytes: 1000 };
            let usage = TierUsage { space, ..TierUsage::default() };
            Fill { usage, garbage_bytes }.excess_bytes(&watermark, leaving_bytes)
        };

        assert_eq!(excess(800, Some(0), 0), 0);
        assert_eq!(excess(900, Some(0), 0), 150);
        assert_eq!(excess(900, Some(30), 20), 100);
        assert_eq!(excess(900, Some(50), 50), 0);
        assert_eq!(excess(900, None, 0), 0, "unknown garbage may be enough");
    }
}
