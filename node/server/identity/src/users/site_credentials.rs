//! Protects the access key and user with which another site (a cluster in site replication) signs its requests
//! here. Without them, that site would keep serving clients, but receive no revocations. They are deleted when the
//! site is removed.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::command::identity::{ChangeIdentity, IdentityChange};
use vaultaire_proto::region::REMOTE_POLICY;
use vaultaire_proto::row::identity::Entity;
use vaultaire_proto::row::replication::USER_PREFIX;
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::KEY_PREFIX;
use vaultaire_proto::{Catalog, Consistency, Operation};
use vaultaire_router::sites;

/// Refuses a change that could take permissions from a joined site.
pub async fn check(
    catalog: &dyn Catalog,
    entity: &Entity,
    operation: &Operation,
) -> Result<(), Error> {
    let Some(site) = site_of(catalog, entity).await? else { return Ok(()) };
    if is_harmless(catalog, operation).await? {
        return Ok(());
    }

    let mut message = format!(
        "nothing was changed, because site {site} needs these credentials to replicate objects and \
         revocations. To end its access, run `vaultaire site remove {site}`. To keep a bucket from \
         replicating, run `vaultaire site bucket BUCKET --exclude`"
    );
    if matches!(operation, Operation::ChangeUserRules(_)) {
        message.push_str(". Its user can only be given this policy, and then no groups: ");
        message.push_str(&compact(REMOTE_POLICY));
    }
    Err(Error::Unmet(message))
}

async fn site_of(catalog: &dyn Catalog, entity: &Entity) -> Result<Option<String>, Error> {
    let (Entity::Key(name) | Entity::User(name)) = entity else { return Ok(None) };
    if !name.starts_with(KEY_PREFIX) && !name.starts_with(USER_PREFIX) {
        return Ok(None);
    }

    let view = sites::members(catalog).await?;
    let Some(own) = view.membership else { return Ok(None) };
    let found = view.entries.iter().filter_map(SiteEntry::member).find(|site| {
        *name == site.access_key || name.strip_prefix(USER_PREFIX) == Some(site.name.as_str())
    });
    Ok(found.filter(|site| site.name != own.name && !site.is_pending).map(|site| site.name))
}

/// Changes that return to the defaults stay possible, since the credentials may be restricted already.
async fn is_harmless(catalog: &dyn Catalog, operation: &Operation) -> Result<bool, Error> {
    let is_default = |policy: &str| compact(policy) == compact(REMOTE_POLICY);

    Ok(match operation {
        Operation::ChangeIdentity(ChangeIdentity { change, .. }) => !matches!(
            change,
            IdentityChange::DeleteUser { .. }
                | IdentityChange::SetUserStatus { is_disabled: true, .. }
                | IdentityChange::SetKeyStatus { is_inactive: true, .. }
        ),
        Operation::ChangeUserRules(UserRulesChange::UserPolicy { policy, .. }) => {
            is_default(policy)
        }
        Operation::ChangeUserRules(UserRulesChange::UserGroups { user, groups }) => {
            let (rules, _) = queries::user_rules(catalog, Consistency::Linearizable, *user).await?;
            groups.is_empty() && is_default(&rules.policy)
        }
        _ => false,
    })
}

fn compact(policy: &str) -> String {
    policy.split_whitespace().collect()
}
