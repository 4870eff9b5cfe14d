//! Reads whole catalog tables of identities, such as all users, page by page.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries::{self, PAGE};
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::row::identity::{ChangeRecord, SsoAccount, SsoBinding};
use vaultaire_proto::row::{AccessKey, User};
use vaultaire_proto::{Catalog, CatalogError, Consistency, UserId};

const FRESH: Consistency = Consistency::Linearizable;

const PAGES_MAX: usize = 1000;

/// All users in order of creation, including the internal users of roles.
pub async fn users(catalog: &dyn Catalog) -> Result<Vec<User>, Error> {
    all("users", |last: Option<User>| queries::users(catalog, FRESH, last.map(|row| row.id), PAGE))
        .await
}

pub async fn keys(catalog: &dyn Catalog, user: Option<UserId>) -> Result<Vec<AccessKey>, Error> {
    let page = |last: Option<AccessKey>| {
        queries::access_keys(catalog, FRESH, user, last.map(|row| row.access_key), PAGE)
    };
    all("access keys", page).await
}

/// All SSO accounts, including those of deleted users. A gateway can read them only once all nodes are upgraded.
pub async fn sso_accounts(catalog: &dyn Catalog) -> Result<BTreeMap<UserId, SsoAccount>, Error> {
    let page = |last: Option<SsoBinding>| {
        queries::sso_bindings(catalog, FRESH, last.map(|row| row.account), PAGE)
    };
    Ok(all("SSO accounts", page).await?.into_iter().map(|row| (row.user, row.account)).collect())
}

pub async fn change_records(catalog: &dyn Catalog) -> Result<Vec<ChangeRecord>, Error> {
    if !queries::knows(catalog, IDENTITY_LEVEL).await? {
        return Ok(Vec::new());
    }

    let page = |last: Option<ChangeRecord>| {
        queries::change_records(catalog, FRESH, last.map(|row| row.entity), PAGE)
    };
    all("change records", page).await
}

async fn all<Row: Clone, Page>(
    what: &str,
    page_after: impl Fn(Option<Row>) -> Page,
) -> Result<Vec<Row>, Error>
where
    Page: Future<Output = Result<Vec<Row>, CatalogError>>,
{
    let mut rows = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = page_after(rows.last().cloned()).await?;
        let is_last = page.len() < PAGE;
        rows.extend(page);
        if is_last {
            return Ok(rows);
        }
    }
    Err(Error::Unmet(format!("the cluster has more than {} {what}", PAGES_MAX * PAGE)))
}
