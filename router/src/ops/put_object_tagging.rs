//! PutObjectTagging: replaces the tags of a version. DeleteObjectTagging shares the commit.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation;
use vaultaire_proto::row::Bucket;

use crate::access::Wanted;
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::reply::{self, Reply};
use crate::tags::{self, Tagged};
use crate::{access, query};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let tagging: dto::Tagging = xml::required(ctx, &mut call).await?;
    set(ctx, &call, &bucket, tags::of_xml(tagging.tag_set, Tagged::Object)?).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Commits the tags of a version.
pub async fn set(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    tags: Vec<(String, String)>,
) -> Result<(), Error> {
    let version = query::version(call.query.get("versionId"))?;
    let key = call.object_key()?;
    let command = ObjectCommand::of(call, bucket, key);
    let committed = commit::on_object(ctx, command, |target| Operation::SetTags {
        target,
        version,
        tags: tags.clone(),
    });

    match committed.await {
        Ok(_) => Ok(()),
        Err(error) => Err(access::hide_absence(ctx, bucket, Wanted::of(call), error).await),
    }
}
