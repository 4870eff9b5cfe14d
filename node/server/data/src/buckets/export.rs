//! The admin calls behind `vaultaire bucket export`: list a bucket's objects, and stream their data as a GET returns
//! it.

use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::mpsc;
use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::{Consistency, ObjectKey, Rejection};
use vaultaire_router::reader::OpenObject;
use vaultaire_runtime::admin::{
    ListKeyVersionsRequest, ListKeyVersionsResponse, ListObjectsRequest, ListObjectsResponse,
    ObjectHeader, ObjectSummary, ReadObjectRequest, ReadObjectResponse,
};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::buckets::BucketsContext;
use crate::buckets::object_pages::ObjectPages;

/// The number and the maximum size of the messages that are buffered for a slow caller.
const MESSAGES_MAX: usize = 4;
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

handlers! {
    context: BucketsContext;
    ListObjectsRequest => list, reads;
    ListKeyVersionsRequest => list_versions, reads;
    // This read bypasses the bucket's policies, so it is audited like a change.
    ReadObjectRequest => read, |request| Effect::on(&request.bucket).in_batches();
}

async fn read(
    ctx: &BucketsContext,
    request: ReadObjectRequest,
) -> Result<Answers<ReadObjectResponse>, Error> {
    let opened = open(ctx, &request).await?;
    Ok(streams::start(&ctx.stop, MESSAGES_MAX, move |answers| send(request.key, opened, answers)))
}

async fn list(
    ctx: &BucketsContext,
    request: ListObjectsRequest,
) -> Result<ListObjectsResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let mut pages = ObjectPages::new(bucket.id, request.prefix).after(request.page_token);
    let objects = pages.next(ctx.proposer.catalog()).await?.unwrap_or_default();
    let summary = |object: vaultaire_proto::catalog::ListedObject| ObjectSummary {
        key: object.key.as_str().to_owned(),
        size_bytes: object.version.size_bytes,
        modified_at_ms: object.version.modified.0,
        etag: object.version.etag.to_string(),
    };
    Ok(ListObjectsResponse {
        next_page_token: pages.continues_after().unwrap_or_default().to_owned(),
        objects: objects.into_iter().map(summary).collect(),
    })
}

async fn list_versions(
    ctx: &BucketsContext,
    request: ListKeyVersionsRequest,
) -> Result<ListKeyVersionsResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let list = ListVersions {
        bucket: bucket.id,
        prefix: request.key.clone(),
        limit: queries::PAGE,
        ..ListVersions::default()
    };
    let page =
        queries::list_versions(ctx.proposer.catalog(), Consistency::Linearizable, list).await?;

    // A key sorts before all others that begin with it.
    let versions = page.items.into_iter().filter_map(|item| match item {
        ListItem::Entry(row) if row.key.as_str() == request.key => row.entry.object(),
        ListItem::Entry(_) | ListItem::Prefix(_) => None,
    });
    let summaries = versions.map(|version| ObjectSummary {
        key: request.key.clone(),
        size_bytes: version.size_bytes,
        modified_at_ms: version.modified.0,
        etag: version.etag.to_string(),
    });
    Ok(ListKeyVersionsResponse { versions: summaries.collect() })
}

async fn open(ctx: &BucketsContext, request: &ReadObjectRequest) -> Result<OpenObject, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let key = ObjectKey::parse(&request.key);
    let key = key.map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let opened = ctx.reader.open(&bucket, &key).await;
    opened.map_err(|error| match error.status().is_client_error() {
        true if error.code() == "NoSuchKey" => rejected(key.as_str(), Rejection::NoSuchKey),
        true => Error::Unmet(error.message().to_owned()),
        false => Error::engine("reading an object", error.message()),
    })
}

async fn send(
    key: String,
    object: OpenObject,
    answers: mpsc::Sender<Result<ReadObjectResponse, Error>>,
) -> Result<(), Error> {
    let header = |(name, value)| ObjectHeader { name, value };
    let OpenObject { size_bytes, modified, headers, mut bytes } = object;
    let first = ReadObjectResponse {
        object: Some(ObjectSummary {
            key,
            size_bytes,
            modified_at_ms: modified.0,
            etag: String::new(),
        }),
        headers: headers.into_iter().map(header).collect(),
        chunk: Bytes::new(),
    };
    // A failed send means that the caller has disconnected.
    if answers.send(Ok(first)).await.is_err() {
        return Ok(());
    }
    while let Some(chunk) = bytes.next().await {
        let mut rest = chunk?;
        while !rest.is_empty() {
            let chunk = rest.split_to(rest.len().min(CHUNK_BYTES_MAX));
            let answer = ReadObjectResponse { chunk, ..ReadObjectResponse::default() };
            if answers.send(Ok(answer)).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}
