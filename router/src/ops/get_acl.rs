//! GetBucketAcl and GetObjectAcl. If ACLs are disabled by Object Ownership, the result is that the bucket's owner has
//! full control and nobody else has access.

use s3s::dto;
use vaultaire_proto::UserId;
use vaultaire_proto::object::guards::Acl;

use crate::access::{self, grants, rules};
use crate::acl;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::lookup::Manifest;
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let (owner, stored) = match call.key.is_some() {
        true => {
            let version = access::object::named(ctx, &call, &bucket, Manifest::LeaveOut).await?;
            let version = version.into_version();
            acl::with_current_owner(ctx, &bucket, version.owner, version.attributes.guards.acl)
                .await?
        }
        false => (bucket.owner, rules::extras(ctx, bucket.id).await?.acl),
    };
    let (owner, list) = match grants::are_enabled(ctx, &bucket) {
        true => (owner, stored.unwrap_or_else(|| Acl::private(owner))),
        false => (bucket.owner, Acl::private(bucket.owner)),
    };
    show(ctx, owner, &list).await
}

pub async fn show(ctx: &Context, owner: UserId, list: &Acl) -> Result<Reply, Error> {
    reply::xml(&dto::GetBucketAclOutput {
        grants: Some(acl::shown(ctx, list).await?),
        owner: Some(acl::owner(ctx, owner).await?),
    })
}
