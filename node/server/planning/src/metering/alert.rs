//! Reports unusual spending at cloud backends, in this node's log and in the gauges that the alert
//! `VaultaireUnusualSpend` adds up over all nodes. It only reports, and blocks no request.

use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_learner::metering::spend::{self, BASELINE_DAYS, THRESHOLD_MIN};
use vaultaire_learner::text::money;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_runtime::metrics::Metrics;

use super::records::{self, Series};
use super::stores::Stores;

/// The threshold is computed once a day, and this often while it is exceeded or unknown.
const RECHECK_EVERY: Duration = Duration::from_secs(10 * 60);

#[derive(Debug)]
pub struct SpendAlert {
    /// In nano-dollars.
    threshold: i64,
    /// The day for which it was computed. None: nothing was metered yet.
    threshold_day: Option<u64>,
    checked_at: Option<Instant>,
    is_unusual: bool,
}

impl SpendAlert {
    pub fn new() -> Self {
        Self { threshold: THRESHOLD_MIN, threshold_day: None, checked_at: None, is_unusual: false }
    }

    /// `last_hour` is what this node has spent, in nano-dollars.
    pub async fn check(
        &mut self,
        objects: &InternalBucket,
        stores: &Stores,
        metrics: &Metrics,
        last_hour: i64,
    ) {
        let today = records::now_s(objects) / DAY_S;
        let is_wanted = self.threshold_day != Some(today) || last_hour > self.threshold;
        if is_wanted && self.checked_at.is_none_or(|at| at.elapsed() >= RECHECK_EVERY) {
            self.checked_at = Some(Instant::now());
            if let Err(error) = self.compute_threshold(objects, stores, today).await {
                tracing::debug!(%error, "the threshold for unusual spending is not up to date");
            }
        }
        metrics.store_spend_checked(last_hour, self.threshold);

        let is_unusual = last_hour > self.threshold;
        if is_unusual && !self.is_unusual {
            let spent = money(last_hour.into());
            let threshold = money(self.threshold.into());
            tracing::warn!(
                spent,
                threshold,
                "unusual spending at cloud backends in the last hour; `vaultaire costs savings --stores` shows the charges"
            );
        }
        self.is_unusual = is_unusual;
    }

    async fn compute_threshold(
        &mut self,
        objects: &InternalBucket,
        stores: &Stores,
        today: u64,
    ) -> Result<(), Error> {
        let past_s = today.saturating_sub(BASELINE_DAYS) * DAY_S..today * DAY_S;
        let tomorrow_s = (today + 1) * DAY_S..(today + 2) * DAY_S;
        let records = records::read(objects, Series::Clouds, past_s.start..tomorrow_s.end).await?;

        // Tomorrow's cost is just the storage that the last scan found. It sets the threshold until past days exist.
        let past = stores.prices.days(&records, past_s).map_err(Error::simulation)?;
        let tomorrow = stores.prices.days(&records, tomorrow_s).map_err(Error::simulation)?;
        self.threshold = spend::threshold(&past).max(spend::threshold(&tomorrow));
        self.threshold_day = records.first_day.map(|_| today);
        Ok(())
    }
}
