//! `mc admin policy create`, `list`, `info` and `remove`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vaultaire_router::error::Error;
use vaultaire_runtime::admin;

use super::caller::{Answer, Caller, done, invalid, missing, plain};
use super::documents::{self, GroupSettings, OF_USERS};
use super::groups::Groups;
use super::users;

pub async fn add(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    let policy = documents::translate(&caller.body()?, OF_USERS)
        .map_err(|why| invalid(format!("policy {name} is not supported: {why}")))?;

    // A policy that is too long for one of its groups must not take effect for the others only.
    let mut groups = Groups::read(caller).await?;
    groups.policies.insert(documents::group_of(name), policy.clone());
    groups.check_copies()?;

    let group = Some(admin::UserGroup { name: documents::group_of(name), policy });
    caller.ask(admin::PutUserGroupRequest { group }).await?;

    Groups::read(caller).await?.update_copies(caller).await?;
    done()
}

pub async fn list(caller: &Caller) -> Answer {
    plain(&json!(all(&Groups::read(caller).await?)))
}

pub async fn describe(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    let policy = all(&Groups::read(caller).await?).remove(name).ok_or_else(|| no_policy(name))?;

    match caller.call.query.get("v") {
        Some("2") => plain(&json!({ "PolicyName": name, "Policy": policy })),
        _ => plain(&policy),
    }
}

pub async fn remove(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    if documents::built_in().contains_key(name) {
        return Err(invalid(format!("policy {name} is built in, and cannot be removed")));
    }

    let groups = Groups::read(caller).await?;
    let group = documents::group_of(name);
    let mut settings = groups.policies.values().filter_map(|stored| GroupSettings::of(stored));
    let is_attached = settings.any(|one| one.policies.contains(name))
        || users::all(caller).await?.values().any(|user| user.groups.contains(&group));
    if is_attached {
        return Err(invalid(format!(
            "policy {name} is attached to a user or group; detach it first"
        )));
    }

    caller.find(admin::DeleteUserGroupRequest { name: group }).await?;
    done()
}

/// Fails unless the policy exists. A built-in one is stored at its first use.
pub async fn ensure_stored(caller: &Caller, groups: &mut Groups, name: &str) -> Result<(), Error> {
    let group = documents::group_of(name);
    if groups.policies.contains_key(&group) {
        return Ok(());
    }

    let document = documents::built_in().remove(name).ok_or_else(|| no_policy(name))?;
    let policy = documents::translate(&document, OF_USERS).map_err(invalid)?;
    groups.put(caller, &group, policy).await
}

fn all(groups: &Groups) -> BTreeMap<String, Value> {
    let mut policies = documents::built_in();

    for (group, stored) in &groups.policies {
        if let Some(name) = documents::policy_of(group) {
            policies.insert(name.to_owned(), documents::original(stored, OF_USERS));
        }
    }
    policies
}

fn no_policy(name: &str) -> Error {
    missing("XMinioAdminNoSuchPolicy", "canned policy", name)
}
