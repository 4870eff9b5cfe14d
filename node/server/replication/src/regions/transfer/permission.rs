//! Enforces the access policies that limit replication rules set by S3 clients. The backlog belongs to a destination
//! and not to a rule, so each change is authorized by the rules that select it now.

use vaultaire_proto::catalog::{CatalogError, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::link::Lane;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::{Consistency, ObjectKey};
use vaultaire_router::regions::owner_permissions::RuleChange;

use super::Transfer;
use crate::regions::board::{BacklogItem, TransferOutcome};

/// On whose authority a change is sent, from the most limited to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Authority {
    Owner,
    Delegated,
    Operator,
}

impl Authority {
    /// Only a rule that a client has set has an XML document.
    fn of(rule: &ReplicationRule) -> Self {
        match (rule.xml.is_empty(), rule.is_delegated) {
            (true, _) => Self::Operator,
            (false, true) => Self::Delegated,
            (false, false) => Self::Owner,
        }
    }

    /// A change that no rule selects any more may be from a removed rule of the owner. `entry` is `None` for
    /// a removal.
    fn of_change(
        rules: &[ReplicationRule],
        key: &ObjectKey,
        entry: Option<&VersionEntry>,
        lane: Lane,
    ) -> Self {
        let tags = entry.map_or(&[][..], VersionEntry::tags);
        let matching = || rules.iter().filter(|rule| rule.matches(key, tags));

        // A refused change no longer shows whether it is for an existing object.
        let may_be_existing = lane != Lane::New && matching().any(|rule| rule.sends_existing);
        let sends = |rule: &&ReplicationRule| {
            let is_withheld = match entry {
                Some(VersionEntry::Object(version)) => rule.excludes_object(version),
                Some(VersionEntry::DeleteMarker(_)) | None => !rule.sends_markers,
            };
            !is_withheld && (rule.sends_existing || !may_be_existing || rule.is_of_site())
        };

        // A disabled rule still sends its backlog, but its authority does not count if an enabled rule matches.
        let sending = matching().filter(sends).map(|rule| (rule.is_enabled, Self::of(rule)));
        sending.max().map_or(Self::Owner, |(_, authority)| authority)
    }
}

impl Transfer {
    pub(super) async fn authority(
        &self,
        parcel: &BacklogItem,
        entry: Option<&VersionEntry>,
    ) -> Result<Authority, CatalogError> {
        Ok(Authority::of_change(&self.rules().await?, &parcel.row.key, entry, parcel.lane))
    }

    /// Fails if this region's policies stop the change.
    pub(super) async fn authorize(
        &self,
        parcel: &BacklogItem,
        entry: &VersionEntry,
    ) -> Result<Authority, TransferOutcome> {
        let authority = self.authority(parcel, Some(entry)).await?;

        // Without `is_whole`, only tags and locks are sent, for a version that the destination has already.
        if authority == Authority::Operator || !parcel.row.is_whole {
            return Ok(authority);
        }

        let bucket =
            queries::bucket_by_id(self.proposer.catalog(), Consistency::Stale, self.bucket).await?;
        let removed = || TransferOutcome::Failed("the rule was removed".to_owned());
        let bucket = bucket.ok_or_else(removed)?;
        if bucket.name != self.destination && self.rules().await?.is_empty() {
            return Err(removed());
        }

        let change = RuleChange {
            remote: &self.remote,
            destination: &self.destination,
            key: &parcel.row.key,
            entry,
            acts_as_owner: authority == Authority::Owner,
        };
        match self.reader.rule_obstacle(&bucket, change).await {
            Ok(None) => Ok(authority),
            Ok(Some(why)) => Err(TransferOutcome::Refused(format!(
                "{why}; `vaultaire replication retry` tries again"
            ))),
            Err(error) => Err(TransferOutcome::Failed(error.message().to_owned())),
        }
    }

    async fn rules(&self) -> Result<Vec<ReplicationRule>, CatalogError> {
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::BucketName;

    use super::*;
    use crate::regions::rules::new_rule;

    #[test]
    fn a_rule_lends_its_authority_only_to_what_it_would_send() {
        let mut of_operator = new_rule("us".to_owned(), BucketName::parse("photos").unwrap());
        let of_owner = ReplicationRule {
            xml: "<Rule/>".to_owned(),
            sends_existing: true,
            ..of_operator.clone()
        };
        of_operator.filter.prefix = Some("logs/".to_owned());
        let both = [of_operator, of_owner];
        let authority = |rules: &[ReplicationRule], key, lane| {
            Authority::of_change(rules, &ObjectKey::parse(key).unwrap(), None, lane)
        };

        assert_eq!(authority(&both, "logs/a", Lane::New), Authority::Operator);
        assert_eq!(authority(&both, "logs/a", Lane::Failed), Authority::Owner);
        assert_eq!(authority(&both, "hr/a", Lane::New), Authority::Owner);
        assert_eq!(authority(&both[..1], "hr/a", Lane::Failed), Authority::Owner);
        assert_eq!(authority(&both[..1], "logs/a", Lane::Failed), Authority::Operator);
    }
}
