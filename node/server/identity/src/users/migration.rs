//! Imports the users, groups and keys of a server that `vaultaire migrate` moves into the cluster. The caller has
//! translated their policies. `marks` identifies the entries that earlier calls have written, and `plan` decides
//! what to change. This module commits the plan one command at a time. Repeating an interrupted call completes it.

pub mod marks;
mod plan;

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::command::identity::{ChangeIdentity, IdentityChange};
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::{Entity, KeyLimits};
use vaultaire_proto::row::replication::USER_PREFIX;
use vaultaire_proto::{Operation, TimeMs, UserId};
use vaultaire_runtime::config::settings::check_chosen;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::outbound::redaction::redact_url;

use self::plan::{Plan, Step};
use crate::users::export::Identities;
use crate::users::{IdentityContext, directory, revisions, rules};

handlers! {
    context: IdentityContext;
    MigrateIdentitiesRequest => migrate, |request| {
        let subject = format!("the identities of {}", redact_url(&request.source));
        Effect::on(&subject).running_again().unless(request.validate_only)
    };
}

/// Refuses a name that a migrated user cannot have.
pub fn check_user_name(name: &str) -> Result<(), Error> {
    names::user(&format!("{}{name}", names::USERS))?;
    if name.starts_with(USER_PREFIX) {
        return Err(Error::Usage(format!("names that begin with {USER_PREFIX} are reserved")));
    }
    Ok(())
}

/// Refuses credentials that a migrated key cannot have.
pub fn check_key(key: &admin::MigratedKey) -> Result<(), Error> {
    let secret_key = Secret::new(key.secret_key.as_str());
    check_chosen(&Credentials { access_key: key.access_key.clone(), secret_key })
}

async fn migrate(
    ctx: &IdentityContext,
    request: admin::MigrateIdentitiesRequest,
) -> Result<admin::MigrateIdentitiesResponse, Error> {
    ctx.control.ensure_groups()?;
    check_request(&request)?;
    revisions::require_upgraded(ctx).await?;
    rules::check_syntax(ctx, &readable_policies(&request)).await?;

    // Read before the state, so that a change in between causes a conflict and is not overwritten.
    let records = directory::change_records(ctx.proposer.catalog()).await?;
    let mut expected: BTreeMap<Entity, u64> =
        records.into_iter().map(|record| (record.entity, record.revision)).collect();
    let here = Identities::of(ctx).await?;

    let Plan { steps, notes, blockers } = Plan::new(&request, &here);
    let changes = steps.iter().filter_map(Step::description).collect();

    if blockers.is_empty() && !request.validate_only {
        for step in &steps {
            carry_out(ctx, &request.owner, step, &mut expected).await.map_err(|error| {
                Error::Unmet(format!(
                    "the import of identities has stopped; repeat the command to resume: {error}"
                ))
            })?;
        }
    }
    Ok(admin::MigrateIdentitiesResponse { changes, notes, blockers })
}

/// The policies of the request that parse. The plan reports the others.
fn readable_policies(request: &admin::MigrateIdentitiesRequest) -> Vec<Policy> {
    let of_users = request.users.iter().map(|user| &user.policy);
    let of_groups = request.groups.iter().map(|group| &group.policy);
    let texts = request.keys.iter().map(|key| &key.policy).chain(of_users).chain(of_groups);

    texts.filter_map(|text| Policy::parse_of_user(text).ok()).collect()
}

fn check_request(request: &admin::MigrateIdentitiesRequest) -> Result<(), Error> {
    let users: BTreeSet<&String> = request.users.iter().map(|user| &user.name).collect();
    let groups: BTreeSet<&String> = request.groups.iter().map(|group| &group.name).collect();
    let is_complete = !request.source.is_empty()
        && users.contains(&request.owner)
        && request.keys.iter().all(|key| users.contains(&key.user))
        && request.users.iter().flat_map(|user| &user.groups).all(|name| groups.contains(name));
    if !is_complete {
        return Err(Error::Usage(
            "the request must name its source, and contain the owner, the user of every key and the groups of every user".to_owned(),
        ));
    }

    // The source is stored, and later plans show it.
    if request.source.contains("://") && request.source.contains(['@', '?', '#']) {
        return Err(Error::Usage(
            "the source cannot contain credentials or a query; specify only its address".to_owned(),
        ));
    }

    request.users.iter().try_for_each(|user| check_user_name(&user.name))?;
    request.groups.iter().try_for_each(|group| rules::check_group(&group.name))?;
    request.keys.iter().try_for_each(check_key)
}

