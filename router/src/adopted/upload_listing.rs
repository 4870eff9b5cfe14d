//! Keeps the uploads of other buckets out of ListMultipartUploads on an adopted bucket. Without a prefix, a MinIO
//! source lists the uploads of all its buckets in each of them.

use futures::{StreamExt, stream};
use http::Response;
use http::header::CONTENT_LENGTH;
use vaultaire_storage::provider::Provider;
use vaultaire_storage::source_bucket::{self, AnswerBody, uploads};

use crate::call::Call;
use crate::error::Error;
use crate::error::code::Code;
use crate::source_connections::SourceConnection;
use crate::source_errors;

pub async fn confirm(
    call: &Call,
    source_bucket: &SourceConnection,
    listing: Response<AnswerBody>,
) -> Result<Response<AnswerBody>, Error> {
    // A proxy can hide that the store is MinIO.
    let may_be_minio =
        matches!(source_bucket.client.capabilities().provider, Provider::Minio | Provider::Unknown);
    let has_prefix = call.query.get("prefix").is_some_and(|prefix| !prefix.is_empty());
    if has_prefix || !may_be_minio {
        return Ok(listing);
    }

    let (mut head, body) = listing.into_parts();
    let document = source_bucket::whole(body).await.map_err(source_errors::error)?;
    let own = uploads::without_foreign(&source_bucket.client, &document)
        .await
        .map_err(source_errors::error)?;
    let own = own.ok_or_else(|| {
        let why =
            "The source's server has too many open uploads. Repeat the request with a prefix.";
        Error::with(Code::InvalidRequest, why)
    })?;

    head.headers.insert(CONTENT_LENGTH, own.len().into());
    Ok(Response::from_parts(head, stream::iter([Ok(own)]).boxed()))
}
