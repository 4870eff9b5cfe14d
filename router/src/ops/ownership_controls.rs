//! A bucket's Object Ownership setting, which decides who owns objects that other users write and whether ACLs are
//! enabled: PutBucketOwnershipControls, GetBucketOwnershipControls and DeleteBucketOwnershipControls.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::object::guards::Acl;
use vaultaire_proto::row::rules::ObjectOwnership;

use crate::access::{self, grants, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit;
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let (ownership, status) = match call.operation {
        S3Operation::PutBucketOwnershipControls => {
            let asked: dto::OwnershipControls = xml::required(ctx, &mut call).await?;
            let [rule] = asked.rules.as_slice() else { return Err(Error::new(Code::MalformedXML)) };
            let ownership = parse(rule.object_ownership.as_str());
            (ownership.ok_or_else(|| Error::new(Code::MalformedXML))?, StatusCode::OK)
        }
        S3Operation::DeleteBucketOwnershipControls => {
            (ObjectOwnership::Deleted, StatusCode::NO_CONTENT)
        }
        _ => {
            return match name(grants::ownership(ctx, &bucket)) {
                Some(name) => Ok(shown(name)),
                None => {
                    let error = Error::new(Code::OwnershipControlsNotFoundError);
                    Err(error.detail("BucketName", bucket.name.as_str()))
                }
            };
        }
    };
    if ownership == ObjectOwnership::BucketOwnerEnforced {
        let list = rules::extras(ctx, bucket.id).await?.acl;
        if list.is_some_and(|list| list != Acl::private(bucket.owner)) {
            return Err(Error::new(Code::InvalidBucketAclWithObjectOwnership));
        }
    }
    if !bucket_policy::is_redundant(&bucket, bucket.rules.ownership == Some(ownership)) {
        let change = BucketChange::Ownership(ownership);
        let set = Command::ChangeBucket { bucket: bucket.id, change };
        if grants::ownership(ctx, &bucket) == ownership && !commit::can_store_rules(ctx).await? {
            return Ok(reply::empty(status));
        }
        bucket_policy::set_access(ctx, &call, set).await?;
    }
    Ok(reply::empty(status))
}

pub fn parse(name: &str) -> Option<ObjectOwnership> {
    Some(match name {
        "BucketOwnerEnforced" => ObjectOwnership::BucketOwnerEnforced,
        "BucketOwnerPreferred" => ObjectOwnership::BucketOwnerPreferred,
        "ObjectWriter" => ObjectOwnership::ObjectWriter,
        _ => return None,
    })
}

fn name(ownership: ObjectOwnership) -> Option<&'static str> {
    match ownership {
        ObjectOwnership::BucketOwnerEnforced => Some("BucketOwnerEnforced"),
        ObjectOwnership::BucketOwnerPreferred => Some("BucketOwnerPreferred"),
        ObjectOwnership::ObjectWriter => Some("ObjectWriter"),
        ObjectOwnership::Deleted => None,
    }
}

fn shown(ownership: &str) -> Reply {
    let mut xml = Markup::new();
    xml.open_root("OwnershipControls").open("Rule").element("ObjectOwnership", ownership);
    xml.close("Rule").close("OwnershipControls");
    reply::raw_xml(xml.finish())
}
