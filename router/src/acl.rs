//! Access control lists (ACLs), for buckets whose Object Ownership setting enables them. This file parses them
//! from headers and XML, formats them as S3 does, and tells `access` which actions they allow.

use http::HeaderMap;
use s3s::dto;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::guards::{Acl, Grant, Grantee, Permission};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_proto::{Consistency, UserId};

use crate::access::grants::{self, CANNED, GRANTS};
use crate::access::rules;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

pub const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
pub const SIGNERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";

/// The owner and the ACL of a new object.
#[derive(Debug)]
pub struct NewOwner {
    pub owner: UserId,
    pub acl: Option<Acl>,
}

pub fn permission_name(permission: Permission) -> &'static str {
    match permission {
        Permission::Read => dto::Permission::READ,
        Permission::Write => dto::Permission::WRITE,
        Permission::ReadAcl => dto::Permission::READ_ACP,
        Permission::WriteAcl => dto::Permission::WRITE_ACP,
        Permission::FullControl => dto::Permission::FULL_CONTROL,
    }
}

/// The owner and the ACL of an object that the request writes.
pub async fn of_new(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<NewOwner, Error> {
    if !grants::are_enabled(ctx, bucket) {
        refuse_effect(&call.headers)?;
        return Ok(NewOwner { owner: bucket.owner, acl: None });
    }
    let gives_all = call.header(CANNED) == Some("bucket-owner-full-control");
    let owner = match grants::ownership(ctx, bucket) {
        ObjectOwnership::BucketOwnerPreferred if gives_all => bucket.owner,
        _ => call.identity.user.unwrap_or(bucket.owner),
    };
    let owner = with_current_owner(ctx, bucket, owner, None).await?.0;

    let acl = of_headers(ctx, &call.headers, owner, bucket.owner).await?;
    refuse_public(ctx, bucket, acl.as_ref()).await?;
    refuse_former_owners(ctx, bucket, acl.as_ref()).await?;
    Ok(NewOwner { owner, acl })
}

/// The owner and the ACL of an object, with the bucket's owner in the place of its former owners.
pub async fn with_current_owner(
    ctx: &Context,
    bucket: &Bucket,
    owner: UserId,
    mut acl: Option<Acl>,
) -> Result<(UserId, Option<Acl>), Error> {
    let rules = rules::of(ctx, bucket).await?;
    let successor = |user| if rules.former_owners.contains(&user) { bucket.owner } else { user };

    for grant in acl.iter_mut().flat_map(|acl| &mut acl.grants) {
        if let Grantee::User(user) = &mut grant.grantee {
            *user = successor(*user);
        }
    }
    Ok((successor(owner), acl))
}

/// Refuses an object ACL with a grant that would have no effect.
pub async fn refuse_former_owners(
    ctx: &Context,
    bucket: &Bucket,
    acl: Option<&Acl>,
) -> Result<(), Error> {
    let Some(acl) = acl else { return Ok(()) };
    let rules = rules::of(ctx, bucket).await?;
    let is_granted =
        |user: &UserId| acl.grants.iter().any(|one| one.grantee == Grantee::User(*user));

    if rules.former_owners.iter().any(is_granted) {
        return Err(Error::with(
            Code::InvalidArgument,
            "Object ACLs cannot grant access to a former owner of the bucket. Use a bucket policy.",
        ));
    }
    Ok(())
}

/// Refuses ACL headers that would be ignored because ACLs are disabled.
pub fn refuse_effect(headers: &HeaderMap) -> Result<(), Error> {
    match grants::has_effect(headers) {
        false => Ok(()),
        true => Err(Error::new(Code::AccessControlListNotSupported)),
    }
}

/// Whether headers name an ACL, even `private`.
pub fn is_named(headers: &HeaderMap) -> bool {
    headers.contains_key(CANNED) || grants::has_effect(headers)
}

/// Refuses a public ACL if the bucket's Block Public Access settings forbid it.
pub async fn refuse_public(ctx: &Context, bucket: &Bucket, acl: Option<&Acl>) -> Result<(), Error> {
    if !acl.is_some_and(Acl::is_public) {
        return Ok(());
    }
    match rules::of(ctx, bucket).await?.public_access.block_acls {
        false => Ok(()),
        true => Err(Error::with(
            Code::AccessDenied,
            "Access Denied: the bucket's public access block refuses public ACLs.",
        )),
    }
}

/// The ACL that headers ask for: a canned one, or individual grants.
pub async fn of_headers(
    ctx: &Context,
    headers: &HeaderMap,
    owner: UserId,
    bucket_owner: UserId,
) -> Result<Option<Acl>, Error> {
    let mut grants = Vec::new();
    for (name, permission) in GRANTS {
        let Some(value) = headers.get(name) else { continue };
        let text = value.to_str().unwrap_or("\u{fffd}");
        for grantee in text.split(',') {
            grants.push(Grant { grantee: written(ctx, name, grantee.trim()).await?, permission });
        }
    }
    let canned = headers.get(CANNED).map(|value| value.to_str().unwrap_or("\u{fffd}"));
    match canned {
        Some(_) if !grants.is_empty() => Err(Error::with(
            Code::InvalidRequest,
            "Specifying both Canned ACLs and Header Grants is not allowed",
        )),
        Some(name) => canned_acl(name, owner, bucket_owner).map(Some),
        None if grants.is_empty() => Ok(None),
        None => bounded(grants).map(Some),
    }
}

fn canned_acl(name: &str, owner: UserId, bucket_owner: UserId) -> Result<Acl, Error> {
    let mut acl = Acl::private(owner);
    let (grantee, permissions) = match name {
        "private" => return Ok(acl),
        "public-read" => (Grantee::Everyone, [Permission::Read].as_slice()),
        "public-read-write" => {
            (Grantee::Everyone, [Permission::Read, Permission::Write].as_slice())
        }
        "authenticated-read" => (Grantee::Signers, [Permission::Read].as_slice()),
        "bucket-owner-read" if owner == bucket_owner => return Ok(acl),
        "bucket-owner-full-control" if owner == bucket_owner => return Ok(acl),
        "bucket-owner-read" => (Grantee::User(bucket_owner), [Permission::Read].as_slice()),
        "bucket-owner-full-control" => {
            (Grantee::User(bucket_owner), [Permission::FullControl].as_slice())
        }
        "aws-exec-read" | "log-delivery-write" => {
            return Err(Error::with(
                Code::NotImplemented,
                format!("{CANNED}: {name} applies only to AWS services. Nothing was done."),
            ));
        }
        _ => {
            return Err(Error::argument(
                CANNED,
                "is not a canned ACL, such as private or public-read",
            ));
        }
    };
    acl.grants
        .extend(permissions.iter().map(|permission| Grant { grantee, permission: *permission }));
    Ok(acl)
}

/// Reads `id="11"`, `uri="http://…"` or `emailAddress="…"`.
async fn written(ctx: &Context, name: &'static str, text: &str) -> Result<Grantee, Error> {
    let (kind, value) = text.split_once('=').unwrap_or((text, ""));
    let value = value.trim().trim_matches('"');
    match kind.trim() {
        "id" => user(ctx, value).await,
        "uri" => group(value),
        "emailAddress" => Err(Error::new(Code::UnresolvableGrantByEmailAddress)),
        _ => Err(Error::argument(name, "lists grantees such as id=\"11\" or uri=\"…\"")),
    }
}

async fn user(ctx: &Context, id: &str) -> Result<Grantee, Error> {
    let invalid = || Error::with(Code::InvalidArgument, "Invalid id: no user has it.");
    let id = UserId(id.parse().map_err(|_| invalid())?);
    let user = queries::user(&*ctx.catalog, Consistency::Linearizable, id).await?;
    user.map(|_| Grantee::User(id)).ok_or_else(invalid)
}

fn group(uri: &str) -> Result<Grantee, Error> {
    match uri {
        EVERYONE => Ok(Grantee::Everyone),
        SIGNERS => Ok(Grantee::Signers),
        _ => Err(Error::with(Code::InvalidArgument, "Invalid group uri")),
    }
}

fn bounded(grants: Vec<Grant>) -> Result<Acl, Error> {
    match grants.len() > Acl::GRANTS_MAX {
        true => Err(Error::with(Code::InvalidArgument, "An ACL has 100 grants at most.")),
        false => Ok(Acl { grants }),
    }
}

/// Parses the XML of an ACL. It cannot change the owner.
pub async fn of_xml(
    ctx: &Context,
    policy: dto::AccessControlPolicy,
    owner: UserId,
) -> Result<Acl, Error> {
    let named = policy.owner.and_then(|owner| owner.id);
    if named.is_some_and(|named| named != owner.to_string()) {
        return Err(Error::with(
            Code::AccessDenied,
            "Access Denied: an ACL cannot change the owner.",
        ));
    }
    let mut grants = Vec::new();
    for grant in policy.grants.unwrap_or_default() {
        let (Some(grantee), Some(permission)) = (grant.grantee, grant.permission) else {
            return Err(Error::new(Code::MalformedACLError));
        };
        let permission = match permission.as_str() {
            "READ" => Permission::Read,
            "WRITE" => Permission::Write,
            "READ_ACP" => Permission::ReadAcl,
            "WRITE_ACP" => Permission::WriteAcl,
            "FULL_CONTROL" => Permission::FullControl,
            _ => return Err(Error::new(Code::MalformedACLError)),
        };
        let grantee = match (&grantee.id, &grantee.uri, &grantee.email_address) {
            (Some(id), ..) => user(ctx, id).await?,
            (_, Some(uri), _) => group(uri)?,
            (.., Some(_)) => return Err(Error::new(Code::UnresolvableGrantByEmailAddress)),
            (None, None, None) => return Err(Error::new(Code::MalformedACLError)),
        };
        grants.push(Grant { grantee, permission });
    }
    bounded(grants)
}

/// The ACL's grants as S3 shows them, groups first.
pub async fn shown(ctx: &Context, acl: &Acl) -> Result<Vec<dto::Grant>, Error> {
    let (mut groups, mut users) = (Vec::new(), Vec::new());
    for grant in &acl.grants {
        let permission = dto::Permission::from_static(permission_name(grant.permission));
        let group = |uri: &str| dto::Grantee {
            display_name: None,
            email_address: None,
            id: None,
            type_: dto::Type::from_static(dto::Type::GROUP),
            uri: Some(uri.to_owned()),
        };
        let (list, grantee) = match grant.grantee {
            Grantee::Everyone => (&mut groups, group(EVERYONE)),
            Grantee::Signers => (&mut groups, group(SIGNERS)),
            Grantee::User(id) => {
                let dto::Owner { display_name, id } = owner(ctx, id).await?;
                let type_ = dto::Type::from_static(dto::Type::CANONICAL_USER);
                let user = dto::Grantee { display_name, email_address: None, id, type_, uri: None };
                (&mut users, user)
            }
        };
        list.push(dto::Grant { grantee: Some(grantee), permission: Some(permission) });
    }
    groups.append(&mut users);
    Ok(groups)
}

/// A user as S3 shows owners: the id in decimal, and the name.
pub async fn owner(ctx: &Context, user: UserId) -> Result<dto::Owner, Error> {
    // Only a name is shown and no access right depends on it, so a stale row will do.
    let name = queries::user(&*ctx.catalog, Consistency::Stale, user).await?.map(|user| user.name);
    Ok(dto::Owner {
        display_name: Some(name.unwrap_or_else(|| user.to_string())),
        id: Some(user.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::headers;

    const ANN: UserId = UserId(1);
    const BOB: UserId = UserId(2);

    #[test]
    fn canned_lists_give_what_they_are_called() {
        use Permission::{FullControl, Read, Write};
        for (name, everyone, signer, bucket_owner) in [
            ("private", [false; 3], [false; 3], [false; 3]),
            ("public-read", [true, false, false], [true, false, false], [true, false, false]),
            ("public-read-write", [true, true, false], [true, true, false], [true, true, false]),
            ("authenticated-read", [false; 3], [true, false, false], [true, false, false]),
            ("bucket-owner-read", [false; 3], [false; 3], [true, false, false]),
            ("bucket-owner-full-control", [false; 3], [false; 3], [true; 3]),
        ] {
            let acl = canned_acl(name, ANN, BOB).unwrap();
            let given = |user| {
                [Read, Write, FullControl].map(|wanted| grants::allows(&acl, user, wanted, false))
            };
            assert_eq!(given(None), everyone, "{name}");
            assert_eq!(given(Some(UserId(3))), signer, "{name}");
            assert_eq!(given(Some(BOB)), bucket_owner, "{name}");
            assert_eq!(given(Some(ANN)), [true; 3], "{name}");
            assert!(!grants::allows(&acl, None, Read, true), "{name} behind a public access block");
        }
        assert_eq!(canned_acl("open", ANN, BOB).unwrap_err().code(), "InvalidArgument");
    }

    #[test]
    fn where_lists_do_not_count_only_idle_ones_are_accepted() {
        for (name, value, is_idle) in [
            ("x-amz-acl", "private", true),
            ("x-amz-acl", "bucket-owner-full-control", true),
            ("x-amz-acl", "public-read", false),
            ("x-amz-grant-read", "id=1", false),
            ("x-amz-meta-acl", "public-read", true),
        ] {
            assert_eq!(refuse_effect(&headers(&[(name, value)])).is_ok(), is_idle, "{value}");
        }
    }
}
