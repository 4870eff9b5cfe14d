//! Withholds permissions that a user import would grant by accident. An import merges an export (`file`) with this
//! cluster (`here`) entry by entry, so it could combine an Allow of one cluster with the absence of a Deny in the
//! other. A user is *at risk* if a Deny of the export would not apply to it here, or if it would be permitted more
//! than in either cluster.
//!
//! A user at risk gains nothing: each step that affects it is reduced to its revocations. A reduced
//! policy is within both the old and the new one, so reducing it puts no other user at risk.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::policy::POLICY_BYTES_MAX;
use vaultaire_runtime::admin::import_users_response::Outcome;

use super::permissions::{Permissions, Policies, after_steps};
use super::statements::{Statement, Statements};
use super::{Plan, Step, times};
use crate::users::export::Identities;
use crate::users::lifecycle::names_user;

struct Check<'a> {
    before: Policies<'a>,
    after: Policies<'a>,
    /// Like `after`, but including the bucket policies that are equal in both clusters.
    after_in_full: Policies<'a>,
    /// The users at risk, each with the reason.
    at_risk: BTreeMap<&'a str, String>,
    /// Those of them who are enabled here, and lose a Deny of the export.
    without_deny: Vec<&'a str>,
}

/// A step that would give something to users at risk.
struct Reduction<'a> {
    users: Vec<&'a str>,
    /// The steps that replace it.
    revocations: Vec<Step>,
}

impl Plan {
    /// `file` and `here` lack the users that either cluster has deleted.
    pub(super) fn withhold_excess(
        &mut self,
        file: &Identities,
        here: &Identities,
        namesakes: &BTreeSet<&str>,
    ) {
        let mistaken = file.buckets.iter().filter(|(bucket, rules)| {
            namesakes.iter().any(|user| names_user(&rules.policy, bucket, user))
        });
        let mistaken: Vec<&str> = mistaken.map(|(bucket, _)| bucket.as_str()).collect();

        let after = after_steps(here, &self.steps);
        let check = Check::new(file, here, &after, &mistaken);
        let new_keys: BTreeMap<String, String> = self
            .steps
            .iter()
            .filter_map(|(_, step)| match step {
                Step::Key { name, credentials, .. } => {
                    Some((credentials.access_key.clone(), name.clone()))
                }
                _ => None,
            })
            .collect();

        let mut affected = BTreeSet::new();
        for (subject, step) in std::mem::take(&mut self.steps) {
            let Some(Reduction { users, revocations }) = check.reduce(&step, &new_keys) else {
                self.steps.push((subject, step));
                continue;
            };

            self.mark_withheld(&subject, &format!("withheld because of user {}", users[0]));
            if revocations.iter().any(|step| !matches!(step, Step::RestrictUser { .. })) {
                self.report(subject.clone(), Outcome::Replaced, "only the revocations");
            }
            self.steps.extend(revocations.into_iter().map(|step| (subject.clone(), step)));
            affected.extend(users);
        }

        // A lost Deny is a revocation that does not take effect, even if the user gains nothing.
        affected.extend(&check.without_deny);
        for user in affected {
            self.require_action(format!("new permissions of user {user}"), &check.at_risk[user]);
        }
        self.withhold_all_if_too_large();
    }

    /// The Deny statements of two policies may not fit into one. No change of permissions is then
    /// known to be safe.
    fn withhold_all_if_too_large(&mut self) {
        let too_large = self.steps.iter().find(|(_, step)| match step {
            Step::Group { policy, .. }
            | Step::UserPolicy { policy, .. }
            | Step::BucketPolicy { policy, .. } => policy.len() > POLICY_BYTES_MAX,
            _ => false,
        });
        let Some((subject, _)) = too_large else { return };
        let why = format!("withheld because the revocations do not fit into {subject}");

        let mut created = BTreeSet::new();
        for (subject, step) in std::mem::take(&mut self.steps) {
            let ends_access = match &step {
                Step::User { name, .. } => {
                    created.insert(name.clone());
                    false
                }
                Step::DeleteUser { name, .. }
                | Step::UserStatus { name, is_disabled: true, .. } => !created.contains(name),
                Step::KeyStatus { is_inactive: true, access_key, .. } => {
                    !created.contains(access_key)
                }
                Step::Key { credentials, .. } => {
                    created.insert(credentials.access_key.clone());
                    false
                }
                Step::DeleteKey { .. } => true,
                _ => false,
            };
            if ends_access {
                self.steps.push((subject, step));
            } else {
                self.mark_withheld(&subject, &why);
            }
        }
    }

