//! Refuses to recover a deleted bucket under a new name if a policy that restricts some identity would then no longer
//! apply to it.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::role;
use vaultaire_proto::site::policy::renaming::missing_resources;
use vaultaire_proto::{BucketName, Catalog};

use crate::sites::entries::FRESH;

const HOLDERS_SHOWN: usize = 10;

pub async fn check(
    catalog: &dyn Catalog,
    former: &BucketName,
    new: &BucketName,
) -> Result<(), Error> {
    let mut affected = Vec::new();
    visit_policies(catalog, |holder, policy| {
        let missing = missing_resources(policy, former.as_str(), new.as_str());
        if !missing.is_empty() {
            affected.push(format!("{holder} needs {}", missing.join(" and ")));
        }
    })
    .await?;

    let count = affected.len();
    if count == 0 {
        return Ok(());
    }

    affected.truncate(HOLDERS_SHOWN);
    Err(Error::Unmet(format!(
        "nothing was changed: {count} policy document(s) restrict access to bucket {former}, but not to bucket {new}. Add the new name to the same statements, and try again: {}",
        affected.join("; ")
    )))
}

async fn visit_policies(
    catalog: &dyn Catalog,
    mut visit: impl FnMut(String, &str),
) -> Result<(), Error> {
    for group in queries::user_groups(catalog, FRESH).await? {
        visit(format!("group {}", group.name), &group.policy);
    }

    let mut after = None;
    loop {
        let users = queries::users(catalog, FRESH, after, queries::PAGE).await?;
        let Some(last) = users.last() else { break };
        after = Some(last.id);

        for user in users {
            let (rules, _) = queries::user_rules(catalog, FRESH, user.id).await?;
            let Some(name) = role::of_user(&user.name) else {
                visit(format!("user {}", user.name), &rules.policy);
                continue;
            };

            // The user of a deleted role keeps a policy that nothing uses.
            if !queries::roles(catalog, FRESH, Some(name.to_owned())).await?.is_empty() {
                visit(format!("role {name}"), &rules.policy);
            }
        }
    }

    let mut after = None;
    loop {
        let keys = queries::access_keys(catalog, FRESH, None, after, queries::PAGE).await?;
        let Some(last) = keys.last() else { return Ok(()) };
        after = Some(last.access_key.clone());

        for key in keys {
            visit(format!("access key {}", key.access_key), &key.limits.policy);
        }
    }
}
