//! Plans a user import without `--prune`, which deletes nothing. The import is planned as if the export had no
//! record of the deletions, so that the plan's safety checks see the entries that remain.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::import_users_response::{Difference, Outcome};

use super::{Plan, Step, refuse};
use crate::users::export::Identities;

const NOT_PRUNED: &str = "it was deleted in the source cluster; --prune deletes it here";

impl Plan {
    /// `planner` makes the plan for an export.
    pub fn without_removals(
        file: &Identities,
        here: &Identities,
        planner: impl Fn(&Identities) -> Result<Self, Error>,
    ) -> Result<Self, Error> {
        let complete = planner(file)?;
        let removals = complete.removals(here);
        if removals.is_empty() {
            return Ok(complete);
        }

        let users: Vec<&str> =
            complete.deleted_users().filter(|name| here.users.contains_key(*name)).collect();
        let advice = "Review the deletions with --prune --dry-run, and import with --prune";
        refuse(users.iter().filter_map(|name| successor(name, file, here)).collect(), advice)?;

        let mut plan = planner(&without_tombstones(file, here, &users))?;
        let needed = plan.removals(here).into_iter();
        refuse(
            needed.map(|subject| format!("the import must delete {subject}")).collect(),
            advice,
        )?;

        // A revocation that is skipped leaves the import incomplete.
        let mut skipped: BTreeMap<String, String> = BTreeMap::new();
        for line in complete.differences.iter().filter(|line| line.needs_action) {
            skipped.insert(line.subject.clone(), line.note.clone());
        }
        for line in plan.differences.iter().filter(|line| line.needs_action) {
            skipped.remove(&line.subject);
        }
        skipped.extend(removals.into_iter().map(|subject| (subject, NOT_PRUNED.to_owned())));

        plan.differences.retain(|line| {
            line.outcome() != Outcome::OnlyHere || !skipped.contains_key(&line.subject)
        });
        for (subject, note) in skipped {
            let outcome = Outcome::LeftOut.into();
            plan.differences.push(Difference { subject, outcome, note, needs_action: true });
        }
        Ok(plan)
    }

    /// The subjects that the plan deletes. Recording the deletion of an absent user removes nothing.
    fn removals(&self, here: &Identities) -> BTreeSet<String> {
        let removes = |step: &Step| match step {
            Step::DeleteUser { name, .. } => here.users.contains_key(name),
            Step::DeleteKey { .. } | Step::DeleteGroup { .. } => true,
            Step::UserPolicy { policy, .. } | Step::BucketPolicy { policy, .. } => {
                policy.is_empty()
            }
            Step::UserGroups { groups, .. } => groups.is_empty(),
            _ => false,
        };
        let deleted = self.differences.iter().filter(|line| line.outcome() == Outcome::Deleted);
        let deleted: BTreeSet<&String> = deleted.map(|line| &line.subject).collect();

        let steps =
            self.steps.iter().filter(|(subject, step)| removes(step) && deleted.contains(subject));
        steps.map(|(subject, _)| subject.clone()).collect()
    }
}

/// A deleted user who remained would get the permissions of the next holder of its name or account.
fn successor(deleted: &str, file: &Identities, here: &Identities) -> Option<String> {
    let account = here.users.get(deleted).and_then(|user| user.sso.as_ref());
    let mut users = file.users.iter();
    users
        .any(|(name, user)| name == deleted || account.is_some() && user.sso.as_ref() == account)
        .then(|| format!("user {deleted} was deleted in the source cluster, and another user has its name or SSO account"))
}

fn without_tombstones(file: &Identities, here: &Identities, users: &[&str]) -> Identities {
    let mut kept = file.clone();
    let history = &mut kept.history;
    for table in [
        &mut history.keys,
        &mut history.groups,
        &mut history.user_policies,
        &mut history.memberships,
        &mut history.bucket_policies,
    ] {
        table.values_mut().for_each(|times| times.deleted_ms = 0);
    }

    for name in users {
        let account = here.users.get(*name).and_then(|user| user.sso.as_ref());
        history.users.remove(*name);
        history
            .deleted_accounts
            .retain(|holder, deleted| holder != name && Some(&*deleted) != account);
    }
    kept
}
