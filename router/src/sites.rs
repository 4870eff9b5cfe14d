//! Site replication in the S3 service. Calls go to the node, which alone can decrypt them.

use std::fmt::Debug;

use async_trait::async_trait;
use vaultaire_proto::region::RegionAnswer;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::site::membership::RULE_PREFIX;

use crate::access::rules;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

#[async_trait]
pub trait Sites: Send + Sync + Debug {
    /// Answers a call that was signed with this key. It decides what the key may ask for.
    async fn answer(&self, access_key: &str, sealed: &[u8]) -> Result<Vec<u8>, Error>;
}

pub async fn answer(ctx: &Context, call: &Call, sealed: &[u8]) -> Result<RegionAnswer, Error> {
    let sites = ctx.settings.sites.as_ref().ok_or_else(|| Error::new(Code::NotImplemented))?;
    let sealed = sites.answer(&call.identity.access_key, sealed).await?;
    Ok(RegionAnswer::Site { sealed })
}

/// Whether the bucket replicates between sites now.
pub async fn shares(ctx: &Context, bucket: &Bucket) -> Result<bool, Error> {
    if !bucket.rules.has_site_replicas {
        return Ok(false);
    }

    let outgoing = rules::extras(ctx, bucket.id).await?.replication.rules;
    Ok(outgoing.iter().any(|rule| rule.id.starts_with(RULE_PREFIX)))
}
