//! Plans the changes that make the cluster's identities match those of a migrated server. It performs no IO.
//!
//! After every step, a key has its former permissions, its new ones, or none. Revocations come first
//! and new keys last. A user whose change takes several steps is suspended by a Deny in between.
//!
//! A plan deletes nothing. So every recorded deletion is an operator's, and is not undone by default.

mod named_policies;

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_proto::TimeMs;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::KeyLimits;
use vaultaire_router::minio_policy::merged::MergedPolicy;
use vaultaire_runtime::admin::{MigrateIdentitiesRequest, MigratedKey, MigratedUser, UserGroup};

use crate::users::export::{Identities, KeyPermissions, Times, UserPermissions};
use crate::users::lifecycle::names_user;
use crate::users::marks::{self, Source};
use crate::users::steps::Step;

const OVERWRITE: &str = "--overwrite-identities";

/// The source records no times of changes.
const NO_TIME: u64 = 0;

#[derive(Default)]
pub struct Plan {
    pub steps: Vec<(String, Step)>,
    /// The descriptions of the steps that change permissions.
    pub changes: Vec<String>,
    pub notes: Vec<String>,
    /// If there are any, no step may be carried out.
    pub blockers: Vec<String>,
}

/// The steps of a plan are carried out in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Only the time of the export changes.
    Record,
    Prepare,
    Revoke,
    Change,
    Resume,
    Grant,
}

struct Planner<'a> {
    request: &'a MigrateIdentitiesRequest,
    here: &'a Identities,
    steps: Vec<(Phase, String, Step)>,
    notes: Vec<String>,
    blockers: Vec<String>,
    /// The groups whose policy the plan replaces.
    changed_groups: BTreeSet<String>,
    /// The groups that an operator has deleted, and that stay deleted.
    deleted_groups: BTreeSet<String>,
    /// The former and the new users of the keys that the plan replaces.
    users_of_replaced_keys: BTreeSet<String>,
}

impl Plan {
    pub fn new(request: &MigrateIdentitiesRequest, here: &Identities) -> Self {
        let mut planner = Planner {
            request,
            here,
            steps: Vec::new(),
            notes: Vec::new(),
            blockers: Vec::new(),
            changed_groups: BTreeSet::new(),
            deleted_groups: BTreeSet::new(),
            users_of_replaced_keys: BTreeSet::new(),
        };

        planner.source();
        // The identities of another source would all look like collisions or removals.
        if !planner.blockers.is_empty() {
            return Self { blockers: planner.blockers, ..Self::default() };
        }

        planner.removals();
        planner.removed_groups();
        planner.former_root_keys();
        request.groups.iter().for_each(|group| planner.group(group));
        request.keys.iter().for_each(|key| planner.key(key));
        request.users.iter().for_each(|user| planner.user(user));
        planner.named_policies();

        planner.steps.sort_by_key(|(phase, ..)| *phase);
        let changes = planner.steps.iter().filter(|(phase, ..)| *phase != Phase::Record);
        let changes = changes.map(|(_, description, _)| description.clone()).collect();

        let steps = planner.steps.into_iter().map(|(_, description, step)| (description, step));
        Self { steps: steps.collect(), changes, notes: planner.notes, blockers: planner.blockers }
    }
}

