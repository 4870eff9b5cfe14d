//! Questions about parts of a policy: its public statements, its Deny statements and its condition keys.

use std::borrow::Cow;

use super::condition::Condition;
use super::pattern::Pattern;
use super::{Choice, Effect, Facts, Policy, Request, Statement};
use crate::policy::condition_keys::EXISTING_TAG;

impl Policy {
    /// Whether an Allow that is not public matches the request. It does not consider Deny statements.
    pub fn allows_privately(&self, request: &Request<'_>) -> bool {
        let action = request.action.to_ascii_lowercase();
        self.statements.iter().any(|one| {
            one.effect == Effect::Allow && !one.is_public() && one.is_about(request, &action)
        })
    }

    /// Whether a Deny can apply to this action on some role or user.
    pub fn may_deny_sts(&self, action: &str) -> bool {
        let action = action.to_ascii_lowercase();
        self.statements.iter().any(|one| {
            let is_about_s3 = !one.resources.is_inverted
                && one.resources.patterns.iter().all(|arn| arn.begins_with("arn:aws:s3:"));
            one.effect == Effect::Deny
                && !is_about_s3
                && one.actions.includes(&action, &Facts::new())
        })
    }

    /// Whether a Deny names `action` without naming `other`.
    pub fn denies_apart_from(&self, action: &str, other: &str) -> bool {
        self.statements.iter().any(|one| {
            let names =
                |name: &str| one.actions.includes(&name.to_ascii_lowercase(), &Facts::new());
            one.effect == Effect::Deny && names(action) && !names(other)
        })
    }

    /// Whether it only allows, without exceptions and without conditions on objects or on what a request does.
    /// What it allows for a literal `*`, it then allows for every action or key.
    pub fn has_only_plain_grants(&self) -> bool {
        let is_plain = |one: &Statement| {
            one.effect == Effect::Allow && !one.actions.is_inverted && !one.resources.is_inverted
        };

        self.statements.iter().all(is_plain) && !self.keys().any(|key| key.starts_with("s3:"))
    }

    /// Whether a Deny applies through an entry that is too narrow to include `other_action` as well.
    pub fn denies_by_name(&self, request: &Request<'_>, other_action: &str) -> bool {
        let action = request.action.to_ascii_lowercase();
        let other_action = other_action.to_ascii_lowercase();
        let is_narrow = |entry: &Pattern| {
            entry.matches(&action, &Facts::new()) && !entry.matches(&other_action, &Facts::new())
        };

        self.statements.iter().any(|one| {
            one.effect == Effect::Deny
                && one.actions.patterns.iter().any(is_narrow)
                && one.is_about(request, &action)
        })
    }

    /// Whether a Deny can apply to some object whose ARN begins with the request's resource, whatever its tags.
    pub fn may_deny_below(&self, request: &Request<'_>) -> bool {
        let Request { principal, resource: prefix, facts, .. } = *request;
        let action = request.action.to_ascii_lowercase();

        let overlaps = |resources: &Choice| match resources.is_inverted {
            true => resources.includes(&format!("{prefix}*"), facts),
            false => resources.patterns.iter().any(|one| one.may_match_below(prefix, facts)),
        };
        let may_hold = |condition: &Condition| {
            condition.keys().any(|key| key.starts_with(EXISTING_TAG)) || condition.holds(facts)
        };

        self.statements.iter().any(|one| {
            one.effect == Effect::Deny
                && one.principals.include(principal)
                && one.actions.includes(&action, facts)
                && overlaps(&one.resources)
                && one.conditions.iter().all(may_hold)
        })
    }

    /// Whether an Allow names this action, on any resource.
    pub fn may_allow(&self, action: &str) -> bool {
        let action = action.to_ascii_lowercase();

        self.statements
            .iter()
            .any(|one| one.effect == Effect::Allow && one.actions.includes(&action, &Facts::new()))
    }

    /// Whether a statement about this action uses one of the selected keys.
    pub fn depends_on(&self, action: &str, is_selected: fn(&str) -> bool) -> bool {
        self.keys().any(is_selected)
            && self.statements.iter().any(|statement| {
                statement.keys().any(is_selected)
                    && statement.actions.includes(&action.to_ascii_lowercase(), &Facts::new())
            })
    }

    /// The policy with every condition on the selected keys resolved in the requester's favor. It is for
    /// a request whose values are decided by another check. Call it after [`Self::in_bucket`].
    pub fn deferring(&self, is_deferred: fn(&str) -> bool) -> Cow<'_, Self> {
        if !self.keys().any(is_deferred) {
            return Cow::Borrowed(self);
        }

        let mut policy = self.clone();
        policy.statements.retain(|one| one.effect == Effect::Allow || !one.keys().any(is_deferred));
        for statement in &mut policy.statements {
            statement.conditions.retain(|condition| !condition.keys().any(is_deferred));
        }
        Cow::Owned(policy)
    }
}
