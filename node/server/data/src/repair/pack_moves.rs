//! Rebalances the packs of a tier between its disks. A pack holds many small blobs (members), which move together
//! because only that frees its space.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::pack::PackUsage;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_router::place::balance::Balance;
use vaultaire_router::place::plan::backends_of;

use super::batch::{BatchResults, Policies, ShardRepair};
use crate::packs::compaction::members_of;
use crate::packs::member::NewMember;
use crate::packs::writer::PackWriter;

impl ShardRepair<'_> {
    pub async fn rebalance_packs(
        self,
        page: &[(Location, BlobRow)],
        balances: &mut [Balance],
        results: &mut BatchResults,
    ) {
        for (pack, row) in page {
            let BlobState::Pack(usage) = row.state else { continue };

            for balance in &mut *balances {
                match Box::pin(self.rebalance_pack(*pack, usage, balance)).await {
                    Ok(members) => results.rebalanced += members,
                    Err(error) => {
                        tracing::warn!(?pack, %error, "a pack could not be moved");
                        results.failed += 1;
                    }
                }
            }
        }
    }

    /// Returns how many members have moved.
    async fn rebalance_pack(
        self,
        pack: Location,
        usage: PackUsage,
        balance: &mut Balance,
    ) -> Result<u64, Error> {
        let Self { context, throttle, shard, .. } = self;
        let PackUsage { bucket, live_bytes, .. } = usage;
        let failure_domain = Policies::default().of(context, bucket).await?.failure_domain;
        let from = [pack.backend];

        // Most packs stay where they are, which can be decided without reading their members.
        if balance.clone().plan(&from, &from, failure_domain, live_bytes).is_none() {
            return Ok(0);
        }

        // After a repair, the other copies of the members can be on different disks.
        let mut groups = BTreeMap::<_, Vec<NewMember>>::new();
        for member in members_of(context, shard, pack, bucket).await? {
            groups.entry(backends_of(&member.blob.copies)).or_default().push(member);
        }

        let mut moved = 0;
        for (held, members) in groups {
            let size_bytes = members.iter().map(|member| member.blob.size_bytes).sum();
            let Some((_, to)) = balance.plan(&from, &held, failure_domain, size_bytes) else {
                continue;
            };

            let writer = PackWriter {
                context,
                throttle,
                shard,
                bucket,
                to: &[to],
                archive: None,
                reads_back: true,
            };
            for member in writer.write(members).await.map_err(|failure| failure.error)? {
                context.metrics.rebalanced(member.blob.size_bytes);
                moved += 1;
            }
        }
        Ok(moved)
    }
}
