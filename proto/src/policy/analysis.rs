//! Questions about parts of a policy: its public statements, its Deny statements and its condition keys.

use std::borrow::Cow;

use super::{Effect, Facts, Policy, Request, Statement};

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

    /// Whether a Deny applies that is not about all actions, and whose keys all have a value for the request.
    pub fn denies_by_name(&self, request: &Request<'_>, has_value: fn(&str) -> bool) -> bool {
        let action = request.action.to_ascii_lowercase();

        self.statements.iter().any(|one| {
            let is_about_all =
                one.actions.is_inverted || one.actions.includes("s3:*", &Facts::new());
            one.effect == Effect::Deny
                && !is_about_all
                && one.keys().all(has_value)
                && one.is_about(request, &action)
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
