//! `mc admin policy create`, `list`, `info` and `remove`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vaultaire_identity::users::marks;
use vaultaire_router::error::Error;
use vaultaire_router::minio_policy::named::{self, GroupSettings, OF_USERS};
use vaultaire_runtime::admin;

use super::caller::{Answer, Caller, done, invalid, missing, plain};
use super::groups::Groups;
use super::migrated::{self, OwnPolicy};
use super::users;

pub async fn add(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    let document = caller.body()?;
    let policy = named::translate(&document, OF_USERS)
        .map_err(|why| invalid(format!("policy {name} is not supported: {why}")))?;

    // A policy that is too long for one of its groups must not take effect for the others only.
    let mut groups = Groups::read(caller).await?;
    let former = groups.policies.insert(named::group_of(name), policy.clone());
    groups.check_copies()?;
    let mut copies = migrated_copies(caller, &groups, name).await?;
    migrated::replace(&mut copies, name, &document)?;

    // A script that runs again must not keep a later import from updating the policy.
    let is_kept = |former: &String| {
        named::has_import_mark(former) && marks::have_same_statements(former, &policy)
    };
    let policy = former.filter(is_kept).unwrap_or(policy);
    let group = Some(admin::UserGroup { name: named::group_of(name), policy });
    caller.ask(admin::PutUserGroupRequest { group }).await?;

    Groups::read(caller).await?.update_copies(caller).await?;
    for copy in copies {
        copy.store(caller).await?;
    }
    done()
}

/// The policies of the migrated users and groups that have a named policy.
async fn migrated_copies(
    caller: &Caller,
    groups: &Groups,
    name: &str,
) -> Result<Vec<OwnPolicy>, Error> {
    let of_users = migrated::of_users(caller, &users::all(caller).await?).await?;
    let of_groups = groups.names().filter_map(|group| groups.own_policy(group).ok());

    let all = of_users.into_values().chain(of_groups);
    Ok(all.filter(|own| own.policy.names().contains(name)).collect())
}

pub async fn list(caller: &Caller) -> Answer {
    plain(&json!(all(&Groups::read(caller).await?)))
}

pub async fn describe(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    let policy = document(&Groups::read(caller).await?, name)?;

    match caller.call.query.get("v") {
        Some("2") => plain(&json!({ "PolicyName": name, "Policy": policy })),
        _ => plain(&policy),
    }
}

pub async fn remove(caller: &Caller) -> Answer {
    let name = caller.parameter("name")?;
    if named::built_in().contains_key(name) {
        return Err(invalid(format!("policy {name} is built in, and cannot be removed")));
    }

    let groups = Groups::read(caller).await?;
    let group = named::group_of(name);
    let mut settings = groups.policies.values().filter_map(|stored| GroupSettings::of(stored));
    let is_attached = settings.any(|one| one.policies.contains(name))
        || users::all(caller).await?.values().any(|user| user.groups.contains(&group))
        || !migrated_copies(caller, &groups, name).await?.is_empty();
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
    let group = named::group_of(name);
    if groups.policies.contains_key(&group) {
        return Ok(());
    }

    let document = named::built_in().remove(name).ok_or_else(|| no_policy(name))?;
    let policy = named::translate(&document, OF_USERS).map_err(invalid)?;
    groups.put(caller, &group, policy).await
}

pub fn document(groups: &Groups, name: &str) -> Result<Value, Error> {
    all(groups).remove(name).ok_or_else(|| no_policy(name))
}

fn all(groups: &Groups) -> BTreeMap<String, Value> {
    let mut policies = named::built_in();

    for (group, stored) in &groups.policies {
        if let Some(name) = named::policy_of(group) {
            policies.insert(name.to_owned(), named::original(stored, OF_USERS));
        }
    }
    policies
}

fn no_policy(name: &str) -> Error {
    missing("XMinioAdminNoSuchPolicy", "canned policy", name)
}
