//! Implements the trait `Backend` for a backend of another node, by calling that node over gRPC. Small
//! transfers use the exchange, a long-lived stream that many calls share (`peer::exchange`).

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::blobs_client::BlobsClient;
use vaultaire_proto::wire::v1::exchange_answer::Answer;
use vaultaire_proto::wire::v1::exchange_call::Call;
use vaultaire_proto::wire::v1::get_blob_part::Part;
use vaultaire_proto::{BackendId, BackendKey, NodeId, TimeMs};
use vaultaire_storage::backend::{
    AttributesKept, Backend, BackendKind, BlobAttributes, BlobDescription, BlobInfo, BlobReader,
    ByteStream, Capabilities, LIST_PAGE_MAX, ListedBlob, RestoreOrder, RestoreStatus,
    SMALL_TRANSFER_BYTES_MAX, StoredBlob, WriteOnce, one_chunk_stream,
};
use vaultaire_storage::error::Error;
use vaultaire_storage::space::Space;

use super::attributes::{attributes_from_wire, attributes_to_wire};
use super::is_small;
use super::upload::{Gathered, UploadProgress, body_to_parts, gather};
use crate::blob_errors::{BlobCall, Effect};
use crate::peer::MESSAGE_BYTES_MAX;
use crate::peer::exchange::{Exchange, Unanswered};
use crate::peer::pool::{ConnectionPurpose, PeerPool};

/// Time limit for calls without a body, and for the first answer to a read.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// Time limit for a copy, which reads and writes a whole blob on the other node.
const COPY_MAX: Duration = Duration::from_secs(600);

/// A transfer is given up if the peer is idle for this long. Bodies have no other time limit.
const IDLE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct PeerBackend {
    pub id: BackendId,
    /// The backend's name on this node: a cloud backend's plain name, or a disk's name with its node number.
    pub name: String,
    pub kind: BackendKind,
    pub node: NodeId,
    pub pool: Arc<PeerPool>,
}

impl PeerBackend {
    fn call(&self, operation: &'static str, key: Option<&BackendKey>) -> BlobCall {
        let (backend, name) = (self.id, self.name.clone());
        BlobCall { backend, name, operation, key: key.cloned() }
    }

