//! Finds the move sources on a backend that are still needed. A move source is the old copy of a moved blob, and is
//! needed while no new copy is intact. Garbage collection normally checks this, but not for a removed backend.

use vaultaire_cluster::catalog::bulk::{BulkReader, first_location};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::row::{BackendRow, BackendState, BlobState};
use vaultaire_proto::{BackendId, Consistency};

use crate::decommission::DecommissionContext;
use crate::garbage::successors::copies::CopyChecker;

const FRESH: Consistency = Consistency::Linearizable;

/// Small, because each blob may be a pack that holds a thousand move sources.
const BLOBS_PER_QUERY: usize = 64;

const LISTED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct NeededSources {
    pub count: u64,
    /// The first few of the needed sources.
    pub listed: Vec<MoveSource>,
}

impl NeededSources {
    /// Reads the new copies that are on disks. A blob that still has a live copy on the backend is
    /// not counted, because `losses` counts it.
    pub async fn on(ctx: &DecommissionContext, row: &BackendRow) -> Result<Self, Error> {
        Self::beside(ctx, row, &[]).await
    }

    /// Like `on`, for a backend that is removed together with others. `losses` also counts the blobs that have copies
    /// only on those backends.
    pub async fn beside(
        ctx: &DecommissionContext,
        row: &BackendRow,
        going: &[BackendId],
    ) -> Result<Self, Error> {
        let backend = row.id;
        let catalog = ctx.proposer.catalog();
        let mut found = Self::default();
        let level = queries::cluster_status(catalog, FRESH).await?.command_level;
        if level < MOVE_SOURCES_LEVEL || row.state == BackendState::Removed {
            return Ok(found);
        }

        for shard in ctx.proposer.shards() {
            let reader = BulkReader { proposer: &ctx.proposer, shard, consistency: FRESH };
            if !reader.may_have_sources(backend).await? {
                continue;
            }

            let copies = CopyChecker::new(catalog, &ctx.registry, &ctx.targets, None);
            let mut after = first_location(backend);

            loop {
                let mut page =
                    queries::blobs(catalog, FRESH, shard, Some(after), queries::PAGE).await?;
                page.retain(|(location, _)| location.backend == backend);
                let Some((last, _)) = page.last() else { break };
                after = *last;

                // A live blob is not a move source, and a pack member would repeat the sources of its pack.
                page.retain(|(location, row)| {
                    !matches!(row.state, BlobState::Live(_)) && location.in_pack().is_none()
                });

                for rows in page.chunks(BLOBS_PER_QUERY) {
                    let stored = rows.iter().map(|(location, _)| *location).collect();
                    let (_, mut successors) =
                        queries::successors(catalog, FRESH, shard, stored).await?;
                    successors
                        .retain(|one| one.blob.copies.iter().all(|copy| copy.backend != backend));
                    successors.retain(|one| {
                        one.blob.copies.iter().any(|copy| !going.contains(&copy.backend))
                    });
                    found.add(copies.needed_sources(&successors).await);
                }
            }
        }
        Ok(found)
    }

    fn add(&mut self, sources: Vec<&MoveSource>) {
        self.count += sources.len() as u64;

        let room = LISTED_MAX - self.listed.len();
        self.listed.extend(sources.into_iter().take(room).cloned());
    }

    /// The error message: why the backend cannot be removed, and what to do next.
    pub fn refusal(&self, name: &str) -> String {
        let count = self.count;
        format!(
            "may hold the last intact copy of {count} blob(s), because their new copies are corrupt, \
             missing or unreachable; `vaultaire backend losses {name}` lists them. Keep the backend \
             in the configuration so that repair can read it, and try again once `vaultaire verify` \
             passes. To abandon those copies, and any that backups refer to, use `--lost --accept-loss {count}`"
        )
    }
}
