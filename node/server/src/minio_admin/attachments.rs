//! `mc admin policy attach`, `detach` and `entities`, and the older `set`.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use vaultaire_router::error::Error;
use vaultaire_runtime::admin;

use super::caller::{Answer, Caller, done, invalid, time};
use super::documents::{self, GroupSettings};
use super::groups::Groups;
use super::{policies, users};

type Names = BTreeSet<String>;

#[derive(Deserialize)]
struct Request {
    policies: Names,
    #[serde(default)]
    user: String,
    #[serde(default)]
    group: String,
}

/// The user or group of a request, as it was read.
enum Holder {
    User(Box<admin::User>),
    Group { name: String, settings: GroupSettings },
}

pub async fn attach(caller: &Caller) -> Answer {
    let Request { policies, user, group } = caller.encrypted_body().await?;
    let groups = Groups::read(caller).await?;
    let holder = Holder::find(caller, &groups, &user, &group).await?;

    let former = holder.policies();
    let attached = &policies - &former;
    if attached.is_empty() {
        return Err(already_applied());
    }

    holder.set(caller, groups, &former | &attached).await?;
    caller
        .encrypted(&json!({ "policiesAttached": attached, "updatedAt": time(caller.now().0) }))
        .await
}

pub async fn detach(caller: &Caller) -> Answer {
    let Request { policies, user, group } = caller.encrypted_body().await?;
    let groups = Groups::read(caller).await?;
    let holder = Holder::find(caller, &groups, &user, &group).await?;

    let former = holder.policies();
    let detached = &policies & &former;
    if detached != policies {
        holder.refuse_own_policy(caller).await?;
    }
    if detached.is_empty() {
        return Err(already_applied());
    }

    holder.set(caller, groups, &former - &detached).await?;
    caller
        .encrypted(&json!({ "policiesDetached": detached, "updatedAt": time(caller.now().0) }))
        .await
}

pub async fn replace(caller: &Caller) -> Answer {
    let name = caller.parameter("userOrGroup")?;
    let is_group = caller.call.query.get("isGroup") == Some("true");
    let (user, group) = if is_group { ("", name) } else { (name, "") };

    let groups = Groups::read(caller).await?;
    let holder = Holder::find(caller, &groups, user, group).await?;
    holder.refuse_own_policy(caller).await?;

    let names = caller.call.query.get("policyName").unwrap_or_default().split(',').map(str::trim);
    let policies = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
    holder.set(caller, groups, policies).await?;
    done()
}

pub async fn list(caller: &Caller) -> Answer {
    let groups = Groups::read(caller).await?;
    let users = users::all(caller).await?;
    let of_group = |name: &str| {
        let settings = groups.settings(name).unwrap_or_default();
        (!settings.policies.is_empty())
            .then(|| json!({ "group": name, "policies": settings.policies }))
    };

    let of_users = caller.parameters("user").into_iter().filter_map(|name| {
        let user = users.get(name)?;
        let inherited = Vec::from_iter(user.groups.iter().filter_map(|group| of_group(group)));
        let policies = users::attached_policies(user);
        Some(json!({ "user": name, "policies": policies, "memberOfMappings": inherited }))
    });
    let of_users = Vec::from_iter(of_users);
    let of_groups = Vec::from_iter(caller.parameters("group").into_iter().filter_map(of_group));

    let asked = caller.parameters("policy");
    let asks_for_all = caller.call.query.iter().next().is_none();
    let mut of_policies = holders(&groups, &users);
    of_policies.retain(|name, _| asks_for_all || asked.contains(&name.as_str()));

    let answer = json!({
        "timestamp": time(caller.now().0),
        "userMappings": of_users,
        "groupMappings": of_groups,
        "policyMappings": Vec::from_iter(of_policies.into_values()),
    });
    caller.encrypted(&answer).await
}

/// The users and groups of each policy that has any.
fn holders(groups: &Groups, users: &BTreeMap<String, admin::User>) -> BTreeMap<String, Value> {
    let mut holders = BTreeMap::<String, (Vec<&String>, Vec<&String>)>::new();

    for (name, user) in users {
        for policy in users::attached_policies(user) {
            holders.entry(policy.to_owned()).or_default().0.push(name);
        }
    }
    for name in groups.names() {
        for policy in groups.settings(name).unwrap_or_default().policies {
            holders.entry(policy).or_default().1.push(name);
        }
    }

    let described = holders.into_iter().map(|(policy, (users, groups))| {
        let value = json!({ "policy": policy, "users": users, "groups": groups });
        (policy, value)
    });
    described.collect()
}

impl Holder {
    async fn find(
        caller: &Caller,
        groups: &Groups,
        user: &str,
        group: &str,
    ) -> Result<Self, Error> {
        match (user.is_empty(), group.is_empty()) {
            (false, true) => Ok(Self::User(Box::new(users::get(caller, user).await?))),
            (true, false) => {
                Ok(Self::Group { name: group.to_owned(), settings: groups.settings(group)? })
            }
            _ => Err(invalid("name either a user or a group")),
        }
    }

    fn policies(&self) -> Names {
        match self {
            Self::User(user) => {
                users::attached_policies(user).into_iter().map(str::to_owned).collect()
            }
            Self::Group { settings, .. } => settings.policies.clone(),
        }
    }

    /// A migration merges the policies of a user into its own. A call that should withdraw one of them must not
    /// succeed without an effect.
    async fn refuse_own_policy(&self, caller: &Caller) -> Result<(), Error> {
        let Self::User(user) = self else { return Ok(()) };
        let rules = caller.ask(admin::GetUserRulesRequest { user: user.name.clone() }).await?;
        if !documents::has_statements(&rules.policy) {
            return Ok(());
        }

        let name = users::name_of(&user.name);
        Err(invalid(format!(
            "nothing was changed: user {name} has its own policy, which may grant the same access; \
             replace or delete it with `vaultaire user policy {name}`"
        )))
    }

    async fn set(self, caller: &Caller, mut groups: Groups, policies: Names) -> Result<(), Error> {
        for name in &policies {
            policies::ensure_stored(caller, &mut groups, name).await?;
        }

        match self {
            Self::User(user) => {
                let mut wanted = user.groups.clone();
                wanted.retain(|group| documents::policy_of(group).is_none());
                wanted.extend(policies.iter().map(|name| documents::group_of(name)));
                users::set_groups(caller, *user, wanted).await
            }
            Self::Group { name, settings } => {
                groups.configure(caller, &name, &GroupSettings { policies, ..settings }).await
            }
        }
    }
}

/// `mc` takes this code for a success, so that scripts can run again.
fn already_applied() -> Error {
    let message = "The specified policy change is already in effect.".to_owned();
    Error::foreign("XMinioAdminPolicyChangeAlreadyApplied", StatusCode::BAD_REQUEST, Some(message))
}
