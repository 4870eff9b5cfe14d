//! The admin port: `vaultaire.admin.v1` behind a bearer token, beside open health and reflection
//! services. The handlers of its calls lie with their subjects.

use std::sync::Arc;

use axum::http::{self, HeaderMap};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use ring::digest;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::server::{Grpc, ServerStreamingService};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Status};
use tonic_health::ServingStatus;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::{self, Reply};
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::wire;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::conditions::CallConditions;
use vaultaire_runtime::grpc::handler::{AdminApi, Route};
use vaultaire_runtime::grpc::method::RawCodec;

/// The service that health checks ask for.
const CHECKED_SERVICE: &str = "vaultaire.admin.v1.AdminService";

/// The largest request: an import of users.
const REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Serves until `stop` is cancelled and the calls in progress are answered.
pub async fn serve(
    listener: TcpListener,
    api: Arc<AdminApi>,
    token: Secret,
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
    let bearer = Bearer::new(&token);
    let routes = open.into_axum_router().fallback(move |request| answer(api, bearer, request));
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let server = Server::builder().add_routes(routes.into());
    server.serve_with_incoming_shutdown(incoming, stop.cancelled_owned()).await.map_err(failed)
}

fn failed(error: impl ToString) -> Error {
    Error::engine("admin gRPC", error)
}

async fn answer(
    api: Arc<AdminApi>,
    bearer: Bearer,
    request: http::Request<axum::body::Body>,
) -> http::Response<tonic::body::Body> {
    let route = api.route(request.uri().path());
    match route.and_then(|route| bearer.check(request.headers()).map(|()| route)) {
        Ok(route) => {
            let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(REQUEST_BYTES_MAX);
            grpc.server_streaming(Call { api, route }, request).await
        }
        Err(refusal) => refusal.into_http(),
    }
}

/// A route as tonic calls it.
struct Call {
    api: Arc<AdminApi>,
    route: Route,
}

impl ServerStreamingService<Bytes> for Call {
    type Response = Bytes;
    type ResponseStream = BoxStream<'static, Result<Bytes, Status>>;
    type Future = BoxFuture<'static, Reply<Self::ResponseStream>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let address = request.remote_addr().map(|addr| addr.ip().to_canonical().to_string());
        let caller = Attribution {
            via: "admin token".to_owned(),
            address: address.unwrap_or_default(),
            ..Attribution::default()
        };
        let route = self.route.clone();
        let api = Arc::clone(&self.api);
        Box::pin(async move {
            let conditions = CallConditions::from_metadata(request.metadata())
                .map_err(|error| status::of(&error))?;
            let reply = api.answer(&route, caller, conditions, request.into_inner()).await?;
            Ok(reply.map(|answers| answers.0))
        })
    }
}

/// The one token that every admin call must carry.
#[derive(Clone)]
struct Bearer {
    expected: digest::Digest,
}

impl Bearer {
    fn new(token: &Secret) -> Self {
        Self { expected: hash(token.expose()) }
    }

    fn check(&self, headers: &HeaderMap) -> Result<(), Status> {
        let sent = headers.get("authorization").and_then(|value| value.to_str().ok());
        let token = sent.and_then(|value| value.strip_prefix("Bearer "));
        // Compares hashes, so that the time taken reveals nothing about the token.
        match token.map(hash) {
            Some(found) if found.as_ref() == self.expected.as_ref() => Ok(()),
            Some(_) => Err(status::wrong_token()),
            None => Err(status::no_token()),
        }
    }
}

fn hash(token: &str) -> digest::Digest {
    digest::digest(&digest::SHA256, token.as_bytes())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn only_the_token_of_the_data_directory_opens() {
        let bearer = Bearer::new(&Secret::new("right"));
        let with = |value: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            if let Some(value) = value {
                headers.insert("authorization", value.parse().unwrap());
            }
            bearer.check(&headers)
        };
        assert!(with(Some("Bearer right")).is_ok());
        for wrong in
            [None, Some("Bearer wrong"), Some("Bearer "), Some("right"), Some("Basic right")]
        {
            let status = with(wrong).unwrap_err();
            assert_eq!(status.code(), tonic::Code::Unauthenticated, "{wrong:?}");
            assert!(status.message().contains("admin.token"), "{status:?}");
        }
    }
}
