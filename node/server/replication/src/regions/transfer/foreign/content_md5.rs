//! Provides the `Content-MD5` with which a third-party S3 service verifies a replicated object or part.

use futures::TryStreamExt;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::object::{Body, Version};
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::region::RegionError;

use crate::regions::board::TransferOutcome;
use crate::regions::transfer::Transfer;

/// The MD5 of the blob at `place`. The version must have been read with its parts.
pub(super) async fn of(
    transfer: &Transfer,
    key: &ObjectKey,
    version: &Version,
    place: usize,
) -> Result<[u8; 16], TransferOutcome> {
    let (blob, etag) = match &version.body {
        Body::Whole(blob) => (blob, version.etag.md5),
        Body::Parts(parts) => (&parts[place].blob, parts[place].md5),
        Body::Manifest { .. } | Body::Original { .. } => return Ok(version.etag.md5),
    };

    match blob.content_md5() {
        Some(md5) => Ok(md5),
        None if version.is_kms_replica() => compute(transfer, key, version, place).await,
        None => Ok(etag),
    }
}

async fn compute(
    transfer: &Transfer,
    key: &ObjectKey,
    version: &Version,
    place: usize,
) -> Result<[u8; 16], TransferOutcome> {
    let stream = transfer.reader.replica_blob(transfer.bucket, key, version, place);
    let mut stream =
        stream.map_err(|error| TransferOutcome::Refused(error.message().to_owned()))?;

    let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
    let unreadable = |error| transfer.outcome(RegionError::Unreadable(error));
    while let Some(chunk) = stream.try_next().await.map_err(unreadable)? {
        digests.update(&chunk);
    }
    Ok(digests.finish().md5.unwrap_or_default())
}