    fn client(&self, call: &BlobCall) -> Result<BlobsClient<Channel>, Error> {
        let channel = self.pool.channel(self.node, ConnectionPurpose::Bulk);
        let channel =
            channel.map_err(|error| call.no_answer(Effect::Nothing, error.to_string()))?;
        Ok(BlobsClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Only for disks. A call to a cloud backend may take much longer, and must be cancelled with its caller.
    fn exchange(&self) -> Option<Arc<Exchange>> {
        self.kind.is_of_node().then(|| self.pool.exchange(self.node, ConnectionPurpose::Bulk))?
    }

    /// `None`: the read needs a call of its own.
    async fn get_small(
        &self,
        call: &BlobCall,
        request: &wire::GetBlobRequest,
    ) -> Option<Result<BlobReader, Error>> {
        match self.exchange()?.call(Call::Get(request.clone()), ANSWER_MAX).await {
            Ok(Answer::Blob(wire::SmallBlob { head: Some(head), body })) => Some(Ok(BlobReader {
                size_bytes: head.size_bytes,
                range: head.start..head.end,
                stream: one_chunk_stream(body),
            })),
            Err(Unanswered::Failed(status)) => {
                Some(Err(call.status_error(Effect::Nothing, &status)))
            }
            Ok(_) | Err(Unanswered::NotMade) => None,
        }
    }

    /// `None`: nothing was written, and the write needs a call of its own.
    async fn put_small(
        &self,
        call: &BlobCall,
        request: wire::PutSmallBlob,
    ) -> Option<Result<StoredBlob, Error>> {
        Some(match self.exchange()?.call(Call::Put(request), ANSWER_MAX).await {
            Ok(Answer::Stored(stored)) => Ok(StoredBlob { size_bytes: stored.size_bytes }),
            Ok(_) => Err(call.no_answer(Effect::Maybe, "its answer is of another kind")),
            Err(Unanswered::Failed(status)) => Err(call.status_error(Effect::Maybe, &status)),
            Err(Unanswered::NotMade) => return None,
        })
    }

    async fn put_streamed(
        &self,
        call: &BlobCall,
        head: wire::put_blob_part::Head,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        let mut client = self.client(call)?;
        let progress = UploadProgress::default();
        let parts = body_to_parts(head, body, &progress);
        // The other node discards a body whose `End` message was not sent.
        let effect = || match progress.is_complete() {
            true => Effect::Maybe,
            false => Effect::Nothing,
        };
        let answer = tokio::select! {
            answer = client.put(self.request(None, parts)) => into_result(call, effect(), answer),
            () = progress.stalled(IDLE_MAX) => Err(call.no_answer(effect(), "the transfer stalled")),
        };
        // If the body failed, that is the cause, whatever the answer says.
        match (progress.failed(), answer) {
            (Some(error), _) => Err(error),
            (None, answer) => answer.map(|stored| StoredBlob { size_bytes: stored.size_bytes }),
        }
    }

    async fn get_streamed(
        &self,
        call: BlobCall,
        message: wire::GetBlobRequest,
    ) -> Result<BlobReader, Error> {
        let mut client = self.client(&call)?;
        let opening = async {
            let answer = client.get(self.request(None, message)).await;
            let mut parts = into_result(&call, Effect::Nothing, answer)?;
            let first = next_part(&call, &mut parts).await?;
            Ok::<_, Error>((first, parts))
        };
        let opened = timeout(ANSWER_MAX, opening).await;
        let (first, parts) = opened.unwrap_or_else(|_| {
            Err(call.no_answer(Effect::Nothing, "it did not answer in time"))
        })?;
        let Some(Part::Head(head)) = first else {
            return Err(call.no_answer(Effect::Nothing, "its response has no header"));
        };
        let range = head.start..head.end;
        Ok(BlobReader { size_bytes: head.size_bytes, range, stream: chunks(call, parts) })
    }

    fn request<T>(&self, deadline: Option<Duration>, message: T) -> tonic::Request<T> {
        self.pool.request(self.node, deadline, message)
    }

    fn blob_request(&self, key: &BackendKey) -> tonic::Request<wire::BlobRequest> {
        let (backend, key) = (self.id.0, key.as_str().to_owned());
        self.request(Some(ANSWER_MAX), wire::BlobRequest { backend, key })
    }

    fn backend_request(&self) -> tonic::Request<wire::BackendRequest> {
        self.request(Some(ANSWER_MAX), wire::BackendRequest { backend: self.id.0 })
    }
}

/// The name of another node's backend on this node.
pub fn name_with_node(name: &str, node: NodeId) -> String {
    format!("{name}@{node}")
}

fn into_result<T>(
    call: &BlobCall,
    effect: Effect,
    answer: Result<Response<T>, Status>,
) -> Result<T, Error> {
    answer.map(Response::into_inner).map_err(|status| call.status_error(effect, &status))
}

#[async_trait]
impl Backend for PeerBackend {
    fn id(&self) -> BackendId {
        self.id
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn kind(&self) -> BackendKind {
        self.kind
    }

    fn is_relayed(&self) -> bool {
        true
    }

    /// The capabilities follow from the kind, so the other node need not be asked.
    fn capabilities(&self) -> Capabilities {
        let (write_once, attributes) = match self.kind {
            BackendKind::Disk => (WriteOnce::Atomic, AttributesKept::No),
            BackendKind::Memory => (WriteOnce::Atomic, AttributesKept::Yes),
            // They depend on the other node's configuration, so assume the minimum.
            BackendKind::S3 | BackendKind::Azure | BackendKind::Google => {
                (WriteOnce::Checked, AttributesKept::No)
            }
        };
        Capabilities { write_once, attributes, may_start_empty: self.kind == BackendKind::S3 }
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size_hint: Option<u64>,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        let call = self.call("write", Some(key));
        let head = wire::put_blob_part::Head {
            backend: self.id.0,
            key: key.as_str().to_owned(),
            attributes: Some(attributes_to_wire(attributes.clone())),
            size_hint_bytes: size_hint,
        };

        // Without an exchange, a node that is down fails the write before its body is read.
        let small_bytes = size_hint.filter(|bytes| *bytes <= SMALL_TRANSFER_BYTES_MAX);
        let body = match small_bytes.filter(|_| self.exchange().is_some()) {
            None => body,
            Some(size_bytes) => match gather(body, size_bytes).await? {
                Gathered::Longer(body) => body,
                Gathered::Whole(bytes) => {
                    let request =
                        wire::PutSmallBlob { head: Some(head.clone()), body: bytes.clone() };
                    if let Some(outcome) = self.put_small(&call, request).await {
                        return outcome;
                    }
                    one_chunk_stream(bytes)
                }
            },
        };
        Box::pin(self.put_streamed(&call, head, body)).await
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        let call = self.call("read", Some(key));
        let is_small = range.as_ref().is_some_and(is_small);
        let (start, end) = range.map(|range| (range.start, range.end)).unzip();
        let message =
            wire::GetBlobRequest { backend: self.id.0, key: key.as_str().to_owned(), start, end };

        if is_small && let Some(outcome) = self.get_small(&call, &message).await {
            return outcome;
        }
        Box::pin(self.get_streamed(call, message)).await
    }

    async fn head(&self, key: &BackendKey) -> Result<BlobInfo, Error> {
        let call = self.call("look at", Some(key));
        let answer = self.client(&call)?.head(self.blob_request(key)).await;
        let found = into_result(&call, Effect::Nothing, answer)?;
        Ok(BlobInfo { size_bytes: found.size_bytes })
    }

    async fn describe(&self, key: &BackendKey) -> Result<BlobDescription, Error> {
        let call = self.call("look at", Some(key));
        let answer = self.client(&call)?.describe(self.blob_request(key)).await;
        let found = into_result(&call, Effect::Nothing, answer)?;
        let attributes = attributes_from_wire(found.attributes.unwrap_or_default());
        Ok(BlobDescription { attributes, written: found.written_ms.map(TimeMs) })
    }

    async fn delete(&self, key: &BackendKey) -> Result<(), Error> {
        let call = self.call("delete", Some(key));
        // A deletion can be repeated, so it does not matter whether an unanswered one took effect.
        let answer = self.client(&call)?.delete(self.blob_request(key)).await;
        into_result(&call, Effect::Nothing, answer).map(|_| ())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&BackendKey>,
        limit: usize,
    ) -> Result<Vec<ListedBlob>, Error> {
        let call = self.call("list", None);
        let message = wire::ListBlobsRequest {
            backend: self.id.0,
            prefix: prefix.to_owned(),
            after: after.map(|key| key.as_str().to_owned()).unwrap_or_default(),
            limit: u32::try_from(limit.min(LIST_PAGE_MAX)).unwrap_or(u32::MAX),
        };
        let answer = self.client(&call)?.list(self.request(Some(ANSWER_MAX), message)).await;
        let page = into_result(&call, Effect::Nothing, answer)?;
        let listed = page.blobs.into_iter().map(|blob| {
            let key = BackendKey::parse(&blob.key)
                .map_err(|invalid| call.no_answer(Effect::Nothing, invalid.to_string()))?;
            Ok(ListedBlob { key, size_bytes: blob.size_bytes })
        });
        listed.collect()
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        let call = self.call("copy", Some(from));
        let message = wire::CopyBlobRequest {
            backend: self.id.0,
            from: from.as_str().to_owned(),
            to: to.as_str().to_owned(),
            attributes: Some(attributes_to_wire(attributes.clone())),
        };
        let answer = self.client(&call)?.copy(self.request(Some(COPY_MAX), message)).await;
        match into_result(&call, Effect::Maybe, answer) {
            Ok(stored) => Ok(StoredBlob { size_bytes: stored.size_bytes }),
            // These two errors are about the key to be written.
            Err(Error::OutcomeUnknown { backend, operation, source, .. }) => {
                Err(Error::OutcomeUnknown { backend, operation, key: to.clone(), source })
            }
            Err(Error::AlreadyExists { backend, .. }) => {
                Err(Error::AlreadyExists { backend, key: to.clone() })
            }
            Err(error) => Err(error),
        }
    }

    async fn restore(&self, key: &BackendKey, order: RestoreOrder) -> Result<RestoreStatus, Error> {
        let call = self.call("restore", Some(key));
        let speed = match order.speed {
            RestoreSpeed::Bulk => wire::RestoreSpeed::Bulk,
            RestoreSpeed::Standard => wire::RestoreSpeed::Standard,
            RestoreSpeed::Expedited => wire::RestoreSpeed::Expedited,
        };
        let message = wire::RestoreBlobRequest {
            backend: self.id.0,
            key: key.as_str().to_owned(),
            speed: speed.into(),
            days: order.days,
            until_ms: order.until.0,
        };
        let answer = self.client(&call)?.restore(self.request(Some(ANSWER_MAX), message)).await;
        let status = into_result(&call, Effect::Nothing, answer)?;
        Ok(match status.is_readable {
            true => RestoreStatus::Readable { until: status.until_ms.map(TimeMs) },
            false => RestoreStatus::Underway,
        })
    }

    async fn end_restore(&self, key: &BackendKey) -> Result<(), Error> {
        let call = self.call("archive", Some(key));
        let answer = self.client(&call)?.end_restore(self.blob_request(key)).await;
        into_result(&call, Effect::Nothing, answer).map(|_| ())
    }

    async fn abort_unfinished(&self, prefix: &str) -> Result<usize, Error> {
        let call = self.call("abort uploads", None);
        let message =
            wire::AbortUnfinishedRequest { backend: self.id.0, prefix: prefix.to_owned() };
        let request = self.request(Some(ANSWER_MAX), message);
        let answer = self.client(&call)?.abort_unfinished(request).await;
        let count = into_result(&call, Effect::Nothing, answer)?.count;
        Ok(usize::try_from(count).unwrap_or(usize::MAX))
    }

    async fn identify(&self) -> Result<(), Error> {
        self.space().await.map(|_| ())
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        let call = self.call("identify", None);
        let answer = self.client(&call)?.identify(self.backend_request()).await;
        let wire::IdentifyBackendResponse { free_bytes, total_bytes, .. } =
            into_result(&call, Effect::Nothing, answer)?;
        Ok(free_bytes.map(|free_bytes| Space { free_bytes, total_bytes }))
    }

    /// A disk has no old versions. A cloud backend is asked only by nodes that have it in their configuration.
    async fn count_hidden(&self, _prefix: &str) -> Result<usize, Error> {
        if self.kind.is_of_node() {
            return Ok(0);
        }
        Err(Error::Unsupported { backend: self.id, operation: "count old versions" })
    }

    /// The same holds for lifecycle rules.
    async fn harmful_rules(&self) -> Result<Vec<String>, Error> {
        if self.kind.is_of_node() {
            return Ok(Vec::new());
        }
        Err(Error::Unsupported { backend: self.id, operation: "look for harmful rules" })
    }

    async fn stores_names(&self) -> Result<bool, Error> {
        if self.kind.is_of_node() {
            return Ok(true);
        }

        let call = self.call("identify", None);
        let answer = self.client(&call)?.identify(self.backend_request()).await;
        Ok(into_result(&call, Effect::Nothing, answer)?.stores_names)
    }

    /// For a disk, `check` includes a write probe.
    async fn prove_writable(&self) -> Result<(), Error> {
        match self.kind.is_of_node() {
            true => self.check().await,
            false => Ok(()),
        }
    }

    async fn check(&self) -> Result<(), Error> {
        let call = self.call("check", None);
        let answer = self.client(&call)?.check(self.backend_request()).await;
        into_result(&call, Effect::Nothing, answer).map(|_| ())
    }
}

async fn next_part(
    call: &BlobCall,
    parts: &mut Streaming<wire::GetBlobPart>,
) -> Result<Option<Part>, Error> {
    match timeout(IDLE_MAX, parts.message()).await {
        Ok(Ok(part)) => Ok(part.and_then(|part| part.part)),
        Ok(Err(status)) => Err(call.status_error(Effect::Nothing, &status)),
        Err(_) => Err(call.no_answer(Effect::Nothing, "the transfer stalled")),
    }
}

/// The chunks of a read. The stream ends after an error.
fn chunks(call: BlobCall, parts: Streaming<wire::GetBlobPart>) -> ByteStream {
    let state = Some((call, parts));
    stream::unfold(state, |state| async move {
        let (call, mut parts) = state?;
        match next_part(&call, &mut parts).await {
            Ok(Some(Part::Chunk(chunk))) => Some((Ok::<Bytes, Error>(chunk), Some((call, parts)))),
            Ok(Some(Part::Head(_))) => {
                Some((Err(call.no_answer(Effect::Nothing, "the transfer restarted")), None))
            }
            Ok(None) => None,
            Err(error) => Some((Err(error), None)),
        }
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::ClusterId;

    use super::*;

    #[test]
    fn a_peers_backend_can_what_its_kind_can() {
        let (id, here, there) = (BackendId(7), NodeId(1), NodeId(2));
        let seen = |kind| {
            let pool = Arc::new(PeerPool::new(ClusterId([1; 16]), here, None));
            PeerBackend { id, name: name_with_node("hot", there), kind, node: there, pool }
        };
        assert_eq!(seen(BackendKind::Disk).capabilities().attributes, AttributesKept::No);
        let memory = vaultaire_storage::backends::memory::Memory::new(id, "hot");
        assert_eq!(seen(BackendKind::Memory).capabilities(), memory.capabilities());
        assert_eq!(seen(BackendKind::Disk).name(), "hot@2");
    }
}
