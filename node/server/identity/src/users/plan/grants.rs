//! Plans *grants* (groups, memberships and user policies) when an export (`file`) is imported into this cluster
//! (`here`). The later change wins. An export without change records replaces grants, but does not undo their
//! deletion. An entry from before the exporting cluster's upgrade has no time: it replaces no recorded change, and
//! is reported for an operator if it would revoke access.

use vaultaire_runtime::admin::import_users_response::Outcome;

use super::deletions::{DELETED_HERE, supersedes};
use super::statements::Statements;
use super::{Plan, Step, times};
use crate::users::export::{Identities, Times};

const CHANGED_HERE: &str = "it was changed here later; --restore-deleted replaces it";

const ORDER_UNKNOWN: &str = "it was changed here, and the export does not show whether its own, stricter setting is later. Set the intended value in the source cluster, and export again";

impl Plan {
    /// Skips an entry of the file that has an earlier time than the one here, or no time.
    pub(super) fn keep_local_change(&mut self, subject: String, there: Times, revokes: bool) {
        if there.changed_ms == 0 && revokes {
            self.require_action(subject, ORDER_UNKNOWN);
        } else {
            self.report(subject, Outcome::LeftOut, CHANGED_HERE);
        }
    }

    /// Plans the deletions of grants, and takes out of the file what was superseded here.
    pub(super) fn reconcile_grants(&mut self, file: &mut Identities, here: &mut Identities) {
        for (name, wanted) in &mut file.users {
            let Some(found) = here.users.get_mut(name) else { continue };

            let there = times(&file.history.user_policies, name);
            let revokes = revokes(&found.policy, &wanted.policy);
            self.reconcile_value(
                format!("policy of user {name}"),
                file.history.is_recorded,
                revokes,
                (&mut wanted.policy, there),
                (&mut found.policy, times(&here.history.user_policies, name)),
                Step::UserPolicy {
                    name: name.clone(),
                    policy: String::new(),
                    at_ms: there.deleted_ms,
                },
            );

            let there = times(&file.history.memberships, name);
            let leaves_group = found.groups.iter().any(|group| !wanted.groups.contains(group));
            self.reconcile_value(
                format!("groups of user {name}"),
                file.history.is_recorded,
                leaves_group,
                (&mut wanted.groups, there),
                (&mut found.groups, times(&here.history.memberships, name)),
                Step::UserGroups {
                    name: name.clone(),
                    groups: Vec::new(),
                    at_ms: there.deleted_ms,
                },
            );
        }

        for (name, wanted) in file.groups.clone() {
            let there = times(&file.history.groups, &name);
            let local = times(&here.history.groups, &name);
            let is_outdated = file.history.is_recorded && local.changed_ms > there.changed_ms;
            match here.groups.get(&name) {
                Some(found) if is_outdated && *found != wanted => {
                    self.keep_local_change(format!("group {name}"), there, revokes(found, &wanted));
                    file.groups.insert(name, found.clone());
                }
                None if supersedes(local, there) => self.leave_out_group(&name, file, here),
                _ => {}
            }
        }
    }

    fn leave_out_group(&mut self, group: &str, file: &mut Identities, here: &mut Identities) {
        file.groups.remove(group);
        self.report(format!("group {group}"), Outcome::LeftOut, DELETED_HERE);

        for (name, wanted) in &mut file.users {
            let Some(index) = wanted.groups.iter().position(|one| one == group) else { continue };
            wanted.groups.remove(index);
            // Losing the last group must not lift the user's restriction.
            wanted.is_restricted = true;
            self.report(format!("group {group} of user {name}"), Outcome::LeftOut, DELETED_HERE);

            // The file still ends the memberships that this one replaced.
            if wanted.groups.is_empty()
                && let Some(found) = here.users.get_mut(name)
                && !found.groups.is_empty()
            {
                found.groups.clear();
                let at_ms = times(&file.history.memberships, name).changed_ms;
                let step = Step::UserGroups { name: name.clone(), groups: Vec::new(), at_ms };
                self.change(format!("groups of user {name}"), Outcome::Deleted, "", step);
            }
        }
    }

    /// The default value stands for none.
    fn reconcile_value<T: Clone + Default + PartialEq>(
        &mut self,
        subject: String,
        is_recorded: bool,
        revokes: bool,
        (wanted, there): (&mut T, Times),
        (found, local): (&mut T, Times),
        deletion: Step,
    ) {
        let is_outdated = is_recorded && local.changed_ms > there.changed_ms;
        match (*wanted == T::default(), *found == T::default()) {
            (true, false) if supersedes(there, local) => {
                *found = T::default();
                self.change(subject, Outcome::Deleted, "", deletion);
            }
            (false, true) if supersedes(local, there) => {
                *wanted = T::default();
                self.report(subject, Outcome::LeftOut, DELETED_HERE);
            }
            (false, false) if is_outdated && *wanted != *found => {
                T::clone_from(wanted, found);
                self.keep_local_change(subject, there, revokes);
            }
            _ => {}
        }
    }
}

/// Whether replacing a policy of this cluster with one of the file may take a permission away. Equal
/// IDs in the two may stand for different users.
pub(super) fn revokes(found: &str, wanted: &str) -> bool {
    let old = Statements::parse(found);
    let new = Statements::parse(wanted);
    !old.is_within(&new) || old.uses_ids() && new.uses_ids()
}
