//! The worker that proposes promotions: moves to the hot tier of versions whose reads have cost too much. It runs on
//! every node, gateways included. The command is a compare-and-set, so requests from several nodes cause one move.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::data::DataContext;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{SendToTier, Target, shard_of};
use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::{BackendId, Consistency, Operation, Rejection, Response};

use super::ReadAccounts;
use super::account::{Account, Subject};
use super::rules::Rules;
use crate::learning::headroom::Headroom;

/// A changed setting reaches the reads within this time. A queued version ends the pause.
pub const PAUSE: Duration = Duration::from_secs(1);

/// The name of the worker that makes the moves.
const MOVER: &str = "hot-transitions";

const IN_FLIGHT: usize = 32;

#[derive(Debug)]
pub struct Promoter {
    pub accounts: Arc<ReadAccounts>,
    pub objects: InternalBucket,
}

/// The state that the promotions of one step share.
struct Round<'step> {
    context: &'step DataContext,
    hot_tier: String,
    headroom: Mutex<Headroom>,
}

enum PromotionOutcome {
    Sent,
    /// The object, its bucket or the settings have changed.
    Refused,
    NoRoom,
}

impl Promoter {
    pub async fn step(&self, context: &DataContext) {
        let queued = self.accounts.queue.take();
        if !queued.is_empty()
            && let Err(error) = self.promote_all(context, &queued).await
        {
            tracing::warn!(%error, "objects could not be promoted; later reads will retry");
            queued.iter().for_each(|account| account.end_delay());
        }

        match Rules::read(context).await {
            Ok(rules) => self.accounts.set_rules(rules),
            Err(error) => tracing::debug!(%error, "the settings of promotion could not be read"),
        }
    }

    async fn promote_all(
        &self,
        context: &DataContext,
        queued: &[Arc<Account>],
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Linearizable).await?;
        let is_paused = status.transitions_paused_at.is_some();
        let Some(hot_tier) = context.targets.hot_tier().filter(|_| !is_paused) else {
            queued.iter().for_each(|account| account.end_delay());
            return Ok(());
        };

        let headroom = Mutex::new(Headroom::measure(&self.objects).await?);
        let round = Round { context, hot_tier, headroom };
        let promotions: Vec<_> = queued.iter().map(|one| self.promote(&round, one)).collect();
        let outcomes: Vec<Result<(), Error>> =
            stream::iter(promotions).buffer_unordered(IN_FLIGHT).collect().await;
        outcomes.into_iter().collect()
    }

    async fn promote(&self, round: &Round<'_>, account: &Account) -> Result<(), Error> {
        let metrics = &round.context.metrics;

        match round.send(account).await? {
            PromotionOutcome::Sent => {
                metrics.promoted();
                self.accounts.queue.workers.wake(MOVER);
            }
            PromotionOutcome::Refused => account.end_delay(),
            PromotionOutcome::NoRoom => {
                metrics.promotion_blocked();
                account.end_delay();
            }
        }
        Ok(())
    }
}

impl Round<'_> {
    async fn send(&self, account: &Account) -> Result<PromotionOutcome, Error> {
        let Subject { bucket, key, version, transition } = account.subject.clone();
        let catalog = self.context.proposer.catalog();

        // The round began with a linearizable read of the control group.
        let Some(row) = queries::bucket_by_id(catalog, Consistency::Stale, bucket).await? else {
            return Ok(PromotionOutcome::Refused);
        };
        if !self.take_room(account, row.copies.unwrap_or_default()) {
            return Ok(PromotionOutcome::NoRoom);
        }

        let shard = shard_of(bucket, &key, catalog.cluster().shards);
        let send = SendToTier {
            target: Target { bucket, bucket_generation: row.generation, key },
            version,
            tier: self.hot_tier.clone(),
            after: transition,
            // A risk, even of zero, makes the shard reject the move unless the bucket's tiering is live.
            risk_nano_usd: Some(0),
        };

        let operation = Operation::SendToTier { send, rule: None };
        match self.context.proposer.commit(shard, operation).await? {
            Response::SentToTier { .. } => Ok(PromotionOutcome::Sent),
            Response::Rejected(
                Rejection::Superseded
                | Rejection::NotTiered
                | Rejection::NoSuchVersion
                | Rejection::NoSuchBucket
                | Rejection::StaleConfig
                | Rejection::ConfigAhead,
            ) => Ok(PromotionOutcome::Refused),
            other => Err(unexpected(account.subject.key.as_str(), "send to tier", other)),
        }
    }

    /// Reserves space for all copies in the hot tier. Returns false if there is none, or if the tier would exceed the
    /// level to which its watermark empties it.
    fn take_room(&self, account: &Account, copies: CopyPolicy) -> bool {
        let DataContext { targets, registry, .. } = self.context;
        let has_space = |backend: &BackendId| {
            let space = targets.condition(*backend).space;
            space.is_none_or(|space| space.free_bytes > account.size_bytes)
        };

        let chosen = targets.choose_in_tier(registry, &self.hot_tier, &account.held, copies);
        chosen.is_ok_and(|chosen| chosen.iter().all(has_space))
            && self.headroom.lock().take(&self.hot_tier, account.size_bytes, copies)
    }
}
