//! A worker that warns before quotas are used up. It runs on the leader of the control group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::quota::Quota;
use vaultaire_proto::{Consistency, GroupId, UserId};
use vaultaire_runtime::workers::WorkerContext;

use crate::quotas::{self, Usage};

pub const PAUSE: Duration = Duration::from_secs(60);

/// A warning is logged from this percentage of a quota.
const WARN_PERCENT: u64 = 80;

#[derive(Debug, Default)]
pub struct QuotaWatch {
    /// The buckets and users that were warned about, and are still above the threshold.
    full: BTreeSet<String>,
}

impl QuotaWatch {
    pub async fn step(&mut self, context: &WorkerContext) {
        if !(context.leads)(GroupId::CONTROL) {
            self.full.clear();
            return;
        }
        if let Err(error) = self.look(context).await {
            tracing::warn!(%error, "quotas could not be checked; will retry");
        }
    }

    async fn look(&mut self, context: &WorkerContext) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let mut users: BTreeMap<UserId, Usage> = BTreeMap::new();
        for bucket in limited_buckets(context).await? {
            let usage = quotas::usage(catalog, &bucket).await?;
            let sum = users.entry(bucket.owner).or_default();
            *sum = sum.plus(usage);
            let extras = queries::bucket_extras(catalog, Consistency::Stale, bucket.id).await?;
            self.note(format!("bucket {}", bucket.name), usage, extras.quota);
        }
        for (user, usage) in users {
            self.note(format!("user {user}"), usage, quotas::quota_of_user(catalog, user).await?);
        }
        context.metrics.quotas_nearly_used(self.full.len());
        Ok(())
    }

    /// Warns once when a quota is nearly used up.
    fn note(&mut self, subject: String, usage: Usage, quota: Quota) {
        let percent = usage.percent_of(quota).unwrap_or(0);
        if percent < WARN_PERCENT {
            self.full.remove(&subject);
        } else if self.full.insert(subject.clone()) {
            tracing::warn!(
                subject,
                percent,
                "a quota is nearly used up; writes are refused once it is: `vaultaire bucket quota` and `vaultaire user quota` show and raise it"
            );
        }
    }
}

/// The buckets that are under a quota, of their own or of their owner.
async fn limited_buckets(context: &WorkerContext) -> Result<Vec<Bucket>, Error> {
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = queries::buckets(catalog, stale, after, String::new(), queries::PAGE).await?;
        let Some(last) = page.last() else { return Ok(found) };
        after = Some(last.name.clone());
        found.extend(page.into_iter().filter(|row| row.rules.has_quota));
    }
}
