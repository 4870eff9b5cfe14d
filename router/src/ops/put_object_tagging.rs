//! PutObjectTagging: replaces the tags of a version. DeleteObjectTagging shares the commit.

use http::StatusCode;
use vaultaire_proto::Operation;
use vaultaire_proto::row::{Bucket, Versioning};

use crate::access::{self, Wanted};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::lookup::{self, Manifest};
use crate::reply::{self, Reply};
use crate::tags::{self, Tagged, Tagging};
use crate::{headers, local_call, query};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let Tagging(tag_set) = xml::required(ctx, &mut call).await?;
    set(ctx, &call, &bucket, tags::of_xml(tag_set, Tagged::Object)?).await
}

/// Sets the tags, and names the tagged version in the response.
pub async fn set(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    tags: Vec<(String, String)>,
) -> Result<Reply, Error> {
    let before = version_id(ctx, call, bucket).await;
    commit_tags(ctx, call, bucket, tags).await?;

    // The commit does not report its version, so none is named if the object was replaced meanwhile.
    let mut answer = reply::empty(StatusCode::OK);
    if let Some(id) = before
        && version_id(ctx, call, bucket).await.as_ref() == Some(&id)
    {
        reply::set_header(&mut answer, headers::VERSION_ID, id);
    }

    Ok(answer)
}

/// The version that the request refers to at the moment, if S3 shows its ID.
async fn version_id(ctx: &Context, call: &Call, bucket: &Bucket) -> Option<String> {
    if bucket.versioning == Versioning::Off {
        return None;
    }

    if let Some(named) = call.query.get("versionId") {
        return Some(named.to_owned());
    }

    let key = call.object_key().ok()?;
    let current = lookup::unauthorized_version(ctx, bucket, key, None, Manifest::LeaveOut).await;
    Some(current.ok()?.shown_id())
}

async fn commit_tags(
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
        if_source: local_call::if_source(call),
    });

    match committed.await {
        Ok(_) => Ok(()),
        Err(error) => Err(access::hide_absence(ctx, bucket, Wanted::of(call), error).await),
    }
}
