//! DeleteObjectTagging: removes the tags of a version.

use http::StatusCode;

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::ops::put_object_tagging;
use crate::reply::Reply;

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let mut answer = put_object_tagging::set(ctx, &call, &bucket, Vec::new()).await?;
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(answer)
}
