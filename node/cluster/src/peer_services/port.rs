//! The gRPC server for other nodes. Each handler finds the Raft group and passes the call on.

mod exchange;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::blobs_server::BlobsServer;
use vaultaire_proto::wire::v1::exchange_server::ExchangeServer;
use vaultaire_proto::wire::v1::join_server::JoinServer;
use vaultaire_proto::wire::v1::peer_server::{Peer, PeerServer};
use vaultaire_proto::wire::v1::snapshot_part::Part;
use vaultaire_proto::{GroupId, NodeId, RequestId};

use crate::blobs::server::OwnBackends;
use crate::catalog::commands::Proposer;
use crate::error::Error;
use crate::gateway::answers;
use crate::peer::authority::Credentials;
use crate::peer::calls::HeldLog;
use crate::peer::guard::Guard;
use crate::peer::pool::Windows;
use crate::peer::{APPLIED, FROM, GROUP, LOG_END, MESSAGE_BYTES_MAX};
use crate::peer_services::about::NodeReporter;
use crate::peer_services::join::JoinHandler;
use crate::peer_services::port::exchange::ExchangeHandler;
use crate::raft::directory::Directory;
use crate::raft::replica::Replica;
use crate::raft::snapshot_inbox::SnapshotInbox;
use crate::refusal::Refusal;
use crate::status::{self, Reply};
use crate::tables::meta::Applied;
use crate::tables::stream::Chunks;

/// Open calls per connection. Each group has a few, and each shard one for commands and one for
/// barriers.
const STREAMS_MAX: u32 = 4096;

/// A silent caller is pinged after this time, and has as long again to answer. Otherwise the
/// streams of a caller that lost power would stay open for ever.
const CALLER_SILENT_MAX: Duration = Duration::from_secs(10);

/// The handlers, with what they need.
#[derive(Debug)]
pub struct PeerHandler {
    pub directory: Arc<Directory>,
    pub landing: SnapshotInbox,
    pub about: Arc<NodeReporter>,
    /// Answers gateways, once the groups are open. Always empty on a gateway, since two of them
    /// could ask each other in circles.
    pub proposer: Arc<OnceLock<Proposer>>,
    /// Ends the streams of log entries. They never end by themselves, and a stopping server waits
    /// for every open call.
    pub stop: CancellationToken,
}

/// Everything that the server needs.
#[derive(Debug)]
pub struct PeerServices {
    pub calls: PeerHandler,
    pub blobs: OwnBackends,
    pub guard: Guard,
    pub host: JoinHandler,
    pub credentials: Credentials,
}

/// Serves until `calls.stop` is cancelled.
///
/// Boxed, so that the server is compiled here and not in the crate that awaits it.
#[inline(never)]
pub fn serve(listener: TcpListener, parts: PeerServices) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        let engine = |error: tonic::transport::Error| Error::engine("the peer port", error);
        let PeerServices { calls, blobs, guard, host, credentials } = parts;
        let stop = calls.stop.clone();
        // A caller without a certificate can only call `Join`: `Guard` protects the other services.
        let tls = ServerTlsConfig::new()
            .identity(credentials.identity)
            .client_ca_root(credentials.authority)
            .client_auth_optional(true);

        let calls = Arc::new(calls);
        let blobs = Arc::new(blobs);
        let exchange = ExchangeServer::new(ExchangeHandler {
            calls: Arc::clone(&calls),
            blobs: Arc::clone(&blobs),
            guard: guard.clone(),
        });
        let peer = PeerServer::from_arc(calls)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let blobs = BlobsServer::from_arc(blobs)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let check = move |request| guard.check(request);

        Server::builder()
            .tls_config(tls)
            .map_err(engine)?
            .max_concurrent_streams(STREAMS_MAX)
            .http2_keepalive_interval(Some(CALLER_SILENT_MAX))
            .http2_keepalive_timeout(Some(CALLER_SILENT_MAX))
            // Set before the caller is known. Incoming data is read at the pace of a disk, not of a
            // client, so these windows seldom fill.
            .initial_stream_window_size(Windows::FAR.stream_bytes)
            .initial_connection_window_size(Windows::FAR.connection_bytes)
            .add_service(InterceptedService::new(peer, check.clone()))
            .add_service(InterceptedService::new(blobs, check.clone()))
            .add_service(InterceptedService::new(exchange, check))
            .add_service(JoinServer::new(host))
            .serve_with_incoming_shutdown(
                TcpIncoming::from(listener).with_nodelay(Some(true)),
                stop.cancelled_owned(),
            )
            .await
            .map_err(engine)
    })
}

impl PeerHandler {
    fn group(&self, group: u32) -> Result<Arc<Replica>, Status> {
        let found = u16::try_from(group).ok().and_then(|group| self.directory.get(GroupId(group)));
        found.ok_or_else(|| status::group_absent(group))
    }

    async fn take_proposals(
        &self,
        request: wire::ProposeRequest,
    ) -> Result<wire::ProposeResponse, Status> {
        let outcome = self.group(request.group)?.take_proposals(request).await;
        outcome.map_err(|refusal| status::of_refusal(&refusal))
    }
}

fn reply<T>(outcome: Result<T, Refusal>) -> Reply<T> {
    outcome.map(Response::new).map_err(|refusal| status::of_refusal(&refusal))
}

