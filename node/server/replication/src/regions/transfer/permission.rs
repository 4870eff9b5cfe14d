//! Keeps a client's rule from copying what the bucket's owner may not read, or to where it may not write.

use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::{CatalogError, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_router::regions::owner_rights::RuleChange;

use super::Transfer;
use crate::regions::board::Outcome;

/// Whether a client's rule may have queued a change. Only such a rule has a document, and a transfer can outlast it.
fn is_of_client(rules: &[ReplicationRule]) -> bool {
    is_limited(rules, |rule| rule.xml.is_empty())
}

/// Whether the owner's access to the destination limits a link with these rules.
pub(super) fn acts_as_owner(rules: &[ReplicationRule]) -> bool {
    is_limited(rules, |rule| rule.xml.is_empty() || rule.is_delegated)
}

/// A link has the limits of each of its rules, unless an exempt rule sends everything anyway.
fn is_limited(rules: &[ReplicationRule], is_exempt: fn(&ReplicationRule) -> bool) -> bool {
    let sends_all = |rule: &ReplicationRule| {
        let prefix = rule.filter.prefix.as_deref().unwrap_or_default();
        rule.is_enabled && !rule.withholds() && prefix.is_empty() && rule.filter.tags.is_empty()
    };
    let has_limited_rule = rules.is_empty() || !rules.iter().all(is_exempt);

    has_limited_rule && !rules.iter().any(|rule| is_exempt(rule) && sends_all(rule))
}

impl Transfer {
    pub(super) async fn check_owner(
        &self,
        row: &Unsent,
        entry: &VersionEntry,
    ) -> Result<(), Outcome> {
        // Only tags and locks are sent, for a version that the destination has already.
        if !row.is_whole {
            return Ok(());
        }

        let bucket =
            queries::bucket_by_id(self.proposer.catalog(), Consistency::Stale, self.bucket).await?;
        let removed = || Outcome::Failed("the rule was removed".to_owned());
        let bucket = bucket.ok_or_else(removed)?;

        let rules = self.rules().await?;
        if rules.is_empty() && bucket.name != self.destination {
            return Err(removed());
        }
        if !is_of_client(&rules) {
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

    pub(super) async fn rules(&self) -> Result<Vec<ReplicationRule>, CatalogError> {
        let rules = self.read_rules(Consistency::Stale).await?;
        if rules.is_empty() {
            return self.read_rules(Consistency::Linearizable).await;
        }
        Ok(rules)
    }

    async fn read_rules(
        &self,
        consistency: Consistency,
    ) -> Result<Vec<ReplicationRule>, CatalogError> {
        let extras =
            queries::bucket_extras(self.proposer.catalog(), consistency, self.bucket).await?;

        let mut rules = extras.replication.rules;
        rules.retain(|rule| rule.link() == self.order.link);
        Ok(rules)
    }
}
