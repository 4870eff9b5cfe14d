//! Refuses uploads that ask for MinIO's automatic extraction of tar archives, in buckets that come from another
//! store. Their applications expect the extracted files, so storing the archive must not be reported as a success.

use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_storage::extraction::HEADER;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

/// In any other bucket, the header is ordinary metadata, as in S3.
pub async fn check(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<(), Error> {
    if !call.headers.contains_key(HEADER) {
        return Ok(());
    }

    let extras = queries::bucket_extras(&*ctx.catalog, Consistency::Linearizable, bucket.id);
    if bucket.rules.adoption.is_none() && Box::pin(extras).await?.import.is_none() {
        return Ok(());
    }

    let message = format!(
        "MinIO's extraction of archives is not supported: upload each file as an object, or omit {HEADER}."
    );
    Err(Error::with(Code::NotImplemented, message))
}