impl Planner<'_> {
    /// Plans the group of all migrated users, whose policy records their source.
    fn source(&mut self) {
        let (request, here) = (self.request, self.here);
        let name = request.owner.clone();
        let exported_ms = request.exported_ms.min(here.taken_at_ms);
        let mut source = Source { name: request.source.clone(), exported_ms };

        if request.groups.iter().any(|group| group.name == name) {
            self.blockers.push(format!("the source has a group {name}; choose another --owner"));
            return;
        }
        let Some(current) = here.groups.get(&name) else {
            self.set_group(Phase::Prepare, name, source.policy());
            return;
        };

        let has_marked_owner =
            here.users.get(&name).is_some_and(|user| marks::is_marked(&name, &user.policy));
        match Source::of(current) {
            Some(former) if former.name != source.name => self.blockers.push(format!(
                "user {name} owns the buckets migrated from {:?}; choose another --owner",
                former.name
            )),
            Some(former) if exported_ms == 0 => source = former,
            Some(former) if exported_ms < former.exported_ms && !request.overwrite => {
                self.blockers.push(
                    "a newer export has been imported, and this one could restore revoked access; export the identities again".to_owned(),
                );
            }
            Some(_) => {}
            None if has_marked_owner && request.overwrite => {}
            None if has_marked_owner => self.conflict(&format!("group {name}")),
            None => {
                self.blockers.push(format!("group {name} already exists; choose another --owner"));
            }
        }

        let policy = source.policy();
        if policy != *current {
            self.set_group(Phase::Record, name, policy);
        }
    }

    /// Disables the identities that the source no longer has.
    fn removals(&mut self) {
        let (request, here) = (self.request, self.here);
        let users: BTreeSet<&String> = request.users.iter().map(|user| &user.name).collect();
        for (name, user) in &here.users {
            if !user.is_disabled && !users.contains(name) && self.is_migrated_user(name) {
                self.disable_user(Phase::Revoke, name);
            }
        }

        let keys: BTreeSet<&String> = request.keys.iter().map(|key| &key.access_key).collect();
        let mark = marks::of_key(&request.owner);
        for (id, key) in &here.keys {
            if marks::in_key(&key.description) != mark || key.is_inactive || keys.contains(id) {
                continue;
            }

            if key.user == request.owner && request.skipped_keys.contains(id) {
                self.blockers.push(format!(
                    "access key {id} was imported as a service account of the root user; pass --root-user, or deactivate the key"
                ));
            } else {
                self.deactivate_key(id);
            }
        }
    }

    /// A group that the source no longer has must grant nothing to those who join it later.
    fn removed_groups(&mut self) {
        let (request, here) = (self.request, self.here);
        for (name, current) in &here.groups {
            let is_wanted = request.groups.iter().any(|group| group.name == *name);
            if is_wanted || !marks::is_marked(&request.owner, current) {
                continue;
            }

            let mut emptied = MergedPolicy::read(current);
            emptied.remove_allows();
            let policy = marks::marked(&request.owner, &emptied.text(), &[]);
            if policy == *current {
                continue;
            }

            if request.overwrite || marks::is_intact(&request.owner, current, &[]) {
                self.changed_groups.insert(name.clone());
                self.set_group(Phase::Change, name.clone(), policy);
            } else {
                self.keep(&format!("group {name}, which the source has removed,"), "changed");
            }
        }
    }

    /// An export does not show whether the source still accepts an imported root key.
    fn former_root_keys(&mut self) {
        let (request, here) = (self.request, self.here);
        let mark = marks::of_root_key(&request.owner);
        let current = request.keys.iter().find(|key| key.is_root);

        for (id, key) in &here.keys {
            if marks::in_key(&key.description) != mark || key.is_inactive {
                continue;
            }

            match current {
                Some(current) if current.access_key == *id => {}
                Some(_) => self.deactivate_key(id),
                None => self.blockers.push(format!(
                    "access key {id} was imported as the root key, which may have changed; pass --import-root-key, or deactivate the key"
                )),
            }
        }
    }

    fn group(&mut self, wanted: &UserGroup) {
        let (request, here) = (self.request, self.here);
        let name = wanted.name.clone();
        let subject = format!("group {name}");
        let policy = marks::marked(&request.owner, &wanted.policy, &[]);
        self.check_policy(&subject, &policy);

        let Some(current) = here.groups.get(&name) else {
            if self.stays_deleted(&here.history.groups, &name) {
                self.keep(&subject, "deleted");
                self.deleted_groups.insert(name);
            } else {
                self.set_group(Phase::Change, name, policy);
            }
            return;
        };
        if *current == policy {
            return;
        }

        if !self.is_migrated_group(&name) {
            self.collision(&subject);
        } else if request.overwrite || marks::is_intact(&request.owner, current, &[]) {
            self.changed_groups.insert(name.clone());
            self.set_group(Phase::Change, name, policy);
        } else if self.has_same_change(current, &policy) {
            self.note_same_change(&subject);
            self.changed_groups.insert(name.clone());
            self.set_group(Phase::Change, name, policy);
        } else if marks::have_same_mark(current, &policy) {
            self.keep(&subject, "changed");
        } else {
            self.conflict(&subject);
        }
    }

    fn key(&mut self, wanted: &MigratedKey) {
        let (request, here) = (self.request, self.here);
        let subject = format!("access key {}", wanted.access_key);
        if !wanted.policy.is_empty() {
            self.check_policy(&subject, &wanted.policy);
        }

        let has_no_user = !here.users.contains_key(&wanted.user)
            && self.stays_deleted(&here.history.users, &wanted.user);
        let Some(current) = here.keys.get(&wanted.access_key) else {
            if has_no_user || self.stays_deleted(&here.history.keys, &wanted.access_key) {
                self.keep(&subject, "deleted");
            } else {
                let (credentials, row) = self.key_of(wanted);
                let step =
                    Step::Key { name: wanted.user.clone(), credentials, row, at_ms: NO_TIME };
                self.steps.push((Phase::Grant, format!("create {subject}"), step));
            }
            return;
        };

        let descriptions = [marks::of_key(&request.owner), marks::of_root_key(&request.owner)];
        let is_migrated =
            descriptions.iter().any(|mark| mark == marks::in_key(&current.description));
        if !is_migrated && wanted.is_root {
            self.blockers.push(format!(
                "the source's root key is also {subject} of the cluster, which does not reach the migrated buckets; start a new cluster with other root credentials, or omit --import-root-key and give applications other keys"
            ));
        } else if !is_migrated {
            self.collision(&subject);
        } else if has_no_user {
            self.conflict(&format!("user {}", wanted.user));
        } else {
            self.update_key(&subject, wanted, current);
        }
    }

    fn update_key(&mut self, subject: &str, wanted: &MigratedKey, current: &KeyPermissions) {
        // Once both have the same secret, the key follows the source again.
        let has_own_secret = marks::has_own_secret(&current.description);
        let keeps_secret =
            has_own_secret && current.secret_key != wanted.secret_key && !self.request.overwrite;
        if keeps_secret {
            self.keep(&format!("the secret of {subject}"), "changed");
        }

        let is_same = current.user == wanted.user
            && (keeps_secret || !has_own_secret && current.secret_key == wanted.secret_key)
            && current.policy == wanted.policy
            && current.expires_ms.unwrap_or_default() == wanted.expires_ms;
        if !is_same {
            self.users_of_replaced_keys.extend([current.user.clone(), wanted.user.clone()]);
            let (mut credentials, mut row) = self.key_of(wanted);
            if keeps_secret {
                credentials.secret_key = Secret::new(current.secret_key.as_str());
                row.description.clone_from(&current.description);
            }

            let step = Step::ReplaceKey { name: wanted.user.clone(), credentials, row };
            self.steps.push((Phase::Resume, format!("update {subject}"), step));
        }

        match (current.is_inactive, wanted.is_inactive) {
            (false, true) => self.deactivate_key(&wanted.access_key),
            (true, false) if self.request.overwrite => {
                let access_key = wanted.access_key.clone();
                let step = Step::KeyStatus { access_key, is_inactive: false, at_ms: NO_TIME };
                self.steps.push((Phase::Grant, format!("activate {subject}"), step));
            }
            (true, false) => self.keep(subject, "deactivated"),
            (false, false) | (true, true) => {}
        }
    }

    fn user(&mut self, wanted: &MigratedUser) {
        let (request, here) = (self.request, self.here);
        let subject = format!("user {}", wanted.name);
        let groups = sorted(wanted.groups.iter().chain([&request.owner]));
        let policy = marks::marked(&request.owner, &wanted.policy, &groups);
        self.check_policy(&subject, &policy);

        let Some(current) = here.users.get(&wanted.name) else {
            self.create_user(wanted, policy, groups);
            return;
        };

        if !self.is_migrated_user(&wanted.name) {
            if wanted.name != request.owner {
                self.collision(&subject);
                return;
            }
            if !self.can_become_owner(current) {
                self.blockers.push(format!(
                    "{subject} already has permissions or buckets of its own; choose another --owner"
                ));
                return;
            }
            self.notes.push(format!(
                "{subject} becomes restricted, and the policies of the imported users apply to all buckets that it owns or creates"
            ));
        }
        self.update_user(&wanted.name, current, policy, groups);

        match (current.is_disabled, wanted.is_disabled) {
            (false, true) => self.disable_user(Phase::Revoke, &wanted.name),
            (true, false) if request.overwrite => {
                let name = wanted.name.clone();
                let step = Step::UserStatus { name, is_disabled: false, at_ms: NO_TIME };
                self.steps.push((Phase::Grant, format!("enable {subject}"), step));
            }
            (true, false) => self.keep(&subject, "disabled"),
            (false, false) | (true, true) => {}
        }
    }

    fn create_user(&mut self, wanted: &MigratedUser, policy: String, groups: Vec<String>) {
        let (request, here) = (self.request, self.here);
        let name = &wanted.name;
        let subject = format!("user {name}");
        if self.stays_deleted(&here.history.users, name) {
            if *name == request.owner {
                self.blockers.push(format!("{subject} was deleted; choose another --owner"));
            } else {
                self.keep(&subject, "deleted");
            }
            return;
        }

        for (bucket, identities) in &here.buckets {
            if !identities.policy.is_empty() && names_user(&identities.policy, bucket, name) {
                self.blockers.push(format!(
                    "the policy of bucket {bucket} names {subject}, who would gain that access; remove the name from it"
                ));
            }
        }
        self.require_groups(&groups);

        let step = Step::UserWithRules { name: name.clone(), policy, groups };
        self.steps.push((Phase::Change, format!("create {subject}"), step));
        if wanted.is_disabled {
            self.disable_user(Phase::Change, name);
        }
    }

    /// Plans the policy and the migrated groups. The user stays in groups of the cluster's own.
    fn update_user(
        &mut self,
        name: &str,
        current: &UserPermissions,
        policy: String,
        groups: Vec<String>,
    ) {
        let request = self.request;
        let subject = format!("user {name}");
        let (migrated, others): (Vec<String>, Vec<String>) =
            current.groups.iter().cloned().partition(|group| self.is_migrated_group(group));

        let of_groups = migrated.iter().filter(|group| self.changed_groups.contains(*group));
        let indirect_changes =
            of_groups.count() + usize::from(self.users_of_replaced_keys.contains(name));

        let is_changed_here = self.is_migrated_user(name)
            && !marks::is_intact(&request.owner, &current.policy, &migrated);
        let is_same_change = migrated == groups && self.has_same_change(&current.policy, &policy);
        if is_changed_here && is_same_change {
            self.note_same_change(&subject);
        } else if is_changed_here && !request.overwrite {
            if marks::have_same_mark(&current.policy, &policy) && indirect_changes <= 1 {
                self.keep(&subject, "changed");
            } else {
                self.conflict(&subject);
            }
            return;
        }

        let suspension = marks::suspension(&request.owner);
        let changes_policy = current.policy != policy;
        let changes_groups = migrated != groups;
        let must_suspend = changes_groups || indirect_changes + usize::from(changes_policy) > 1;
        if must_suspend && current.policy != suspension {
            let description =
                format!("deny the requests of {subject} while its permissions change");
            let step =
                Step::UserPolicy { name: name.to_owned(), policy: suspension, at_ms: NO_TIME };
            self.steps.push((Phase::Revoke, description, step));
        }

        if changes_groups {
            self.require_groups(&groups);
            let groups = sorted(groups.iter().chain(&others));
            let step = Step::UserGroups { name: name.to_owned(), groups, at_ms: NO_TIME };
            self.steps.push((Phase::Change, format!("set the groups of {subject}"), step));
        }

        // Keys are planned before users, so this follows the replacement of the user's keys.
        if must_suspend || changes_policy {
            let step = Step::UserPolicy { name: name.to_owned(), policy, at_ms: NO_TIME };
            self.steps.push((Phase::Resume, format!("set the policy of {subject}"), step));
        }
    }

    fn set_group(&mut self, phase: Phase, name: String, policy: String) {
        let verb =
            if self.here.groups.contains_key(&name) { "set the policy of" } else { "create" };
        let description = format!("{verb} group {name}");
        self.steps.push((phase, description, Step::Group { name, policy, at_ms: NO_TIME }));
    }

    fn disable_user(&mut self, phase: Phase, name: &str) {
        let step = Step::UserStatus { name: name.to_owned(), is_disabled: true, at_ms: NO_TIME };
        self.steps.push((phase, format!("disable user {name}"), step));
    }

    fn deactivate_key(&mut self, id: &str) {
        let step = Step::KeyStatus { access_key: id.to_owned(), is_inactive: true, at_ms: NO_TIME };
        self.steps.push((Phase::Revoke, format!("deactivate access key {id}"), step));
    }

    fn key_of(&self, key: &MigratedKey) -> (Credentials, Box<AccessKey>) {
        let owner = &self.request.owner;
        let expires = (key.expires_ms > 0).then_some(TimeMs(key.expires_ms));
        let row = AccessKey {
            limits: KeyLimits { expires, policy: key.policy.clone() },
            description: if key.is_root { marks::of_root_key(owner) } else { marks::of_key(owner) },
            is_inactive: key.is_inactive,
            ..AccessKey::default()
        };

        let secret_key = Secret::new(key.secret_key.as_str());
        (Credentials { access_key: key.access_key.clone(), secret_key }, Box::new(row))
    }

    /// Whether the source has changed since the last import, and in the same way as the cluster.
    fn has_same_change(&self, current: &str, wanted: &str) -> bool {
        let owner = &self.request.owner;

        marks::is_marked(owner, current)
            && !marks::have_same_mark(current, wanted)
            && MergedPolicy::read(current).is_equivalent(&MergedPolicy::read(wanted), owner)
    }

    fn note_same_change(&mut self, subject: &str) {
        self.notes.push(format!(
            "{subject} has had the same change at the source and in the cluster, and is imported again, so its policies reach only the migrated buckets; to reach others, detach and attach them after the migration"
        ));
    }

    /// Without one of its groups, a user could escape a Deny.
    fn require_groups(&mut self, groups: &[String]) {
        for name in groups {
            if self.deleted_groups.remove(name) {
                self.conflict(&format!("group {name}"));
            }
        }
    }

    /// A user whose policy an operator has replaced is recognized by the key that has its name.
    fn is_migrated_user(&self, name: &str) -> bool {
        let owner = &self.request.owner;
        let Some(user) = self.here.users.get(name) else { return false };
        let is_own_key = |key: &KeyPermissions| {
            key.user == name && marks::in_key(&key.description) == marks::of_key(owner)
        };

        marks::is_marked(owner, &user.policy)
            || self.here.keys.get(name).is_some_and(is_own_key)
            || (name == owner && user.groups.contains(owner))
    }

    /// A group whose policy an operator has replaced is recognized by its members.
    fn is_migrated_group(&self, name: &str) -> bool {
        let (request, here) = (self.request, self.here);
        let is_marked = |policy: &String| marks::is_marked(&request.owner, policy);
        if name == request.owner || here.groups.get(name).is_some_and(is_marked) {
            return true;
        }

        let members: Vec<&String> = here
            .users
            .iter()
            .filter(|(_, user)| user.groups.iter().any(|group| group == name))
            .map(|(member, _)| member)
            .collect();
        request.groups.iter().any(|group| group.name == name)
            && !members.is_empty()
            && members.iter().all(|member| self.is_migrated_user(member))
    }

    /// The migrated users gain access to the owner's buckets, and the owner's keys to all migrated ones.
    fn can_become_owner(&self, user: &UserPermissions) -> bool {
        let (request, here) = (self.request, self.here);
        let has_keys = here.keys.values().any(|key| key.user == request.owner);
        let has_other_buckets = here
            .buckets
            .iter()
            .any(|(name, bucket)| bucket.owner == request.owner && !request.buckets.contains(name));

        let is_plain = user.policy.is_empty() && user.groups.is_empty() && user.sso.is_none();
        let has_limited_keys = user.is_restricted && has_keys;
        is_plain && !has_limited_keys && !has_other_buckets
    }

    /// Whether an absent entry was deleted by an operator, and so must not be re-created. An entry that was deleted
    /// before the first import only had the same name.
    fn stays_deleted(&self, history: &BTreeMap<String, Times>, name: &str) -> bool {
        let owner = &self.request.owner;
        let first_import_ms = match self.here.history.groups.get(owner) {
            Some(times) if times.deleted_ms == 0 => times.created_ms,
            None if !self.here.groups.contains_key(owner) && name != owner => u64::MAX,
            Some(_) | None => 0,
        };

        let deleted_ms = history.get(name).map_or(0, |times| times.deleted_ms);
        !self.request.overwrite && deleted_ms > 0 && deleted_ms >= first_import_ms
    }

    fn check_policy(&mut self, subject: &str, policy: &str) {
        if let Err(error) = Policy::parse_of_user(policy).and_then(|read| read.check_new(true)) {
            self.blockers.push(format!("the policy of {subject} cannot be imported: {error}"));
        }
    }

    fn keep(&mut self, subject: &str, state: &str) {
        self.notes.push(format!(
            "{subject} is {state} in the cluster and stays so, unless you pass {OVERWRITE}"
        ));
    }

    fn conflict(&mut self, subject: &str) {
        self.blockers.push(format!(
            "{subject} was changed in the cluster, and the export would undo that; make the two equal and export again, or pass {OVERWRITE}, which also restores everything else that was revoked in the cluster"
        ));
    }

    fn collision(&mut self, subject: &str) {
        self.blockers.push(format!(
            "{subject} already exists in the cluster, and is not from this source; remove or rename one of the two. After the first import, a removal in the cluster counts as a revocation, so remove the one at the source"
        ));
    }
}

fn sorted<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let unique: BTreeSet<String> = names.cloned().collect();
    unique.into_iter().collect()
}

#[cfg(test)]
mod tests;
