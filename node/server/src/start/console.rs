//! The interface through which start-up attaches the web console to a node. The console is a client of S3 and of
//! the admin API, so its crate depends on this one.

use std::path::PathBuf;
use std::sync::Arc;

use axum::http::Request;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use vaultaire_analytics::inventory::context::AnalyticsContext;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_data::decommission::DecommissionContext;
use vaultaire_identity::shares;
use vaultaire_identity::users::IdentityContext;
use vaultaire_planning::learning::planner::Planner;
use vaultaire_router::reply::{Payload, Reply};
use vaultaire_router::server::Responder;
use vaultaire_router::service::S3Service;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::config::http::ConsoleSettings;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::AdminApi;
use vaultaire_runtime::workers::Workers;

pub type StartConsole = fn(S3Service, ConsoleContext, ConsoleSettings) -> ConsoleResponders;

/// What the console needs besides the S3 service.
pub struct ConsoleContext {
    pub api: Arc<AdminApi>,
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub planner: Arc<Planner>,
    pub targets: Arc<BackendSelector>,
    pub cipher: Arc<SecretCipher>,
    pub workers: Arc<Workers>,
    pub node_name: String,
    pub data_dir: PathBuf,
    /// The base URL of links to the S3 port.
    pub s3_url: String,
    /// The base URL of links to the console.
    pub console_url: String,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
    pub identity: Arc<IdentityContext>,
    pub analytics: Arc<AnalyticsContext>,
    pub decommission: Arc<DecommissionContext>,
}

pub struct ConsoleResponders {
    /// For the HTTP port.
    pub pages: Arc<dyn Responder>,
    /// For shared links, on the S3 port.
    pub links: Arc<dyn Responder>,
}

pub(super) struct S3Port {
    pub service: S3Service,
    pub links: Arc<dyn Responder>,
}

impl Responder for S3Port {
    fn respond(&self, request: Request<Payload>) -> BoxFuture<'static, Reply> {
        let is_link = request.uri().path().starts_with(shares::PATH) && request.method().is_safe();
        match is_link && !self.service.is_under_bucket(&request) {
            true => self.links.respond(request),
            false => self.service.respond(request),
        }
    }
}
