//! Keeps a client's rule from copying what the bucket's owner may not read, or to where it may not write.

use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::{CatalogError, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_router::regions::owner_rights::RuleChange;

use super::Transfer;
use crate::regions::board::Outcome;

impl Transfer {
    pub(super) async fn check_owner(
        &self,
        row: &Unsent,
        entry: Option<&VersionEntry>,
    ) -> Result<(), Outcome> {
        // Only tags and locks are sent, for a version that the destination has already.
        if entry.is_some() && !row.is_whole {
            return Ok(());
        }

        let bucket =
            queries::bucket_by_id(self.proposer.catalog(), Consistency::Stale, self.bucket).await?;
        let removed = || Outcome::Failed("the rule was removed".to_owned());
        let bucket = bucket.ok_or_else(removed)?;

        let mut rules = self.rules(Consistency::Stale).await?;
        if rules.is_empty() {
            rules = self.rules(Consistency::Linearizable).await?;
        }

        // A transfer can outlast its rule, which may have been a client's. Only those have a document.
        if rules.is_empty() && bucket.name != self.destination {
            return Err(removed());
        }
        if !rules.is_empty() && rules.iter().all(|rule| rule.xml.is_empty()) {
            return Ok(());
        }

        let change = RuleChange {
            remote: &self.remote,
            destination: &self.destination,
            key: &row.key,
            entry,
        };
        match self.reader.rule_obstacle(&bucket, change).await {
            Ok(None) => Ok(()),
            Ok(Some(why)) => {
                Err(Outcome::Refused(format!("{why}; `vaultaire replication retry` tries again")))
            }
            Err(error) => Err(Outcome::Failed(error.message().to_owned())),
        }
    }

    async fn rules(&self, consistency: Consistency) -> Result<Vec<ReplicationRule>, CatalogError> {
        let extras =
            queries::bucket_extras(self.proposer.catalog(), consistency, self.bucket).await?;

        let mut rules = extras.replication.rules;
        rules.retain(|rule| rule.link() == self.order.link);
        Ok(rules)
    }
}
