//! The admin port: serves the gRPC API `vaultaire.admin.v1` to authorized callers, and the health and reflection
//! services to anyone. Each handler is defined in the module of its feature.

pub mod callers;

use std::sync::Arc;
use std::time::Duration;

use axum::http;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{TryStreamExt, stream};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::server::{Grpc, ServerStreamingService};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::{TcpConnectInfo, TcpIncoming};
use tonic::{Request, Status};
use tonic_health::ServingStatus;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::{self, Reply};
use vaultaire_proto::wire;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::conditions::CallConditions;
use vaultaire_runtime::grpc::handler::{AdminApi, Route};
use vaultaire_runtime::grpc::method::RawCodec;

use crate::admin_port::callers::{AccessRequest, Authorizer, Caller};

/// The service that health checks ask for.
const CHECKED_SERVICE: &str = "vaultaire.admin.v1.AdminService";

/// The largest request: an import of users.
const REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How often the caller of an open stream is authorized again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

type Messages = BoxStream<'static, Result<Bytes, Status>>;

/// Serves until `stop` is cancelled and the calls in progress are answered.
pub async fn serve(
    listener: TcpListener,
    api: Arc<AdminApi>,
    authorizer: Arc<Authorizer>,
    stop: CancellationToken,
) -> Result<(), Error> {
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_service_status(CHECKED_SERVICE, ServingStatus::Serving).await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(admin::DESCRIPTORS)
            .register_encoded_file_descriptor_set(wire::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let open = Routes::new(health_service)
        .add_service(reflection().build_v1().map_err(failed)?)
        .add_service(reflection().build_v1alpha().map_err(failed)?);
    let routes = open.into_axum_router().fallback(move |request| answer(api, authorizer, request));
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let server = Server::builder().add_routes(routes.into());
    server.serve_with_incoming_shutdown(incoming, stop.cancelled_owned()).await.map_err(failed)
}

fn failed(error: impl ToString) -> Error {
    Error::engine("admin gRPC", error)
}

async fn answer(
    api: Arc<AdminApi>,
    authorizer: Arc<Authorizer>,
    request: http::Request<axum::body::Body>,
) -> http::Response<tonic::body::Body> {
    let route = match api.route(request.uri().path()) {
        Ok(route) => route,
        Err(refusal) => return refusal.into_http(),
    };

    let peer = request.extensions().get().and_then(TcpConnectInfo::remote_addr);
    let access = Arc::new(AccessRequest {
        authorizer,
        method: route.method(),
        headers: request.headers().clone(),
        ip: peer.map(|peer| peer.ip().to_canonical()),
    });

    // Only an authorized caller may make the node buffer a message.
    if let Err(refusal) = access.authorize().await {
        return refusal.into_http();
    }

    let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(REQUEST_BYTES_MAX);
    grpc.server_streaming(Call { api, route, access }, request).await
}

/// Adapts a route of the admin API to tonic's service interface.
#[derive(Clone)]
struct Call {
    api: Arc<AdminApi>,
    route: Route,
    access: Arc<AccessRequest>,
}

impl ServerStreamingService<Bytes> for Call {
    type Response = Bytes;
    type ResponseStream = Messages;
    type Future = BoxFuture<'static, Reply<Messages>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let Self { api, route, access } = self.clone();
        Box::pin(async move {
            // The caller may have withheld its message until after a revocation.
            let Caller { attribution, permission } = access.authorize().await?;
            let conditions = CallConditions::from_metadata(request.metadata())
                .map_err(|error| status::of(&error))?;

            let call = api.answer(&route, attribution, conditions, request.into_inner());
            let reply = permission.scope(call).await?.map(|answers| answers.0);
            if !route.is_stream {
                return Ok(reply);
            }
            Ok(reply.map(|messages| while_authorized(messages, access)))
        })
    }
}

/// Ends a stream with an error once its caller loses the permission, even if the stream is idle.
fn while_authorized(messages: Messages, access: Arc<AccessRequest>) -> Messages {
    let start = (messages, access, Instant::now() + RECHECK_INTERVAL);
    let checked = stream::try_unfold(start, |(mut messages, access, mut due)| async move {
        loop {
            if Instant::now() >= due {
                access.authorize().await?;
                due = Instant::now() + RECHECK_INTERVAL;
            }
            if let Ok(next) = timeout_at(due, messages.try_next()).await {
                return Ok(next?.map(|message| (message, (messages, access, due))));
            }
        }
    });
    Box::pin(checked)
}