    fn mark_withheld(&mut self, subject: &str, why: &str) {
        let changes = [Outcome::Added, Outcome::Replaced, Outcome::Deleted];
        let mut lines = self.differences.iter_mut();
        if let Some(line) =
            lines.rfind(|line| line.subject == subject && changes.contains(&line.outcome()))
        {
            line.set_outcome(Outcome::LeftOut);
            why.clone_into(&mut line.note);
            line.needs_action = true;
        }
    }
}

impl<'a> Check<'a> {
    fn new(
        file: &'a Identities,
        here: &'a Identities,
        after: &'a Identities,
        mistaken: &[&str],
    ) -> Self {
        let buckets = differing_buckets(file, here);
        let all_buckets: Vec<&str> = here.buckets.keys().map(String::as_str).collect();
        let exported = Policies::new(file, &buckets);
        let mut check = Self {
            before: Policies::new(here, &buckets),
            after: Policies::new(after, &buckets),
            after_in_full: Policies::new(after, &all_buckets),
            at_risk: BTreeMap::new(),
            without_deny: Vec::new(),
        };

        let shares_ids = file.shares_ids_with(here);
        for user in after.users.keys() {
            let is_exported = file.users.contains_key(user);
            let id_condition =
                exported.permissions(user).id_condition().filter(|_| is_exported && !shares_ids);
            let lost_deny = id_condition.or_else(|| check.lost_deny(user, &exported, mistaken));
            if lost_deny.is_some() && here.users.get(user).is_some_and(|own| !own.is_disabled) {
                check.without_deny.push(user);
            }
            if let Some(reason) = lost_deny.or_else(|| check.excess_allow(user, &exported)) {
                check.at_risk.insert(user, reason);
            }
        }
        check
    }

    fn lost_deny(&self, user: &str, exported: &Policies<'_>, mistaken: &[&str]) -> Option<String> {
        exported.identities.users.get(user)?;
        self.after.permissions(user).lost_deny(&exported.permissions(user), mistaken)
    }

    fn excess_allow(&self, user: &str, exported: &Policies<'_>) -> Option<String> {
        // The source permits nothing to a user that it has disabled.
        let is_disabled =
            |identities: &Identities| identities.users.get(user).is_some_and(|own| own.is_disabled);
        let is_enabled_here_only =
            is_disabled(exported.identities) && !is_disabled(self.after.identities);
        let there =
            if is_enabled_here_only { Permissions::default() } else { exported.permissions(user) };

        let before = self.before.permissions(user);
        let excess = self.after.permissions(user).excess_allow([&there, &before]);

        // A bucket policy of the source may allow everyone, but not a user who cannot sign in there.
        let acts_only_here = is_enabled_here_only || !exported.identities.users.contains_key(user);
        if excess.is_some() || !acts_only_here {
            return excess;
        }
        self.after_in_full.permissions(user).released_allow(&before)
    }

