//! Finds the deleted users that `--restore-deleted` restores. Each keeps its ID and its name, because a
//! Deny may identify it by either. A user who could be restored only as somebody else is left out.

use super::deletions::remove_user;
use super::{Plan, times};
use crate::users::export::{DeletedUser, Rights, UserRights};

const UNKNOWN_NAMESAKE: &str = "the export does not identify it with one user that was deleted here. Restore the user from an export of this cluster, or create the user and its keys again";

impl Plan {
    /// `here` must still have its records of deletions.
    pub(super) fn find_former_ids(&mut self, file: &mut Rights, here: &Rights) {
        let absent = file.users.keys().filter(|name| !here.users.contains_key(*name));
        let absent: Vec<String> = absent.cloned().collect();

        for name in absent {
            match former_id(&name, file, here) {
                Ok(id) => {
                    file.users.entry(name).and_modify(|user| user.former_id = id);
                }
                Err(why) => {
                    remove_user(file, &name);
                    self.require_action(format!("user {name}"), &why);
                }
            }
        }
    }
}

/// None: the user has never existed here. The error is the reason to leave the user out.
fn former_id(name: &str, file: &Rights, here: &Rights) -> Result<Option<u64>, String> {
    let wanted = &file.users[name];
    let namesakes = here.deleted_users.get(name).map_or(&[][..], Vec::as_slice);
    if file.is_of_cluster(here) && namesakes.iter().any(|user| Some(user.id) == wanted.id) {
        return Ok(wanted.id);
    }

    let created_ms = times(&file.history.users, name).created_ms;
    let was_deleted_later = |name: &str| times(&here.history.users, name).deleted_ms > created_ms;
    if was_deleted_later(name) {
        // An imported user keeps its time of creation, which is 0 for users of earlier releases.
        let has_same_time = created_ms == times(&here.history.users, name).created_ms;
        let is_same = |user: &DeletedUser| {
            has_account_of(user, wanted)
                || has_same_time && (created_ms > 0 || user.sso == wanted.sso)
        };

        return match namesakes {
            [] => Ok(None),
            [only] if is_same(only) => Ok(Some(only.id)),
            _ => Err(UNKNOWN_NAMESAKE.to_owned()),
        };
    }

    let other_name = here.deleted_users.iter().find(|(other, users)| {
        was_deleted_later(other) && users.iter().any(|user| has_account_of(user, wanted))
    });
    match other_name {
        Some((other, _)) => Err(format!(
            "its SSO account belongs to the deleted user {other} here. Restore that user from an export of this cluster, or assign the account with `vaultaire user link`"
        )),
        None => Ok(None),
    }
}

fn has_account_of(deleted: &DeletedUser, wanted: &UserRights) -> bool {
    deleted.sso.is_some() && deleted.sso == wanted.sso
}
