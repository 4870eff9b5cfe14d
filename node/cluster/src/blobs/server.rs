//! The gRPC service that lets other nodes read, write, list and delete blobs on this node's backends.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::RwLock;
use tonic::{Request, Response, Status, Streaming};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::blobs_server::Blobs;
use vaultaire_proto::wire::v1::get_blob_part::{Head, Part};
use vaultaire_proto::wire::v1::put_blob_part::Part as PutPart;
use vaultaire_proto::{BackendId, BackendKey, TimeMs};
use vaultaire_storage::backend::{
    Backend, BlobReader, RestoreOrder, RestoreStatus, SMALL_TRANSFER_BYTES_MAX, one_chunk_stream,
};
use vaultaire_storage::error::Error;
use vaultaire_storage::registry::Registry;

use super::attributes::{attributes_from_wire, attributes_to_wire};
use super::upload::parts_to_body;
use super::{CHUNK_BYTES_MAX, is_small};
use crate::peer::pool::PeerPool;
use crate::status;

#[derive(Debug)]
pub struct OwnBackends {
    registry: Arc<Registry>,
    pool: Arc<PeerPool>,
    /// Saves a read of the tables in each transfer. A backend changes owners only after its node was removed.
    owned: RwLock<BTreeSet<BackendId>>,
}

impl OwnBackends {
    /// The registry also has backends of other nodes. The pool knows which node owns which backend.
    pub fn new(registry: Arc<Registry>, pool: Arc<PeerPool>) -> Self {
        Self { registry, pool, owned: RwLock::default() }
    }

    pub async fn put_small(&self, request: wire::PutSmallBlob) -> Result<wire::BlobStored, Status> {
        let head = request.head.unwrap_or_default();
        let backend = self.backend(head.backend)?;
        let key = parse_key(&head.key)?;
        let attributes = attributes_from_wire(head.attributes.unwrap_or_default());

        let body = one_chunk_stream(request.body);
        let stored = backend.put(&key, &attributes, head.size_hint_bytes, body).await;
        let stored = stored.map_err(|error| status::of_blobs(&error))?;
        Ok(wire::BlobStored { size_bytes: stored.size_bytes })
    }

    /// `None`: the request names no small range.
    pub async fn get_small(
        &self,
        request: wire::GetBlobRequest,
    ) -> Result<Option<wire::SmallBlob>, Status> {
        let range = request.start.zip(request.end).map(|(start, end)| start..end);
        let Some(range) = range.filter(is_small) else { return Ok(None) };
        let backend = self.backend(request.backend)?;
        let key = parse_key(&request.key)?;

        let to_status = |error: Error| status::of_blobs(&error);
        let reader = backend.get(&key, Some(range)).await.map_err(to_status)?;
        let head = Head {
            size_bytes: reader.size_bytes,
            start: reader.range.start,
            end: reader.range.end,
        };

        let body = reader.collect(SMALL_TRANSFER_BYTES_MAX).await.map_err(to_status)?;
        Ok(Some(wire::SmallBlob { head: Some(head), body }))
    }

    fn owns(&self, backend: BackendId) -> bool {
        if self.owned.read().contains(&backend) {
            return true;
        }

        let is_own = self.pool.owns(backend);
        if is_own {
            self.owned.write().insert(backend);
        }
        is_own
    }

    fn backend(&self, id: u32) -> Result<Arc<dyn Backend>, Status> {
        let found = self.registry.get(BackendId(id));
        if self.owns(BackendId(id)) {
            return found.map_err(|error| status::of_blobs(&error));
        }
        // A cloud backend has no owner. It is served only if this node reaches it directly, because
        // relayed requests could otherwise loop.
        let is_store =
            |backend: &Arc<dyn Backend>| !backend.kind().is_of_node() && !backend.is_relayed();
        found.ok().filter(is_store).ok_or_else(|| status::foreign_backend(id))
    }
}

fn parse_key(text: &str) -> Result<BackendKey, Status> {
    BackendKey::parse(text).map_err(|invalid| status::foreign_peer(&invalid.to_string()))
}

fn to_response<T>(outcome: Result<T, Error>) -> Answer<T> {
    outcome.map(Response::new).map_err(|error| status::of_blobs(&error))
}

type Answer<T> = Result<Response<T>, Status>;

type BlobParts = Pin<Box<dyn Stream<Item = Result<wire::GetBlobPart, Status>> + Send>>;

#[async_trait]
impl Blobs for OwnBackends {
    type GetStream = BlobParts;

