//! HeadBucket: whether the bucket exists and the user may use it, its region, and its *recovery point*: the time up to
//! which all writes from other regions have been replicated to it.

use http::StatusCode;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::reply::{self, Reply};
use crate::{access, regions};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let mut answer = reply::empty(StatusCode::OK);
    regions::describe_recovery_point(ctx, &bucket, answer.headers_mut()).await?;
    reply::set_header(&mut answer, "x-amz-bucket-region", bucket.region);
    reply::set_header(&mut answer, "x-amz-access-point-alias", "false");
    Ok(answer)
}
