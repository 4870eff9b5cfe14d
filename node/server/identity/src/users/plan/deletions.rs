//! Plans deletions when an export (`file`) is imported into this cluster (`here`). A *tombstone* is the record of a
//! deletion. One in the export is repeated here, and one here keeps an older export from restoring the entry.
//! Neither affects an entry that was created or changed after the deletion.

use vaultaire_runtime::admin::import_users_response::Outcome;

use super::{Plan, Step, times};
use crate::users::export::{Account, Identities, Times, UserPermissions, is_local};

pub(super) const DELETED_HERE: &str = "it was deleted here; --restore-deleted restores it";

pub(super) const USER_DELETED_HERE: &str =
    "it was deleted here, and the deletion of a user is permanent";

const OWNS_BUCKETS: &str =
    "it owns buckets here: run `vaultaire bucket transfer`, and import again";

const HAS_MEMBERS: &str = "it still has members here. Remove them with `vaultaire user groups` and import again, or set its policy with `vaultaire user group policy` to keep the group";

impl Plan {
    /// Plans the deletions, and returns the entries of both sides that remain to be compared.
    pub(super) fn deletions(
        &mut self,
        mut file: Identities,
        mut here: Identities,
    ) -> (Identities, Identities) {
        self.deleted_keys(&mut file, &mut here);
        self.deleted_accounts(&mut file, &mut here);
        self.earlier_accounts(&file, &here);
        self.disabled_accounts(&mut file, &here);

        for (name, there) in file.history.users.clone() {
            let local = times(&here.history.users, &name);
            if there.deleted_ms > local.created_ms.max(local.deleted_ms) {
                self.deleted_user(&name, there, &mut file, &mut here);
            }
        }
        for (name, local) in &here.history.users {
            let is_outdated = local.deleted_ms > times(&file.history.users, name).created_ms;
            if is_outdated && remove_user(&mut file, name) {
                self.report(format!("user {name}"), Outcome::LeftOut, USER_DELETED_HERE);
            }
        }
        self.accounts_deleted_here(&mut file, &here);

        (file, here)
    }

    /// Plans the groups that the file lacks. One that it records as deleted is deleted once it has no members.
    pub(super) fn other_groups(&mut self, file: &Identities, here: &Identities) {
        for name in here.groups.keys().filter(|name| !file.groups.contains_key(*name)) {
            let keeps_members = here.users.iter().any(|(user, found)| {
                found.groups.contains(name)
                    && file.users.get(user).is_none_or(|wanted| {
                        wanted.groups.is_empty() || wanted.groups.contains(name)
                    })
            });
            let there = times(&file.history.groups, name);
            let is_deleted = supersedes(there, times(&here.history.groups, name));

            if is_deleted && keeps_members {
                self.require_action(format!("deletion of group {name}"), HAS_MEMBERS);
                continue;
            }

            let outcome = if is_deleted { Outcome::Deleted } else { Outcome::OnlyHere };
            self.change(
                format!("group {name}"),
                outcome,
                "",
                Step::DeleteGroup { name: name.clone(), at_ms: there.deleted_ms },
            );
        }
    }

    /// An imported key keeps its creation time, which distinguishes it from another key with the same ID.
    fn deleted_keys(&mut self, file: &mut Identities, here: &mut Identities) {
        for (id, there) in &file.history.keys {
            if !file.keys.contains_key(id)
                && is_tombstone_of(*there, times(&here.history.keys, id))
                && here.keys.get(id).is_some_and(|key| !is_local(&key.user))
                && let Some(key) = here.keys.remove(id)
            {
                let step = Step::DeleteKey { access_key: id.clone() };
                self.change(
                    format!("access key {id}"),
                    Outcome::Deleted,
                    &format!("of {}", key.user),
                    step,
                );
            }
        }

        for (id, local) in &here.history.keys {
            if !here.keys.contains_key(id)
                && is_tombstone_of(*local, times(&file.history.keys, id))
                && let Some(key) = file.keys.remove(id)
            {
                let user_deleted_ms = times(&here.history.users, &key.user).deleted_ms;
                let has_user = user_deleted_ms <= times(&file.history.users, &key.user).created_ms;
                let why = if has_user { DELETED_HERE } else { "its user was deleted here" };
                self.report(format!("access key {id}"), Outcome::LeftOut, why);
            }
        }
    }

