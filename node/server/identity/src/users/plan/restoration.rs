//! Finds the deleted users that `--restore-deleted` restores. Each keeps its ID, its name and its SSO
//! account, because a Deny may identify it by any of them.
//!
//! Bucket policies and records of deletions refer to names. So a user is restored only if no other user
//! has ever had its name here, and only if the export proves that it is that user.

use super::deletions::remove_user;
use super::{Plan, times};
use crate::users::export::{DeletedUser, Rights, UserRights};

const NAME_WAS_SHARED: &str = "it cannot be restored, because several users have had its name here";

const MAY_BE_NAMESAKE: &str = "the export does not show that it is the user that was deleted here. Restore that user from an export of this cluster";

const NEW_USER: &str = "`vaultaire user create` makes a new user instead, with a new account ID: update every Deny that has the former one";

impl Plan {
    /// Marks the users to restore in the file, and forgets their deletions here.
    pub(super) fn find_restored_users(&mut self, file: &mut Rights, here: &mut Rights) {
        let absent = file.users.keys().filter(|name| !here.users.contains_key(*name));
        let absent: Vec<String> = absent.cloned().collect();

        let mut restored = Vec::new();
        for name in absent {
            match deleted_here(&name, file, here) {
                Ok(None) => {}
                Ok(Some(user)) => restored.push((name, user.clone())),
                Err(why) => {
                    remove_user(file, &name);
                    self.require_action(format!("user {name}"), &format!("{why}. {NEW_USER}"));
                }
            }
        }

        for (name, DeletedUser { id, sso }) in restored {
            here.history.users.entry(name.clone()).and_modify(|times| times.deleted_ms = 0);
            file.users.entry(name).and_modify(|user| {
                user.former_id = Some(id);
                user.sso = sso;
            });
        }
    }
}

/// None: the user has never existed here. The error is the reason to leave the user out.
fn deleted_here<'a>(
    name: &str,
    file: &Rights,
    here: &'a Rights,
) -> Result<Option<&'a DeletedUser>, String> {
    let wanted = &file.users[name];
    let created_ms = times(&file.history.users, name).created_ms;
    let was_deleted_later = |name: &str| times(&here.history.users, name).deleted_ms > created_ms;

    if was_deleted_later(name) {
        return match here.deleted_users.get(name).map(Vec::as_slice) {
            Some([only]) if is_same(name, only, file, here) => Ok(Some(only)),
            Some([_]) => Err(MAY_BE_NAMESAKE.to_owned()),
            _ => Err(NAME_WAS_SHARED.to_owned()),
        };
    }

    let other_name = here.deleted_users.iter().find(|(other, users)| {
        was_deleted_later(other) && users.iter().any(|user| has_account_of(user, wanted))
    });
    match other_name {
        Some((other, _)) => Err(format!(
            "its SSO account belongs to the deleted user {other} here. Restore that user from an export of this cluster"
        )),
        None => Ok(None),
    }
}

fn is_same(name: &str, deleted: &DeletedUser, file: &Rights, here: &Rights) -> bool {
    let wanted = &file.users[name];
    if file.is_of_cluster(here) {
        // Exports of earlier releases have no IDs, but those releases could not reuse a name.
        return wanted.id.is_none_or(|id| id == deleted.id);
    }

    // An imported user keeps its time of creation. Users of earlier releases have none.
    let created_ms = times(&file.history.users, name).created_ms;
    let has_same_time = created_ms > 0 && created_ms == times(&here.history.users, name).created_ms;
    has_same_time || has_account_of(deleted, wanted)
}

fn has_account_of(deleted: &DeletedUser, wanted: &UserRights) -> bool {
    deleted.sso.is_some() && deleted.sso == wanted.sso
}
