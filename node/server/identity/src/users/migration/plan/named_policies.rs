//! Plans the groups that stand for the source's named policies in `mc admin`. Users and groups hold copies of such a
//! policy, so an import stops where it would leave a copy that differs from the policy of its name.

use vaultaire_router::minio_policy::merged::MergedPolicy;
use vaultaire_router::minio_policy::named::{self, GroupSettings};
use vaultaire_runtime::admin::UserGroup;

use super::{Phase, Planner};
use crate::users::marks;
use crate::users::steps::Step;

impl Planner<'_> {
    /// Follows the planning of users and groups, whose steps it reads.
    pub(super) fn named_policies(&mut self) {
        let request = self.request;
        request.named_policies.iter().for_each(|wanted| self.named_policy(wanted));

        for (group, current) in &self.here.groups {
            let is_wanted = request.named_policies.iter().any(|wanted| wanted.name == *group);
            if !is_wanted && named::is_imported(current, &request.owner) {
                self.notes.push(format!(
                    "the source has removed or reset the policy of group {group}, which stays; \
                     remove or replace it with `mc admin policy`"
                ));
            }
        }
    }

    fn named_policy(&mut self, UserGroup { name: group, policy }: &UserGroup) {
        let (request, here) = (self.request, self.here);
        let subject = format!("group {group}");
        let name = named::policy_of(group).unwrap_or(group);

        let current = here.groups.get(group);
        let (is_replaced, is_blocked) = match current {
            None if self.stays_deleted(&here.history.groups, group) => {
                return self.keep(&subject, "deleted");
            }
            None => (true, false),
            Some(current) if marks::have_same_statements(current, policy) => return,
            Some(current) if named::is_imported(current, &request.owner) => {
                (true, self.has_copy_that_stays(name))
            }
            // Another migrated server has a policy of this name.
            Some(current) if named::has_import_mark(current) => (false, false),
            Some(_) => (false, self.writes_copy(name)),
        };

        if is_blocked {
            self.blockers.push(format!(
                "policy {name} differs between the source and the cluster, and is in use; make the \
                 two equal with `mc admin policy create`"
            ));
        } else if is_replaced {
            self.check_policy(&subject, policy);
            self.set_group(Phase::Change, group.clone(), policy.clone());
        } else {
            self.notes.push(format!(
                "policy {name} differs between the source and the cluster, and stays so; before \
                 you attach it, set it with `mc admin policy create`"
            ));
        }
    }

    /// Whether a user or group has a copy of the policy that this plan does not replace.
    fn has_copy_that_stays(&self, name: &str) -> bool {
        let has_copy = |policy: &str| {
            let is_of_source = marks::is_marked(&self.request.owner, policy);
            is_of_source && MergedPolicy::read(policy).names().contains(name)
                || GroupSettings::of(policy).is_some_and(|group| group.policies.contains(name))
        };
        let is_planned =
            |is_meant: &dyn Fn(&Step) -> bool| self.steps.iter().any(|(.., step)| is_meant(step));

        let user_stays = self.here.users.iter().any(|(user, current)| {
            let replaces =
                |step: &Step| matches!(step, Step::UserPolicy { name, .. } if name == user);
            !current.is_disabled && has_copy(&current.policy) && !is_planned(&replaces)
        });
        let group_stays = self.here.groups.iter().any(|(group, current)| {
            let replaces = |step: &Step| matches!(step, Step::Group { name, .. } if name == group);
            has_copy(current) && !is_planned(&replaces)
        });
        user_stays || group_stays
    }

    /// Whether this plan gives a user or group the source's statements of the policy.
    fn writes_copy(&self, name: &str) -> bool {
        self.steps.iter().any(|(.., step)| match step {
            Step::Group { policy, .. }
            | Step::UserPolicy { policy, .. }
            | Step::UserWithRules { policy, .. } => {
                MergedPolicy::read(policy).names().contains(name)
            }
            _ => false,
        })
    }
}