    fn deleted_user(
        &mut self,
        user: &str,
        there: Times,
        file: &mut Identities,
        here: &mut Identities,
    ) {
        let sso = file.history.deleted_accounts.get(user).cloned();

        let Some(found) = here.users.get(user) else {
            // A successor in the file holds the name, so nobody else can inherit it.
            let is_known = times(&here.history.users, user).deleted_ms > there.created_ms;
            if sso.is_some() || !is_known && !file.users.contains_key(user) {
                self.record_deletion(user, sso, Times { created_ms: 0, ..there }, here);
            }
            return;
        };

        // An imported user keeps its time of creation, whichever account is linked to it later.
        let is_same =
            there.created_ms > 0 && there.created_ms == times(&here.history.users, user).created_ms;
        let has_other_account = found.sso != sso;
        let is_namesake = !is_same
            && has_other_account
            && file.users.get(user).is_none_or(|successor| successor.sso != found.sso);
        if is_namesake {
            self.spare(user, "its SSO account differs here", there, here);
            return;
        }

        // A recorded deletion would pass for proof that an operator has linked the account again.
        if sso.as_ref().is_some_and(|account| self.awaits_decision(account, here)) {
            let why = "its SSO account belongs to another user here: decide about that user, and import again";
            return self.disable_instead(user, there.deleted_ms, why, file, here);
        }

        self.delete_or_disable(user, there.deleted_ms, file, here);
        if is_same && has_other_account && sso.is_some() && !here.users.contains_key(user) {
            self.record_deletion(user, sso, there, here);
        }
    }

    pub(super) fn delete_or_disable(
        &mut self,
        user: &str,
        at_ms: u64,
        file: &mut Identities,
        here: &mut Identities,
    ) {
        let name = user.to_owned();
        let subject = format!("user {user}");
        if !here.buckets.values().any(|bucket| bucket.owner == user) {
            self.change(subject, Outcome::Deleted, "", Step::DeleteUser { name, at_ms });
            remove_user(here, user);
            return;
        }

        self.disable_instead(user, at_ms, OWNS_BUCKETS, file, here);
    }

    fn disable_instead(
        &mut self,
        user: &str,
        at_ms: u64,
        why: &str,
        file: &mut Identities,
        here: &Identities,
    ) {
        if here.users.get(user).is_some_and(|found| !found.is_disabled) {
            let step = Step::UserStatus { name: user.to_owned(), is_disabled: true, at_ms };
            self.change(format!("status of user {user}"), Outcome::Replaced, "disabled", step);
        }
        self.report(format!("deletion of user {user}"), Outcome::LeftOut, why);
        remove_user(file, user);
    }

    /// Whether the user who has this account was not deleted, and an operator must still act.
    fn awaits_decision(&self, account: &Account, here: &Identities) -> bool {
        let Some(name) = holder(here, account) else { return false };
        let subject = format!("deletion of user {name}");
        let mut lines = self.differences.iter().filter(|line| line.subject == subject);
        lines.any(|line| line.needs_action || line.note == OWNS_BUCKETS)
    }

    /// Keeps a user who may be the deleted one. An operator must decide, by setting its status.
    pub(super) fn spare(&mut self, user: &str, why: &str, tombstone: Times, here: &Identities) {
        let subject = format!("deletion of user {user}");
        let is_decided = here.users.get(user).is_some_and(|found| found.is_disabled)
            || times(&here.history.users, user).status_changed_ms > tombstone.deleted_ms;
        if is_decided {
            self.report(subject, Outcome::LeftOut, why);
            return;
        }

        let advice = format!(
            "run `vaultaire user delete {user}`, or `vaultaire user enable {user}` to keep the user"
        );
        self.require_action(subject, &format!("{why}: {advice}"));
    }

    /// Records the deletion of a user who does not exist here. Otherwise its account could sign in and get
    /// a new user, and a namesake could get the grants of bucket policies that still name it.
    pub(super) fn record_deletion(
        &mut self,
        user: &str,
        sso: Option<Account>,
        there: Times,
        here: &Identities,
    ) {
        if sso.is_some() && here.users.values().any(|other| other.sso == sso) {
            return;
        }

        let subject = format!("user {user}");
        let note =
            if sso.is_some() { "its SSO account is blocked" } else { "the deletion is recorded" };
        let identities = UserPermissions { sso, is_disabled: true, ..UserPermissions::default() };
        let creation = Step::User { name: user.to_owned(), identities, at_ms: there.created_ms };
        let deletion = Step::DeleteUser { name: user.to_owned(), at_ms: there.deleted_ms };
        self.steps.push((subject.clone(), creation));
        self.change(subject, Outcome::Deleted, note, deletion);
    }
}

pub(super) fn supersedes(tombstone: Times, other: Times) -> bool {
    tombstone.deleted_ms > other.changed_ms
}

/// Where a time of creation is unknown, the deletion only has to be the later event.
fn is_tombstone_of(tombstone: Times, key: Times) -> bool {
    let may_be_same =
        tombstone.created_ms == key.created_ms || tombstone.created_ms.min(key.created_ms) == 0;
    may_be_same && tombstone.deleted_ms > key.created_ms
}

/// Returns whether there was such a user.
pub(super) fn remove_user(identities: &mut Identities, name: &str) -> bool {
    identities.keys.retain(|_, key| key.user != name);
    identities.users.remove(name).is_some()
}

pub fn holder(identities: &Identities, account: &Account) -> Option<String> {
    let found = identities.users.iter().find(|(_, user)| user.sso.as_ref() == Some(account));
    found.map(|(name, _)| name.clone())
}
