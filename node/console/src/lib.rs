//! The web console, which every node serves on its HTTP port.
//!
//! It is an ordinary client. Objects go through the S3 service and all else through the handlers of the admin
//! API, so permissions, quotas, events and audit records apply without code here.
//!
//! A request passes `front` (cross-site checks, headers) and `session` (authentication), and reaches one of `pages`
//! as a `Visit`: the request together with its signed-in user.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test fails by panicking"))]

mod front;
mod admission;
mod request;
mod session;
mod sso;
mod visit;
mod routes;
mod pages;
mod guests;
#[cfg(feature = "graphql")]
mod graphql;

// Helpers for pages.
mod s3;
mod permissions;
mod download;
mod minutes;
mod html;
mod problem;
mod address;
mod person;
mod query_types;

use std::sync::Arc;

use tokio::sync::Mutex;
use vaultaire_identity::roles::providers::OpenIdProviders;
use vaultaire_router::service::S3Service;
use vaultaire_runtime::config::http::ConsoleSettings;
use vaultaire_server::start::console::{ConsoleContext, ConsoleResponders};

use crate::admission::Limits;
use crate::minutes::Minutes;

/// The state that all requests share.
struct Console {
    s3: S3Service,
    admin: ConsoleContext,
    settings: ConsoleSettings,
    providers: OpenIdProviders,
    minutes: Arc<Minutes>,
    limits: Limits,
    /// Held by the one request that may read a great many rows.
    question_turn: Arc<Mutex<()>>,
}

pub fn start(s3: S3Service, admin: ConsoleContext, settings: ConsoleSettings) -> ConsoleResponders {
    let minutes = Arc::new(Minutes::new(admin.data_dir.join("traffic")));
    let console = Arc::new(Console {
        s3,
        admin,
        settings,
        providers: OpenIdProviders::default(),
        minutes,
        limits: Limits::default(),
        question_turn: Arc::default(),
    });
    console.admin.workers.spawn(minutes::worker(Arc::clone(&console)));
    ConsoleResponders {
        pages: Arc::new(front::Front(Arc::clone(&console))),
        links: Arc::new(guests::Guests(console)),
    }
}
