//! Where the console is plugged into a node. It is a client of S3 and of the admin API, so its crate
//! lies above this one.

use std::sync::Arc;

use axum::http::Request;
use futures::future::BoxFuture;
use vaultaire_router::reply::{Payload, Reply};
use vaultaire_router::server::Responder;
use vaultaire_router::service::S3Service;

use crate::config::http::ConsoleSettings;
use crate::grpc::context::AdminContext;
use crate::shares;

pub type StartConsole = fn(S3Service, Arc<AdminContext>, ConsoleSettings) -> ConsoleResponders;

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
