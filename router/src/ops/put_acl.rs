//! PutBucketAcl and PutObjectAcl. If ACLs are disabled by Object Ownership, an ACL that gives the owner full control
//! succeeds and changes nothing, and any other is refused, as at AWS.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::command::changes::{BucketChange, Guard, SetGuard};
use vaultaire_proto::object::guards::Acl;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{Operation, UserId};

use crate::access::{self, grants};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::Manifest;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};
use crate::{acl, query, regions};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let mut owner = bucket.owner;
    let mut is_plain_replica = false;
    if call.key.is_some() {
        let version = access::object::named(ctx, &call, &bucket, Manifest::LeaveOut).await?;
        owner = acl::with_current_owner(ctx, &bucket, version.owner, None).await?.0;
        is_plain_replica = version.replication.status == ReplicationStatus::Replica
            && version.attributes.guards.acl.is_none();
    }
    let policy: Option<dto::AccessControlPolicy> = xml::read(ctx, &mut call).await?;
    if !grants::are_enabled(ctx, &bucket) {
        require_owner_only_acl(&call, policy, &bucket)?;
        if call.key.is_none() && !bucket_policy::is_redundant(&bucket, true) {
            let set =
                Operation::ChangeBucket { bucket: bucket.id, change: BucketChange::Acl(None) };
            bucket_policy::set_access(ctx, &call, set).await?;
        }
        return Ok(reply::empty(StatusCode::OK));
    }
    if is_plain_replica && regions::is_shared_with_sites(ctx, &bucket).await? {
        return Err(Error::with(
            Code::InvalidRequest,
            "This version was written at another site, and object ACLs do not replicate. Set its ACL at that site, or use a bucket policy, which applies at all sites.",
        ));
    }
    let list = asked(ctx, &call, policy, owner, &bucket).await?;
    acl::refuse_public(ctx, &bucket, Some(&list)).await?;
    // The default is not stored.
    let list = (list != Acl::private(owner)).then_some(list);
    if call.key.is_none() {
        let change = BucketChange::Acl(list);
        let set = Operation::ChangeBucket { bucket: bucket.id, change };
        bucket_policy::set_access(ctx, &call, set).await?;
        return Ok(reply::empty(StatusCode::OK));
    }

    acl::refuse_former_owners(ctx, &bucket, list.as_ref()).await?;
    let version = query::version(call.query.get("versionId"))?;
    let command = ObjectCommand::of(&call, &bucket, call.object_key()?);
    commit::on_object(ctx, command, |target| {
        let guard = Guard::Acl(list.clone());
        Operation::SetGuard(SetGuard { target, version, bypasses_governance: false, guard })
    })
    .await?;
    Ok(reply::empty(StatusCode::OK))
}

async fn asked(
    ctx: &Context,
    call: &Call,
    policy: Option<dto::AccessControlPolicy>,
    owner: UserId,
    bucket: &Bucket,
) -> Result<Acl, Error> {
    let in_headers = acl::of_headers(ctx, &call.headers, owner, bucket.owner).await?;
    match (in_headers, policy) {
        (Some(list), None) => Ok(list),
        (None, Some(policy)) => acl::of_xml(ctx, policy, owner).await,
        (Some(_), Some(_)) => Err(Error::with(
            Code::UnexpectedContent,
            "This request does not support content: the ACL is in its headers already.",
        )),
        (None, None) => Err(no_list()),
    }
}

fn no_list() -> Error {
    Error::with(Code::InvalidRequest, "Send x-amz-acl, or an access control policy.")
}

fn require_owner_only_acl(
    call: &Call,
    policy: Option<dto::AccessControlPolicy>,
    bucket: &Bucket,
) -> Result<(), Error> {
    acl::refuse_effect(&call.headers)?;
    let Some(policy) = policy else {
        return if call.headers.contains_key("x-amz-acl") { Ok(()) } else { Err(no_list()) };
    };
    let grants = policy.grants.unwrap_or_default();
    let owner = bucket.owner.to_string();
    match !grants.is_empty() && grants.iter().all(|grant| gives_owner_all(grant, &owner)) {
        true => Ok(()),
        false => Err(Error::new(Code::AccessControlListNotSupported)),
    }
}

fn gives_owner_all(grant: &dto::Grant, owner: &str) -> bool {
    let grantee = grant.grantee.as_ref().and_then(|grantee| grantee.id.as_deref());
    let permission = grant.permission.as_ref().map(dto::Permission::as_str);
    grantee == Some(owner) && permission == Some(dto::Permission::FULL_CONTROL)
}
