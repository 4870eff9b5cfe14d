//! The baseline of a tiering plan: the hot tier, against which savings are computed. It comes from the setting
//! `write_to`, which may differ between nodes. A plan with a different hot tier could report a loss as a saving.

use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{Catalog, Consistency};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    pub hot_tier: String,
    /// The node that made the plan.
    pub node: u64,
}

impl Baseline {
    /// Refuses a plan that would change the hot tier only because an operator asked another node.
    pub async fn check_against(&self, last: &Self, catalog: &dyn Catalog) -> Result<(), Error> {
        if self.hot_tier == last.hot_tier || self.node == last.node {
            return Ok(());
        }

        let backends = queries::backends(catalog, Consistency::Stale).await?;
        let mut of_last_tier = backends.iter().filter(|row| row.tier() == last.hot_tier);
        if !of_last_tier.any(|row| row.state == BackendState::Active) {
            return Ok(());
        }

        Err(Error::Unmet(format!(
            "no plan was made: this node writes new objects to tier {}, but node {} made the last plan \
             with {} as the hot tier; run `vaultaire tier plan` on node {}, or wait for the nightly \
             plan if `write_to` has changed on all nodes",
            self.hot_tier, last.node, last.hot_tier, last.node
        )))
    }
}
