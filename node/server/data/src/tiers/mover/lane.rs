//! Divides the queue of tier moves into three lanes, each with its own mover. Every read of an object that waits to
//! return to the hot tier is billed, so it must not wait behind the many moves of a nightly plan, or behind a large
//! return.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Transition;
use vaultaire_proto::{BucketId, Consistency};
use vaultaire_router::promotion::DELAYED_BYTES_MAX;

use crate::data::DataContext;

/// The subset of the queued moves that one mover executes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    All,
    /// Moves to the hot tier in buckets whose tiering is live, of objects that GETs wait for.
    Returns,
    /// The same for larger objects.
    LargeReturns,
    Others,
}

impl Lane {
    pub fn is_for_returns(self) -> bool {
        matches!(self, Self::Returns | Self::LargeReturns)
    }

    /// The name under which the lane's mover reports its problems.
    pub fn name(self) -> &'static str {
        match self {
            Self::All | Self::Others => "moves",
            Self::Returns => "returns",
            Self::LargeReturns => "large-returns",
        }
    }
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
        self.lane.is_for_returns() && self.hot_tier.is_none()
    }

    pub fn takes(&self, row: &Transition) -> bool {
        let is_return =
            self.hot_tier.as_ref() == Some(&row.tier) && self.live_buckets.contains(&row.bucket);

        match self.lane {
            Lane::All => true,
            Lane::Returns => is_return && row.size_bytes <= DELAYED_BYTES_MAX,
            Lane::LargeReturns => is_return && row.size_bytes > DELAYED_BYTES_MAX,
            Lane::Others => !is_return,
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::row::MoveFailures;
    use vaultaire_proto::{ObjectKey, VersionId};

    use super::*;

    #[test]
    fn each_move_is_in_one_lane() {
        for (bucket, tier, size_bytes, expected) in [
            (1, "hot", DELAYED_BYTES_MAX, Lane::Returns),
            (1, "hot", DELAYED_BYTES_MAX + 1, Lane::LargeReturns),
            (1, "cold", 1, Lane::Others),
            (2, "hot", 1, Lane::Others),
        ] {
            let row = Transition {
                bucket: BucketId(bucket),
                key: ObjectKey::parse("key").unwrap(),
                version: VersionId::default(),
                null: true,
                tier: tier.to_owned(),
                size_bytes,
                failures: MoveFailures::default(),
            };

            for lane in [Lane::Returns, Lane::LargeReturns, Lane::Others] {
                let live_buckets = BTreeSet::from([BucketId(1)]);
                let filter = LaneFilter { lane, hot_tier: Some("hot".to_owned()), live_buckets };
                assert_eq!(filter.takes(&row), lane == expected, "{row:?} in {lane:?}");
            }
        }
    }
}
