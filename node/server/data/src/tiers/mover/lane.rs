//! Divides the queue of moves between two movers. An object that waits for its return to the hot tier pays
//! for every read, so it must not wait behind the many moves of a nightly plan.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Transition;
use vaultaire_proto::{BucketId, Consistency};

use crate::data::DataContext;

/// Which moves a mover makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    All,
    /// Moves to the hot tier in buckets whose tiering is live.
    Returns,
    Others,
}

/// A lane with the settings that decide which moves are returns.
#[derive(Debug, PartialEq, Eq)]
pub struct LaneFilter {
    lane: Lane,
    hot_tier: Option<String>,
    live_buckets: BTreeSet<BucketId>,
}

impl LaneFilter {
    pub async fn read(lane: Lane, context: &DataContext) -> Result<Self, Error> {
        if lane == Lane::All {
            return Ok(Self { lane, hot_tier: None, live_buckets: BTreeSet::new() });
        }

        let tierings = queries::tierings(context.proposer.catalog(), Consistency::Stale).await?;
        let live = tierings.into_iter().filter(|(_, tiering)| tiering.live);
        let live_buckets: BTreeSet<BucketId> = live.map(|(bucket, _)| bucket).collect();
        let hot_tier = context.targets.hot_tier().filter(|_| !live_buckets.is_empty());
        Ok(Self { lane, hot_tier, live_buckets })
    }

    pub fn takes_nothing(&self) -> bool {
        self.lane == Lane::Returns && self.hot_tier.is_none()
    }

    pub fn takes(&self, row: &Transition) -> bool {
        let is_return =
            self.hot_tier.as_ref() == Some(&row.tier) && self.live_buckets.contains(&row.bucket);

        match self.lane {
            Lane::All => true,
            Lane::Returns => is_return,
            Lane::Others => !is_return,
        }
    }
}
