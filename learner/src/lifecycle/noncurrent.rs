//! Models the lifecycle actions on noncurrent versions: transitions and expirations.

use vaultaire_proto::prices::Book;

use crate::lifecycle::{Lifecycle, Rule, due_s};
use crate::objects::history::TierStep;
use crate::objects::points::end_of_day;
use crate::provider::Provider;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoncurrentRule {
    /// The filter and the actions.
    pub rule: Rule,
    pub age_from: AgeFrom,
    /// The rule spares this many of the newest noncurrent versions of a key.
    pub newer_versions: u32,
}

/// The event from which a rule counts its days.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgeFrom {
    Creation,
    Replacement,
}

/// The times that decide when a rule acts on a noncurrent version.
#[derive(Clone, Copy, Debug)]
pub struct VersionTimes<'a> {
    pub created_s: u64,
    pub noncurrent_s: u64,
    /// When each newer version of the key became noncurrent, oldest first.
    pub newer_s: &'a [u64],
}

impl NoncurrentRule {
    /// The rule that `--keep-versions` writes. Azure has no condition on the time since the replacement.
    pub fn expiring_all(provider: Option<Provider>, days: u32) -> Self {
        let is_azure = provider == Some(Provider::Azure);

        Self {
            rule: Rule { expires_days: Some(days), ..Rule::default() },
            age_from: if is_azure { AgeFrom::Creation } else { AgeFrom::Replacement },
            newer_versions: 0,
        }
    }

    /// None: the rule never expires the version.
    pub fn expiry_s(&self, times: VersionTimes<'_>) -> Option<u64> {
        self.due_s(self.rule.expires_days?, times)
    }

    /// None: the key has too few newer versions.
    fn due_s(&self, days: u32, times: VersionTimes<'_>) -> Option<u64> {
        let from_s = match self.age_from {
            AgeFrom::Creation => times.created_s,
            AgeFrom::Replacement => times.noncurrent_s,
        };
        let eligible_s = match (self.newer_versions as usize).checked_sub(1) {
            Some(last_spared) => *times.newer_s.get(last_spared)?,
            None => times.noncurrent_s,
        };

        Some(due_s(from_s, days).max(end_of_day(eligible_s)))
    }
}

impl Lifecycle {
    /// When each transition of a version is due, first as a current version and then as a noncurrent one.
    pub fn version_steps(
        &self,
        book: &Book,
        key: &str,
        size_bytes: u64,
        times: VersionTimes<'_>,
    ) -> Vec<TierStep> {
        self.version_steps_since(book, key, size_bytes, times, 0)
    }

    /// The same if the rules take effect at `since_s`. An overdue transition of current versions then misses a version
    /// that is noncurrent by the next midnight.
    pub fn version_steps_since(
        &self,
        book: &Book,
        key: &str,
        size_bytes: u64,
        times: VersionTimes<'_>,
        since_s: u64,
    ) -> Vec<TierStep> {
        let mut steps = self.due_steps(book, key, size_bytes, times.created_s);
        steps.retain(|step| step.at_s.max(end_of_day(since_s)) < times.noncurrent_s);

        for noncurrent in self.noncurrent_rules(key, size_bytes) {
            let transitions =
                noncurrent.rule.transitions_for(book, size_bytes, self.archives_small);

            steps.extend(transitions.filter_map(|transition| {
                let at_s = noncurrent.due_s(transition.days, times)?;
                Some(TierStep { at_s, tier: transition.tier })
            }));
        }

        steps.sort_by_key(|step| (step.at_s, step.tier));
        steps
    }

    /// When the rules permanently delete a noncurrent version that has no lock. None: never.
    pub fn noncurrent_expiry_s(
        &self,
        key: &str,
        size_bytes: u64,
        times: VersionTimes<'_>,
    ) -> Option<u64> {
        self.noncurrent_rules(key, size_bytes).filter_map(|rule| rule.expiry_s(times)).min()
    }

    /// The days of the earliest such expiration.
    pub fn noncurrent_expiry_days(&self, key: &str, size_bytes: u64) -> Option<u32> {
        let rules = self.noncurrent_rules(key, size_bytes);
        rules.filter_map(|noncurrent| noncurrent.rule.expires_days).min()
    }

    fn noncurrent_rules(
        &self,
        key: &str,
        size_bytes: u64,
    ) -> impl Iterator<Item = &NoncurrentRule> {
        self.noncurrent.iter().filter(move |noncurrent| noncurrent.rule.admits(key, size_bytes))
    }
}
