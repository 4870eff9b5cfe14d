//! Reads *originals*: the objects of a migrating bucket whose data is still in the source bucket.

use vaultaire_proto::object::Version;
use vaultaire_proto::state::pending_write_back::needs_write_back;

use crate::access::{self, Wanted};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::operation::S3Operation;
use crate::ops::get_object_tagging;
use crate::reply::Reply;

const TAG_COUNT: &str = "x-amz-tagging-count";

pub async fn read_original(
    ctx: &Context,
    call: &mut Call,
    original: &Version,
) -> Result<Reply, Error> {
    if needs_write_back(original) && call.operation == S3Operation::GetObjectTagging {
        let bucket = access::bucket(ctx, call).await?;
        access::check(ctx, &bucket, Wanted::of(call).on_version(Some(original))).await?;
        return get_object_tagging::show(&bucket, original);
    }
    let mut reply = super::read(ctx, call, Some(original)).await?;
    if needs_write_back(original) {
        match original.attributes.tags.len() {
            0 => reply.headers_mut().remove(TAG_COUNT),
            count => reply.headers_mut().insert(TAG_COUNT, count.into()),
        };
    }
    Ok(reply)
}
