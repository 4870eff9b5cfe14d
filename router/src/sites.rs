//! The router's interface to site replication, by which clusters (*sites*) share their buckets and identities. The
//! calls of other sites are passed to the node, which alone can decrypt them.

use std::fmt::Debug;

use async_trait::async_trait;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::SITES_LEVEL;
use vaultaire_proto::region::RegionAnswer;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::RULE_PREFIX;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::membership::{KEY_PREFIX, SiteView};
use vaultaire_proto::{Catalog, CatalogError, Consistency};

use crate::access::rules;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

#[async_trait]
pub trait Sites: Send + Sync + Debug {
    /// Answers a call that was signed with this key. It decides what the key may ask for.
    async fn answer(&self, access_key: &str, encrypted: &[u8]) -> Result<Vec<u8>, Error>;
}

pub async fn answer(ctx: &Context, call: &Call, encrypted: &[u8]) -> Result<RegionAnswer, Error> {
    let sites = ctx.settings.sites.as_ref().ok_or_else(|| Error::new(Code::NotImplemented))?;
    let encrypted = sites.answer(&call.identity.access_key, encrypted).await?;
    Ok(RegionAnswer::Site { encrypted })
}

/// Whether the bucket replicates between sites now.
pub async fn shares(ctx: &Context, bucket: &Bucket) -> Result<bool, Error> {
    if !bucket.rules.has_site_replicas {
        return Ok(false);
    }

    let outgoing = rules::extras(ctx, bucket.id).await?.replication.rules;
    Ok(outgoing.iter().any(|rule| rule.id.starts_with(RULE_PREFIX)))
}

/// This cluster's membership, and the entries of all sites. Empty: it is not a site.
pub async fn members(catalog: &dyn Catalog) -> Result<SiteView, CatalogError> {
    if queries::cluster_status(catalog, Consistency::Stale).await?.command_level < SITES_LEVEL {
        return Ok(SiteView::default());
    }
    queries::sites(catalog, Consistency::Stale, SiteQuery::Members).await
}

/// Whether an unknown access key was that of a site.
pub async fn was_removed(catalog: &dyn Catalog, access_key: &str) -> Result<bool, CatalogError> {
    if !access_key.starts_with(KEY_PREFIX) {
        return Ok(false);
    }

    let membership = members(catalog).await?.membership;
    Ok(membership.is_some_and(|own| own.removed_keys.iter().any(|key| key == access_key)))
}
