//! The tags of a bucket: PutBucketTagging, GetBucketTagging and DeleteBucketTagging.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation as Command;

use crate::access::rules;
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::reply::{self, Reply};
use crate::tags::{self, Tagged, Tagging};
use crate::{access, audit, commit};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let tags = match call.operation {
        S3Operation::GetBucketTagging => {
            let tags = rules::extras(ctx, bucket.id).await?.tags;
            if tags.is_empty() {
                let error = Error::new(Code::NoSuchTagSet);
                return Err(error.detail("BucketName", bucket.name.as_str()));
            }
            return reply::xml(&dto::GetBucketTaggingOutput { tag_set: tags::to_xml(tags) });
        }
        S3Operation::PutBucketTagging => {
            let Tagging(tag_set) = xml::required(ctx, &mut call).await?;
            tags::of_xml(tag_set, Tagged::Bucket)?
        }
        // `ops.rs` sends no other operation but the deletion here.
        _ => Vec::new(),
    };
    let set = Command::SetBucketTags { bucket: bucket.id, tags };
    commit::control(ctx, call.request_id(), audit::of_bucket(ctx, &call, set).await?).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Reads the tags of a bucket that is imported.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, Error> {
    let tagging: dto::Tagging = xml::parse(text.as_bytes())?;
    tags::of_xml(tagging.tag_set, Tagged::Bucket)
}