/// Commits a step, unless somebody else has changed its subject since the plan was made.
async fn carry_out(
    ctx: &IdentityContext,
    owner: &str,
    step: &Step,
    expected: &mut BTreeMap<Entity, u64>,
) -> Result<(), Error> {
    let entity = step.entity();
    let revision = match expected.get(&entity).copied() {
        _ if step.creates() => 0,
        Some(revision) => revision,
        // It has not changed since the upgrade.
        None => revisions::current(ctx, &entity).await?,
    };

    let subject = step.description().unwrap_or_else(|| format!("group {owner}"));
    let command = operation(ctx, owner, step).await?.if_revision(entity.clone(), revision);
    ctx.control.propose(&subject, command).await?;

    let revision = revisions::current(ctx, &entity).await?;
    expected.insert(entity, revision);
    Ok(())
}

async fn operation(ctx: &IdentityContext, owner: &str, step: &Step) -> Result<Operation, Error> {
    Ok(match step.clone() {
        Step::CreateGroup { name, policy }
        | Step::GroupPolicy { name, policy }
        | Step::RecordExport { name, policy } => {
            Operation::ChangeUserRules(UserRulesChange::PutGroup { name, policy })
        }
        Step::CreateUser { name, policy, groups } => {
            IdentityChange::CreateUser { name, policy, groups, is_restricted: true }.into()
        }
        Step::Suspend { name, policy } | Step::UserPolicy { name, policy } => {
            let user = user_id(ctx, &name).await?;
            Operation::ChangeUserRules(UserRulesChange::UserPolicy { user, policy })
        }
        Step::UserGroups { name, groups } => {
            let user = user_id(ctx, &name).await?;
            Operation::ChangeUserRules(UserRulesChange::UserGroups { user, groups })
        }
        Step::UserStatus { name, is_disabled } => {
            let user = user_id(ctx, &name).await?;
            IdentityChange::SetUserStatus { user, is_disabled }.into()
        }
        Step::CreateKey(key) => {
            let change = IdentityChange::CreateKey { key: key_row(ctx, owner, key).await? };
            // Only an imported key may belong to a disabled user.
            let origin_time = Some(ctx.proposer.clock().wall());
            Operation::ChangeIdentity(ChangeIdentity { change, caller: String::new(), origin_time })
        }
        Step::ReplaceKey(key) => {
            IdentityChange::ReplaceKey { key: key_row(ctx, owner, key).await? }.into()
        }
        Step::KeyStatus { access_key, is_inactive } => {
            IdentityChange::SetKeyStatus { access_key, is_inactive }.into()
        }
    })
}

async fn key_row(
    ctx: &IdentityContext,
    owner: &str,
    key: admin::MigratedKey,
) -> Result<AccessKey, Error> {
    let user = user_id(ctx, &key.user).await?;
    let description = if key.is_root { marks::of_root_key(owner) } else { marks::of_key(owner) };
    let encrypted_secret =
        ctx.cipher.encrypt_secret_key(&key.access_key, &Secret::new(key.secret_key));
    let expires = (key.expires_ms > 0).then_some(TimeMs(key.expires_ms));

    Ok(AccessKey {
        access_key: key.access_key,
        user,
        encrypted_secret,
        limits: KeyLimits { expires, policy: key.policy },
        description,
        is_inactive: key.is_inactive,
        ..AccessKey::default()
    })
}

async fn user_id(ctx: &IdentityContext, name: &str) -> Result<UserId, Error> {
    names::find_user(&ctx.proposer, &format!("{}{name}", names::USERS)).await
}
