//! AbortMultipartUpload: removes an upload, and leaves the data of its parts to garbage collection.

use http::StatusCode;
use vaultaire_proto::Operation;

use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::reply::{self, Reply};
use crate::{access, lookup};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let id = lookup::upload_id(&call)?;
    let key = call.object_key()?;
    let command = ObjectCommand::of(&call, &bucket, key);
    commit::on_object(ctx, command, |target| Operation::AbortUpload { target, upload: id }).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}