    async fn put(
        &self,
        request: Request<Streaming<wire::PutBlobPart>>,
    ) -> Answer<wire::BlobStored> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|part| part.part);
        let Some(PutPart::Head(head)) = first else {
            return Err(status::foreign_peer("the upload stream does not begin with a header"));
        };
        let backend = self.backend(head.backend)?;
        let attributes = attributes_from_wire(head.attributes.unwrap_or_default());
        let (key, hint) = (parse_key(&head.key)?, head.size_hint_bytes);
        // If the caller disconnects, this future is dropped and the partial blob with it.
        let stored = backend.put(&key, &attributes, hint, parts_to_body(parts)).await;
        to_response(stored.map(|stored| wire::BlobStored { size_bytes: stored.size_bytes }))
    }

    async fn get(&self, request: Request<wire::GetBlobRequest>) -> Answer<BlobParts> {
        let request = request.into_inner();
        let backend = self.backend(request.backend)?;
        let range = request.start.zip(request.end).map(|(start, end)| start..end);
        let object = backend.get(&parse_key(&request.key)?, range).await;
        to_response(object.map(object_to_parts))
    }

    async fn head(&self, request: Request<wire::BlobRequest>) -> Answer<wire::BlobStored> {
        let request = request.into_inner();
        let found = self.backend(request.backend)?.head(&parse_key(&request.key)?).await;
        to_response(found.map(|info| wire::BlobStored { size_bytes: info.size_bytes }))
    }

    async fn describe(&self, request: Request<wire::BlobRequest>) -> Answer<wire::BlobDescription> {
        let request = request.into_inner();
        let found = self.backend(request.backend)?.describe(&parse_key(&request.key)?).await;
        to_response(found.map(|found| wire::BlobDescription {
            attributes: Some(attributes_to_wire(found.attributes)),
            written_ms: found.written.map(|written| written.0),
        }))
    }

    async fn delete(&self, request: Request<wire::BlobRequest>) -> Answer<wire::BlobDone> {
        let request = request.into_inner();
        let deleted = self.backend(request.backend)?.delete(&parse_key(&request.key)?).await;
        to_response(deleted.map(|()| wire::BlobDone {}))
    }

    async fn list(
        &self,
        request: Request<wire::ListBlobsRequest>,
    ) -> Answer<wire::ListBlobsResponse> {
        let request = request.into_inner();
        let after = match request.after.is_empty() {
            true => None,
            false => Some(parse_key(&request.after)?),
        };
        let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
        let backend = self.backend(request.backend)?;
        let page = backend.list(&request.prefix, after.as_ref(), limit).await;
        to_response(page.map(|listed| {
            let blobs = listed.into_iter().map(|blob| wire::list_blobs_response::Listed {
                key: blob.key.as_str().to_owned(),
                size_bytes: blob.size_bytes,
            });
            wire::ListBlobsResponse { blobs: blobs.collect() }
        }))
    }

    async fn copy(&self, request: Request<wire::CopyBlobRequest>) -> Answer<wire::BlobStored> {
        let request = request.into_inner();
        let backend = self.backend(request.backend)?;
        let attributes = attributes_from_wire(request.attributes.unwrap_or_default());
        let stored =
            backend.copy(&parse_key(&request.from)?, &parse_key(&request.to)?, &attributes).await;
        to_response(stored.map(|stored| wire::BlobStored { size_bytes: stored.size_bytes }))
    }

    async fn restore(
        &self,
        request: Request<wire::RestoreBlobRequest>,
    ) -> Answer<wire::RestoreBlobResponse> {
        let request = request.into_inner();
        let speed = match request.speed() {
            wire::RestoreSpeed::Bulk => RestoreSpeed::Bulk,
            wire::RestoreSpeed::Standard | wire::RestoreSpeed::Unspecified => {
                RestoreSpeed::Standard
            }
            wire::RestoreSpeed::Expedited => RestoreSpeed::Expedited,
        };
        let order = RestoreOrder { speed, days: request.days, until: TimeMs(request.until_ms) };
        let key = parse_key(&request.key)?;
        let status = self.backend(request.backend)?.restore(&key, order).await;
        to_response(status.map(|status| match status {
            RestoreStatus::Underway => wire::RestoreBlobResponse::default(),
            RestoreStatus::Readable { until } => {
                let until_ms = until.map(|until| until.0);
                wire::RestoreBlobResponse { is_readable: true, until_ms }
            }
        }))
    }

    async fn end_restore(&self, request: Request<wire::BlobRequest>) -> Answer<wire::BlobDone> {
        let request = request.into_inner();
        let ended = self.backend(request.backend)?.end_restore(&parse_key(&request.key)?).await;
        to_response(ended.map(|()| wire::BlobDone {}))
    }

    async fn abort_unfinished(
        &self,
        request: Request<wire::AbortUnfinishedRequest>,
    ) -> Answer<wire::AbortUnfinishedResponse> {
        let request = request.into_inner();
        let count = self.backend(request.backend)?.abort_unfinished(&request.prefix).await;
        to_response(count.map(|count| wire::AbortUnfinishedResponse {
            count: u64::try_from(count).unwrap_or(u64::MAX),
        }))
    }

    async fn identify(
        &self,
        request: Request<wire::BackendRequest>,
    ) -> Answer<wire::IdentifyBackendResponse> {
        let backend = self.backend(request.into_inner().backend)?;
        let stores_names =
            backend.stores_names().await.map_err(|error| status::of_blobs(&error))?;
        let space = backend.space().await;
        to_response(space.map(|space| wire::IdentifyBackendResponse {
            free_bytes: space.map(|space| space.free_bytes),
            total_bytes: space.map_or(0, |space| space.total_bytes),
            stores_names,
        }))
    }

    async fn check(&self, request: Request<wire::BackendRequest>) -> Answer<wire::BlobDone> {
        let checked = self.backend(request.into_inner().backend)?.check().await;
        to_response(checked.map(|()| wire::BlobDone {}))
    }
}

fn object_to_parts(object: BlobReader) -> BlobParts {
    let BlobReader { size_bytes, range, stream } = object;
    let head = Head { size_bytes, start: range.start, end: range.end };
    let part = |part| wire::GetBlobPart { part: Some(part) };
    let chunks = stream
        .map_ok(|chunk| stream::iter(split(chunk).map(Ok::<_, Error>)))
        .try_flatten()
        .map_ok(move |chunk| part(Part::Chunk(chunk)))
        .map_err(|error| status::of_blobs(&error));
    stream::once(std::future::ready(Ok(part(Part::Head(head))))).chain(chunks).boxed()
}

fn split(mut chunk: bytes::Bytes) -> impl Iterator<Item = bytes::Bytes> {
    std::iter::from_fn(move || {
        let length = chunk.len().min(CHUNK_BYTES_MAX);
        (length > 0).then(|| chunk.split_to(length))
    })
}
