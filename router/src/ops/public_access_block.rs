//! A bucket's Block Public Access settings: PutPublicAccessBlock, GetPublicAccessBlock and
//! DeletePublicAccessBlock. As at AWS, all public access is blocked until the owner changes that.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation as Command;
use vaultaire_proto::row::PublicAccessBlock;

use crate::access;
use crate::access::rules;
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let (block, status) = match call.operation {
        S3Operation::PutPublicAccessBlock => {
            let asked: dto::PublicAccessBlockConfiguration = xml::required(ctx, &mut call).await?;
            let block = PublicAccessBlock {
                block_acls: asked.block_public_acls.unwrap_or(false),
                ignore_acls: asked.ignore_public_acls.unwrap_or(false),
                block_policies: asked.block_public_policy.unwrap_or(false),
                restrict_buckets: asked.restrict_public_buckets.unwrap_or(false),
                is_removed: false,
            };
            (block, StatusCode::OK)
        }
        S3Operation::DeletePublicAccessBlock => {
            (PublicAccessBlock::REMOVED, StatusCode::NO_CONTENT)
        }
        _ => {
            let block = rules::extras(ctx, bucket.id)
                .await?
                .public_access
                .unwrap_or(ctx.defaults().public_access);
            if block.is_removed {
                let error = Error::new(Code::NoSuchPublicAccessBlockConfiguration);
                return Err(error.detail("BucketName", bucket.name.as_str()));
            }
            return Ok(shown(block));
        }
    };
    let set = Command::SetPublicAccess { bucket: bucket.id, block };
    bucket_policy::set_access(ctx, &call, set).await?;
    Ok(reply::empty(status))
}

fn shown(block: PublicAccessBlock) -> Reply {
    let mut xml = Markup::new();
    xml.open_root("PublicAccessBlockConfiguration");
    for (name, value) in [
        ("BlockPublicAcls", block.block_acls),
        ("IgnorePublicAcls", block.ignore_acls),
        ("BlockPublicPolicy", block.block_policies),
        ("RestrictPublicBuckets", block.restrict_buckets),
    ] {
        xml.element(name, &value.to_string());
    }
    xml.close("PublicAccessBlockConfiguration");
    reply::raw_xml(xml.finish())
}
