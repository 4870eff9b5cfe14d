//! Notices that a bucket's replication factor or failure domain has changed. A routine scan of a large
//! shard would reach the bucket only after hours.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::{BucketId, Catalog, Consistency};

const CHECK_EVERY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct CopyPolicies {
    /// The policies of the buckets that do not use the default.
    known: BTreeMap<BucketId, CopyPolicy>,
    checked_at: Option<Instant>,
}

impl CopyPolicies {
    /// The default policy, or one of a bucket with fewer copies.
    pub async fn weakest(&mut self, catalog: &dyn Catalog) -> Result<CopyPolicy, Error> {
        self.have_changed(catalog).await?;

        let default = CopyPolicy::default();
        let fewer = self.known.values().copied().filter(|policy| policy.count < default.count);
        Ok(fewer.min_by_key(|policy| policy.count).unwrap_or(default))
    }

    /// The policies other than the default, as of the last check.
    pub fn in_use(&self) -> Vec<CopyPolicy> {
        let mut distinct = Vec::new();
        for policy in self.known.values() {
            if !distinct.contains(policy) {
                distinct.push(*policy);
            }
        }
        distinct
    }

    /// Whether a policy has changed since the last check. The first check finds no change.
    pub async fn have_changed(&mut self, catalog: &dyn Catalog) -> Result<bool, Error> {
        if self.checked_at.is_some_and(|at| at.elapsed() < CHECK_EVERY) {
            return Ok(false);
        }

        let mut policies = BTreeMap::new();
        let mut has_changed = false;
        let mut after = None;
        loop {
            let stale = Consistency::Stale;
            let page =
                queries::buckets(catalog, stale, after, String::new(), queries::PAGE).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.name.clone());

            for bucket in page {
                let policy = bucket.copies.unwrap_or_default();
                has_changed |= self.known.get(&bucket.id).copied().unwrap_or_default() != policy;
                if policy != CopyPolicy::default() {
                    policies.insert(bucket.id, policy);
                }
            }
        }

        self.known = policies;
        let is_first = self.checked_at.replace(Instant::now()).is_none();
        Ok(has_changed && !is_first)
    }
}
