//! Promotion: an object in a colder tier returns to the hot tier immediately, without a plan, once its reads have cost
//! more than that move. Each node counts the reads that it serves in memory, so a restart loses only counts.
//!
//! If the `rules` apply to a version, its reads are counted in an `account`. An account that exceeds its threshold is
//! queued for the `promoter`, which proposes the move. GETs of the version wait briefly for that move, since each of
//! them would pay the retrieval fee again.

mod rules;
mod account;
pub mod promoter;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use quick_cache::sync::Cache;
use vaultaire_learner::objects::history::TierStep;
use vaultaire_proto::object::{Blob, Body, Version};
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{Clock, ObjectKey};
use vaultaire_router::promotion::{self, DELAYED_BYTES_MAX, Promotions, ReadAccount};
use vaultaire_runtime::log_clock::LogClock;
use vaultaire_runtime::workers::Workers;

use self::account::{Account, PendingReturn, Queue, Subject};
use self::rules::Rules;

/// The most versions whose reads a node counts. Those that were read only once are dropped first.
const ACCOUNTS_MAX: usize = 50_000;

/// The read counts of one node.
pub struct ReadAccounts {
    clock: Arc<dyn Clock>,
    /// Prices follow the time of the access log, which runs faster in the demo.
    log_clock: LogClock,
    /// None: promotion applies to no bucket.
    rules: RwLock<Option<Arc<Rules>>>,
    /// By version and day (UTC). Reads that are spread over days are the concern of the nightly plan.
    accounts: Cache<(Subject, u64), Arc<Account>>,
    queue: Arc<Queue>,
}

impl ReadAccounts {
    pub fn new(clock: Arc<dyn Clock>, log_clock: LogClock, workers: Arc<Workers>) -> Self {
        Self {
            clock,
            log_clock,
            rules: RwLock::default(),
            accounts: Cache::new(ACCOUNTS_MAX),
            queue: Arc::new(Queue::new(workers)),
        }
    }

    fn set_rules(&self, rules: Option<Rules>) {
        let rules = rules.map(Arc::new);
        let former = std::mem::replace(&mut *self.rules.write(), rules.clone());

        // Accounts keep the prices that they were opened with.
        if former.is_some_and(|former| rules.is_none_or(|rules| rules.book != former.book)) {
            self.accounts.clear();
        }
    }
}

impl Promotions for ReadAccounts {
    fn account(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        version: &Version,
    ) -> Option<Arc<dyn ReadAccount>> {
        let rules = self.rules.read().clone()?;
        let blob = first_blob(version)?;
        let tier = rules.source_tier(bucket.id, blob.copies.first()?.backend)?;
        if bucket.rules.adoption.is_some() || version.archived.is_some() {
            return None;
        }

        let now = self.clock.now();
        let size_bytes = version.billed_bytes();
        let last_move = version.tiered.as_ref();

        // The version's row shows that it is moving to the hot tier, so every node can see that.
        if let Some(last_move) =
            last_move.filter(|last_move| last_move.tier == rules.book.hot_tier().name)
        {
            let waited = Duration::from_millis(now.since_ms(last_move.since));
            let left = promotion::WAIT_MAX.checked_sub(waited)?;
            if size_bytes > DELAYED_BYTES_MAX {
                return None;
            }
            return Some(Arc::new(PendingReturn::within(left)));
        }

        let subject = Subject {
            bucket: bucket.id,
            key: key.clone(),
            version: version.id,
            transition: last_move.map(|last_move| last_move.transition),
        };
        let now_s = self.log_clock.of(now).0 / 1000;
        let entered = last_move.map_or(version.modified, |last_move| last_move.since);
        let entered = TierStep { at_s: self.log_clock.of(entered).0 / 1000, tier };

        let name = (subject, now_s / DAY_S);
        let Ok(account) = self.accounts.get_or_insert_with(&name, || {
            let threshold = rules.threshold(bucket, version, entered, now_s);
            let backends = blob.copies.iter().map(|copy| copy.backend).collect();
            let queue = Arc::clone(&self.queue);
            let account = Account::new(name.0.clone(), size_bytes, backends, threshold, queue);
            Ok::<_, Infallible>(Arc::new(account))
        });
        Some(account)
    }
}

impl fmt::Debug for ReadAccounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ReadAccounts").finish_non_exhaustive()
    }
}

fn first_blob(version: &Version) -> Option<&Blob> {
    match &version.body {
        Body::Whole(blob) => Some(blob),
        Body::Parts(parts) => parts.first().map(|part| &part.blob),
        Body::Manifest { .. } | Body::Original { .. } => None,
    }
}