type Appended = BoxStream<'static, Result<wire::AppendResponse, Status>>;

#[async_trait]
impl Peer for PeerHandler {
    type AppendStream = Appended;
    type FetchSnapshotStream = BoxStream<'static, Result<wire::SnapshotPart, Status>>;

    async fn append(&self, request: Request<Streaming<wire::AppendRequest>>) -> Reply<Appended> {
        let group = request.metadata().get(GROUP).and_then(|value| value.to_str().ok());
        let Some(group) = group.and_then(|group| group.parse().ok()) else {
            return Err(status::foreign_peer("the call names no group"));
        };
        let group = self.group(group)?;
        // A broken connection just ends the stream: the entries received before it count.
        let requests = request
            .into_inner()
            .take_while(|request| std::future::ready(request.is_ok()))
            .filter_map(|request| std::future::ready(request.ok()))
            // The requests are cut, not the answers: those that were received are still answered.
            .take_until(self.stop.clone().cancelled_owned());
        let answers = group.append(requests);
        let answers = answers.map(|answer| answer.map_err(|error| status::of_refusal(&error)));
        Ok(Response::new(Box::pin(answers)))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> Reply<wire::VoteResponse> {
        let request = request.into_inner();
        reply(self.group(request.group)?.ballot(request).await)
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Reply<wire::TransferLeaderResponse> {
        let request = request.into_inner();
        reply(self.group(request.group)?.take_over(request).await)
    }

    async fn snapshot_progress(
        &self,
        request: Request<wire::SnapshotProgressRequest>,
    ) -> Reply<wire::SnapshotProgressResponse> {
        let head = request.into_inner().head.unwrap_or_default();
        reply(self.group(head.group)?.snapshot_progress(&self.landing, head).await)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPart>>,
    ) -> Reply<wire::SnapshotResponse> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|part| part.part);
        let Some(Part::Head(head)) = first else {
            return Err(status::foreign_peer("the snapshot stream does not begin with a header"));
        };
        let group = self.group(head.group)?;
        let chunks = parts.map(|part| match part?.part {
            Some(Part::Chunk(chunk)) => Ok(chunk),
            Some(Part::Head(_)) | None => {
                Err(status::foreign_peer("the snapshot stream has a message that is not a chunk"))
            }
        });
        reply(group.install(&self.landing, head, chunks).await)
    }

    async fn fetch_snapshot(
        &self,
        request: Request<wire::FetchSnapshotRequest>,
    ) -> Reply<Self::FetchSnapshotStream> {
        let table = &self.group(request.into_inner().group)?.table;
        let view = table.view();
        let meta = table.meta_of(&view).map_err(|error| status::of(&error))?;

        let chunks = table.place().stream(1, Chunks::new(&view, &meta));
        let parts = chunks.map(|chunk| Ok(wire::SnapshotPart { part: Some(Part::Chunk(chunk)) }));
        Ok(Response::new(parts.take_until(self.stop.clone().cancelled_owned()).boxed()))
    }

    async fn propose(
        &self,
        request: Request<wire::ProposeRequest>,
    ) -> Reply<wire::ProposeResponse> {
        self.take_proposals(request.into_inner()).await.map(Response::new)
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Reply<wire::ReadIndexResponse> {
        let number = |name| request.metadata().get(name)?.to_str().ok()?.parse().ok();
        let applied =
            request.metadata().get(APPLIED).and_then(|value| applied(value.to_str().ok()?));
        let held = number(LOG_END).map(|end| HeldLog { end, applied });
        let from = number(FROM).map(NodeId);
        let group = self.group(request.into_inner().group)?;
        let answer = group.take_read_index().await;
        // Only a confirmed leader may object: a deposed one may rely on entries that were replaced since.
        let asked = from.zip(held).filter(|_| answer.index.is_some());
        match asked.and_then(|(from, held)| group.objection(from, held)) {
            Some(exclusion) => Err(status::of_exclusion(&exclusion)),
            None => Ok(Response::new(answer)),
        }
    }

    async fn query(&self, request: Request<wire::QueryRequest>) -> Reply<wire::QueryResponse> {
        reply(answers::query(self.proposer.get(), request.into_inner()).await)
    }

    async fn commit(&self, request: Request<wire::CommitRequest>) -> Reply<wire::CommitResponse> {
        reply(answers::commit(self.proposer.get(), request.into_inner()).await)
    }

    async fn describe(&self, _: Request<wire::DescribeRequest>) -> Reply<wire::DescribeResponse> {
        Ok(Response::new(self.about.report()))
    }

    async fn get_digest(
        &self,
        request: Request<wire::GetDigestRequest>,
    ) -> Reply<wire::GetDigestResponse> {
        let wire::GetDigestRequest { group, request } = request.into_inner();
        let group = self.group(group)?.id;
        let Ok(request) = request.as_slice().try_into().map(RequestId) else {
            return Err(status::foreign_peer("a request id has 16 bytes"));
        };
        let told = self.about.digest(group, request);
        told.map(Response::new).ok_or_else(|| status::foreign_peer("there is no such group"))
    }
}

/// Parses the value of the [`APPLIED`] metadata.
fn applied(text: &str) -> Option<Applied> {
    let (term, index) = text.split_once('-')?;
    Some(Applied { term: term.parse().ok()?, index: index.parse().ok()? })
}