    /// None: the step gives nothing to a user at risk. `new_keys` has the user of each new key.
    fn reduce(&self, step: &Step, new_keys: &BTreeMap<String, String>) -> Option<Reduction<'a>> {
        let here = self.before.identities;
        match step {
            Step::UserPolicy { name, at_ms, .. } => self.reduce_user_policy(name, *at_ms),
            Step::UserGroups { name, at_ms, .. } => self.reduce_memberships(name, *at_ms),
            Step::Group { name, at_ms, .. } => self.reduce_group(name, *at_ms),
            Step::BucketPolicy { name, at_ms, .. } => self.reduce_bucket_policy(name, *at_ms),
            Step::DeleteGroup { name, .. } => self.withhold_from(|user| self.stays_in(user, name)),
            Step::Key { name, .. }
            | Step::ReplaceKey { name, .. }
            | Step::UserWithRules { name, .. } => self.withhold_from_user(name),
            Step::UserStatus { name, is_disabled: false, .. } => {
                here.users.get(name).filter(|user| user.is_disabled)?;
                self.withhold_from_user(name)
            }
            Step::KeyStatus { access_key, .. } if new_keys.contains_key(access_key) => {
                self.withhold_from_user(&new_keys[access_key])
            }
            Step::KeyStatus { access_key, is_inactive: false, .. } => {
                let key = here.keys.get(access_key).filter(|key| key.is_inactive)?;
                self.withhold_from_user(&key.user)
            }
            Step::User { .. }
            | Step::UserStatus { .. }
            | Step::RestrictUser { .. }
            | Step::DeleteUser { .. }
            | Step::UserQuota { .. }
            | Step::BucketCors { .. }
            | Step::BucketQuota { .. }
            | Step::KeyStatus { .. }
            | Step::DeleteKey { .. } => None,
        }
    }

    /// A reduced entry keeps its earlier time, so that the export can still replace it later.
    fn reduce_user_policy(&self, user: &str, at_ms: u64) -> Option<Reduction<'a>> {
        let old = self.before.of_user(user);
        let new = self.after.of_user(user);
        let mut reduction = self.withhold_from_user(user).filter(|_| !new.is_within(old))?;

        reduction.revocations.extend(self.restriction(user));
        if let Some(policy) = with_revocations(old, new) {
            let at_ms =
                times(&self.before.identities.history.user_policies, user).changed_ms.min(at_ms);
            reduction.revocations.push(Step::UserPolicy { name: user.to_owned(), policy, at_ms });
        }
        Some(reduction)
    }

    /// The user joins only groups without an Allow, and leaves only groups without a Deny.
    fn reduce_memberships(&self, user: &str, at_ms: u64) -> Option<Reduction<'a>> {
        let mut reduction = self.withhold_from_user(user)?;
        let old = self.before.memberships(user);
        let new = self.after.memberships(user);

        let kept = old.iter().filter(|group| self.stays_in(user, group));
        let joined =
            new.iter().filter(|group| self.after.of_group(group).iter().all(Statement::is_deny));
        let groups: BTreeSet<&String> = kept.chain(joined).collect();
        if groups == new.iter().collect() {
            return None;
        }

        reduction.revocations.extend(self.restriction(user));
        if groups != old.iter().collect() {
            let groups = groups.into_iter().cloned().collect();
            let at_ms =
                times(&self.before.identities.history.memberships, user).changed_ms.min(at_ms);
            reduction.revocations.push(Step::UserGroups { name: user.to_owned(), groups, at_ms });
        }
        Some(reduction)
    }

    fn reduce_group(&self, group: &str, at_ms: u64) -> Option<Reduction<'a>> {
        let old = self.before.of_group(group);
        let new = self.after.of_group(group);
        if new.is_within(old) {
            return None;
        }

        let mut reduction = self.withhold_from(|user| self.stays_in(user, group))?;
        if let Some(policy) = with_revocations(old, new) {
            let at_ms = times(&self.before.identities.history.groups, group).changed_ms.min(at_ms);
            reduction.revocations.push(Step::Group { name: group.to_owned(), policy, at_ms });
        }
        Some(reduction)
    }

    fn reduce_bucket_policy(&self, bucket: &str, at_ms: u64) -> Option<Reduction<'a>> {
        let mut reduction = self.withhold_from(|user| {
            let old = self.before.permissions_in(bucket, user);
            !self.after.permissions_in(bucket, user).is_within(&old)
        })?;

        let policy = with_revocations(self.before.of_bucket(bucket), self.after.of_bucket(bucket));
        let at_ms =
            times(&self.before.identities.history.bucket_policies, bucket).changed_ms.min(at_ms);
        let step =
            policy.map(|policy| Step::BucketPolicy { name: bucket.to_owned(), policy, at_ms });
        reduction.revocations.extend(step);
        Some(reduction)
    }

    /// Whether a user at risk is a member now, and remains one.
    fn stays_in(&self, user: &str, group: &str) -> bool {
        let is_member =
            |policies: &Policies<'_>| policies.memberships(user).iter().any(|own| own == group);
        let has_deny = self.before.of_group(group).iter().any(Statement::is_deny);
        is_member(&self.before) && (is_member(&self.after) || has_deny)
    }

    /// A policy or a group restricts its user. That must hold even if nothing else is left of it.
    fn restriction(&self, user: &str) -> Option<Step> {
        let exists = self.before.identities.users.contains_key(user);
        exists.then(|| Step::RestrictUser { name: user.to_owned() })
    }

    fn withhold_from_user(&self, name: &str) -> Option<Reduction<'a>> {
        let (user, _) = self.at_risk.get_key_value(name)?;
        Some(Reduction { users: vec![*user], revocations: Vec::new() })
    }

    fn withhold_from(&self, gains: impl Fn(&str) -> bool) -> Option<Reduction<'a>> {
        let users: Vec<&str> = self.at_risk.keys().copied().filter(|user| gains(user)).collect();
        (!users.is_empty()).then_some(Reduction { users, revocations: Vec::new() })
    }
}

/// The old policy with the revocations of the new one. None: there are none.
fn with_revocations(old: &Statements, new: &Statements) -> Option<String> {
    (!old.is_within(new)).then(|| old.intersection(new).to_text())
}

/// The buckets of this cluster, except those whose policy has the same meaning in the export.
fn differing_buckets<'a>(file: &Identities, here: &'a Identities) -> Vec<&'a str> {
    let differing = here.buckets.iter().filter(|(name, found)| {
        let is_same = file
            .buckets
            .get(*name)
            .is_some_and(|wanted| wanted.owner == found.owner && wanted.policy == found.policy);
        !is_same || Statements::parse(&found.policy).iter().any(Statement::names_user_ids)
    });
    differing.map(|(name, _)| name.as_str()).collect()
}
