//! Checks `x-amz-mp-object-size` of a CompleteMultipartUpload that is forwarded to an adopted bucket's source bucket,
//! because the store may ignore that header.

use vaultaire_proto::Rejection;
use vaultaire_storage::provider::Provider;
use vaultaire_storage::source_bucket::uploads;

use crate::body::part_list::PartList;
use crate::body::xml;
use crate::call::Call;
use crate::error::Error;
use crate::ops::complete_multipart_upload::object_size;
use crate::source_connections::SourceConnection;
use crate::{checksum, source_errors};

pub async fn check(
    source_bucket: &SourceConnection,
    call: &Call,
    document: &[u8],
) -> Result<(), Error> {
    let Some(announced) = object_size(call)? else { return Ok(()) };
    if source_bucket.client.capabilities().provider == Provider::Amazon {
        return Ok(());
    }

    let PartList(listed) = xml::parse(checksum::unnamed_in_xml(document).as_bytes())?;
    let id = call.query.get("uploadId").unwrap_or_default();
    let stored = uploads::part_sizes(&source_bucket.client, call.object_key()?.as_str(), id).await;
    let stored = stored.map_err(source_errors::error)?;

    // The store itself reports an unknown part, or an upload that has ended.
    let total_bytes = listed
        .iter()
        .try_fold(0_u64, |sum, part| Some(sum.saturating_add(*stored.get(&part.part_number?)?)));
    if total_bytes.is_some_and(|total_bytes| total_bytes != announced) {
        return Err(Rejection::BadDigest.into());
    }
    Ok(())
}
