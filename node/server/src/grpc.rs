//! The admin gRPC server: `vaultaire.admin.v1` behind a bearer token, beside open health and
//! reflection services. Handlers translate: the work is in `operator` and the other modules that
//! they call.

pub mod access;
pub mod access_service;
pub mod admin;
pub mod archives;
pub mod backends;
pub mod backups;
pub mod buckets;
pub mod call;
pub mod cluster;
pub mod comparing;
pub mod evacuation;
pub mod events;
pub mod exporting;
pub mod info;
pub mod keys;
pub mod learning;
pub mod letting_go;
pub mod lifecycle;
pub mod lifecycle_service;
pub mod log_files;
pub mod losses;
pub mod members;
pub mod names;
pub mod operations;
pub mod overview;
pub mod pausing;
pub mod quotas;
pub mod releases;
pub mod sending;
pub mod streams;
pub mod taking_back;
pub mod tier_service;
pub mod tiers;
pub mod timing;
pub mod verifying;

use std::sync::Arc;

use ring::digest;
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Status};
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status;
use vaultaire_proto::wire::DESCRIPTORS;

use crate::admin::access_service_server::AccessServiceServer;
use crate::admin::admin_service_server::AdminServiceServer;
use crate::admin::archive_service_server::ArchiveServiceServer;
use crate::admin::backup_service_server::BackupServiceServer;
use crate::admin::cluster_service_server::ClusterServiceServer;
use crate::admin::evacuation_service_server::EvacuationServiceServer;
use crate::admin::event_service_server::EventServiceServer;
use crate::admin::export_service_server::ExportServiceServer;
use crate::admin::lifecycle_service_server::LifecycleServiceServer;
use crate::admin::operation_service_server::OperationServiceServer;
use crate::admin::quota_service_server::QuotaServiceServer;
use crate::admin::tier_service_server::TierServiceServer;
use crate::operator::context::AdminContext;

/// Answers the calls of all admin services, each of which has its handlers in a module of its own.
#[derive(Clone, Debug)]
struct Handler {
    ctx: Arc<AdminContext>,
}

/// Serves until `ctx.stop` is cancelled and the calls in progress are answered.
pub async fn serve(listener: TcpListener, ctx: AdminContext, token: Secret) -> Result<(), Error> {
    let stop = ctx.stop.clone();
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<AdminServiceServer<Handler>>().await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(crate::admin::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let handler = Handler { ctx: Arc::new(ctx) };
    let bearer = Bearer::new(&token);
    let check = move |request: Request<()>| bearer.check(request);
    Server::builder()
        .add_service(health_service)
        .add_service(reflection().build_v1().map_err(|error| Error::engine("admin gRPC", error))?)
        .add_service(
            reflection().build_v1alpha().map_err(|error| Error::engine("admin gRPC", error))?,
        )
        .add_service(AdminServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(ClusterServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(OperationServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(TierServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(ArchiveServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(EvacuationServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(ExportServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(EventServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(QuotaServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(LifecycleServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(BackupServiceServer::with_interceptor(handler.clone(), check.clone()))
        .add_service(AccessServiceServer::with_interceptor(handler, check))
        .serve_with_incoming_shutdown(
            TcpIncoming::from(listener).with_nodelay(Some(true)),
            stop.cancelled_owned(),
        )
        .await
        .map_err(|error| Error::engine("admin gRPC", error))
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

    fn check(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let sent = request.metadata().get("authorization").and_then(|value| value.to_str().ok());
        let token = sent.and_then(|value| value.strip_prefix("Bearer "));
        // Compares hashes, so that the time taken reveals nothing about the token.
        match token.map(hash) {
            Some(found) if found.as_ref() == self.expected.as_ref() => Ok(request),
            Some(_) => Err(status::wrong_token()),
            None => Err(status::no_token()),
        }
    }
}

fn hash(token: &str) -> digest::Digest {
    digest::digest(&digest::SHA256, token.as_bytes())
}

#[cfg(test)]
mod bearer {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn only_the_token_of_the_data_directory_opens() {
        let bearer = Bearer::new(&Secret::new("right"));
        let with = |value: Option<&'static str>| {
            let mut request = Request::new(());
            if let Some(value) = value {
                request.metadata_mut().insert("authorization", value.parse().unwrap());
            }
            bearer.check(request)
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
