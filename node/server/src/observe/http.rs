//! The HTTP port: serves metrics, health checks and the savings page. All other paths go to the console.

pub mod page_guard;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::error_handling::HandleErrorLayer;
use axum::extract::State;
use axum::http::{HeaderMap, Request, StatusCode, Version, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::{BoxError, ServiceBuilder, ServiceExt};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::directory::Directory;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_learner::page::savings::{self, SavingsPage};
use vaultaire_planning::learning::planner::Planner;
use vaultaire_router::health::Readiness;
use vaultaire_router::reply::{Payload, Reply};
use vaultaire_router::server::{Responder, Server};
use vaultaire_runtime::config::tls::ServerTls;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::metrics::{self, Metrics};
use vaultaire_storage::cache::ReadCache;

use crate::observe::http::page_guard::PageGuard;
use crate::observe::monitor::{ClusterCheck, HealthMonitor};
use crate::observe::readiness::{NodeReadiness, check_leaders};

const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// However few files the process may open, browsers must leave room for health checks.
const CONNECTIONS_MIN: usize = 64;

/// Rendering the savings page reads the whole last tiering plan from a backend, so concurrency and time are limited.
const PAGES_MAX: usize = 8;
const PAGE_WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct HttpState {
    pub registry: Arc<RwLock<Registry>>,
    pub metrics: Arc<Metrics>,
    /// Empty while the node starts.
    pub groups: Arc<OnceLock<Arc<Groups>>>,
    pub ready: Arc<NodeReadiness>,
    pub monitor: Arc<HealthMonitor>,
    /// Empty while the node starts.
    pub planner: Arc<OnceLock<Arc<Planner>>>,
    /// Empty while the node starts.
    pub console: Arc<OnceLock<Arc<dyn Responder>>>,
    /// Empty while the node starts, and if the cache is disabled.
    pub cache: Arc<OnceLock<Arc<ReadCache>>>,
    /// Protects the pages that show bucket names. `None` if this process has no buckets.
    pub guard: Option<PageGuard>,
}

impl HttpState {
    /// The node's Raft groups appear in `directory` while the node starts.
    pub fn new(directory: &Arc<Directory>, guard: Option<PageGuard>) -> Self {
        let mut registry = Registry::default();
        let metrics = Arc::new(Metrics::register(&mut registry));
        let registry = Arc::new(RwLock::new(registry));
        let ready = Arc::new(NodeReadiness::new(Arc::clone(directory)));
        let (groups, planner) = (Arc::default(), Arc::default());
        Self {
            registry,
            metrics,
            groups,
            ready,
            planner,
            monitor: Arc::default(),
            console: Arc::default(),
            cache: Arc::default(),
            guard,
        }
    }
}

/// Serves until `stop` is cancelled.
pub fn serve(
    listener: TcpListener,
    tls: Option<ServerTls>,
    connections_max: usize,
    state: HttpState,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    let routes = Router::new()
        .route("/savings", bounded(get(savings)))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/readyz/write", get(readyz_write))
        .route("/readyz/home", get(readyz_home))
        .route("/metrics", get(metrics_text))
        .fallback(console)
        .with_state(state);
    let server = Server::new(listener, Arc::new(Routes(routes)), tls.map(|tls| tls.server));
    server.at_most(connections_max.max(CONNECTIONS_MIN)).run(stop)
}

struct Routes(Router);

impl Responder for Routes {
    fn respond(&self, request: Request<Payload>) -> BoxFuture<'static, Reply> {
        let answer = self.0.clone().oneshot(request);
        Box::pin(async {
            let Ok(response) = answer.await;
            response.map(Payload::http_body_unsync)
        })
    }
}

async fn console(State(state): State<HttpState>, request: Request<Body>) -> Response {
    if let Some(console) = state.console.get() {
        return console.respond(request.map(Payload::http_body_unsync)).await.map(Body::new);
    }
    let starting = try_later(state.ready.ready().err().unwrap_or_default());
    // Some load balancers request `/` as a liveness check.
    if request.uri().path() == "/" { (StatusCode::OK, starting).into_response() } else { starting }
}

fn bounded<S: Clone + Send + Sync + 'static>(page: MethodRouter<S>) -> MethodRouter<S> {
    let layers = ServiceBuilder::new()
        .layer(HandleErrorLayer::new(|error: BoxError| async move { try_later(error.to_string()) }))
        .load_shed()
        .layer(GlobalConcurrencyLimitLayer::new(PAGES_MAX))
        .timeout(PAGE_WAIT_MAX);
    page.layer(layers)
}

/// A page that reloads automatically must keep reloading after a transient error.
fn try_later(why: String) -> Response {
    ([(header::REFRESH, savings::RELOAD_S.to_string())], health_response(Err(why))).into_response()
}

/// The page of tiering savings, which shows bucket names and keys. Browsers ask for the admin token as a password,
/// and any user name is accepted.
async fn savings(State(state): State<HttpState>, version: Version, headers: HeaderMap) -> Response {
    if let Some(guard) = &state.guard
        && !guard.admits(version, &headers).await
    {
        let ask = [(header::WWW_AUTHENTICATE, "Basic realm=\"the token in admin.token\"")];
        return (StatusCode::UNAUTHORIZED, ask, "the password is the token in admin.token\n")
            .into_response();
    }
    let page = match state.planner.get() {
        Some(planner) => {
            savings_page(planner, savings::html).await.map_err(|error| error.to_string())
        }
        None => Err("the node is starting".to_owned()),
    };
    page.map_or_else(try_later, |html| Html(html).into_response())
}

pub async fn savings_page(
    planner: &Planner,
    render: fn(&SavingsPage<'_>) -> String,
) -> Result<String, Error> {
    let savings = planner.savings().await?;
    let underway = planner.underway().await?;
    let now = planner.objects.proposer.clock().now();
    Ok(render(&SavingsPage {
        savings: savings.as_ref(),
        moving_objects: underway.objects,
        moving_bytes: underway.size_bytes,
        paused: planner.is_paused().await?,
        running: planner.notes.clock.running_demonstration(now),
    }))
}

/// A node that cannot store new objects stays ready for reads, since the other nodes may have the same problem.
async fn readyz(State(state): State<HttpState>) -> Response {
    match (state.ready.ready(), state.ready.check_writable()) {
        (Ok(()), Err(why)) => format!("ok, but only for reads: {why}\n").into_response(),
        (ready, _) => health_response(ready),
    }
}

/// Whether writes can be committed: every Raft group has a leader, and some backend accepts new objects.
async fn readyz_write(State(state): State<HttpState>) -> Response {
    let groups = state.groups.get().map(|groups| groups.metrics()).unwrap_or_default();
    let ready = state.ready.ready().and(check_leaders(&groups));
    health_response(ready.and(state.ready.check_writable()))
}

/// Whether clients that have failed over to another region may fail back to this one.
async fn readyz_home(State(state): State<HttpState>) -> Response {
    health_response(state.ready.home().await)
}

fn health_response(ready: Result<(), String>) -> Response {
    match ready {
        Ok(()) => "ok\n".into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn metrics_text(State(state): State<HttpState>) -> Response {
    if let Some(groups) = state.groups.get() {
        state.metrics.observe(&groups.metrics(), &groups.journal(), state.ready.ready().is_ok());
    }
    if let Some(cache) = state.cache.get() {
        state.metrics.observe_cache(cache.usage());
    }
    state.metrics.observe_backends(&state.ready.backends());
    state.metrics.observe_certificate(state.ready.certificate_expires());
    state.metrics.observe_data_space(state.ready.data_space());
    state.metrics.observe_time(state.ready.holds_time());
    state.metrics.observe_outbound();

    // The lock keeps a concurrent scrape from clearing the series, which would reset pending alerts.
    let cluster = state.monitor.cluster.lock();
    match &*cluster {
        Some(ClusterCheck { info, .. }) => {
            let problems = Vec::from_iter(info.problems.iter().map(Problem::from_admin));
            state.metrics.observe_health(&problems, &info.tolerance);
        }
        None => state.metrics.observe_health(&state.ready.problems(), &[]),
    }
    let text = metrics::text(&state.registry);
    ([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response()
}

#[cfg(test)]
mod tests {
    use vaultaire_cluster::runtime::clock::NodeClock;
    use vaultaire_proto::BackendId;
    use vaultaire_router::targets::BackendSelector;
    use vaultaire_storage::backends::memory::Memory;

    use super::*;
    use crate::observe::readiness::Watched;

    #[test]
    fn a_node_is_not_ready_before_and_after_it_serves() {
        let ready = NodeReadiness::new(Arc::default());
        assert_eq!(ready.ready(), Err("starting".to_owned()));
        ready.serve();
        assert_eq!(ready.ready(), Ok(()));
        ready.refuse("draining");
        assert_eq!(health_response(ready.ready()).status(), StatusCode::SERVICE_UNAVAILABLE);
    }

    #[tokio::test]
    async fn a_node_that_can_store_nothing_new_serves_reads_and_says_so() {
        let state = HttpState::new(&Arc::default(), None);
        let targets = Arc::new(BackendSelector::of_node(&[BackendId(1)]));
        let watched =
            Watched { targets: Arc::clone(&targets), ..Watched::of_test(NodeClock::system()) };
        watched.registry.insert(Arc::new(Memory::new(BackendId(1), "hot"))).expect("a new backend");
        state.ready.serve();
        state.ready.watch(watched);
        let read_page = async |page: Response| {
            let status = page.status();
            let body = axum::body::to_bytes(page.into_body(), 1000).await;
            (status, String::from_utf8(body.expect("a body").to_vec()).expect("text"))
        };
        let ask = async || {
            let (read, write) = (readyz(State(state.clone())), readyz_write(State(state.clone())));
            (read_page(read.await).await, read_page(write.await).await)
        };
        let fine = (StatusCode::OK, "ok\n".to_owned());
        assert_eq!(ask().await, (fine.clone(), fine));
        targets.refuse(Some("add a disk".to_owned()));
        let (read, write) = ask().await;
        assert_eq!((read.0, write.0), (StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE));
        let is_said = read.1.contains("add a disk") && write.1.contains("add a disk");
        assert!(is_said, "{read:?} {write:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn pages_beyond_the_limit_are_refused_at_once_and_those_that_hang_later() {
        let routes = Router::new().route("/", bounded(get(std::future::pending::<()>)));
        let began = tokio::time::Instant::now();
        let ask = |_| async {
            let request = axum::http::Request::new(axum::body::Body::empty());
            let Ok(answer) = routes.clone().oneshot(request).await;
            assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
            assert!(answer.headers().contains_key(header::REFRESH));
            began.elapsed()
        };
        let waited = futures::future::join_all((0..=PAGES_MAX).map(ask)).await;
        assert_eq!(waited[..PAGES_MAX], [PAGE_WAIT_MAX; PAGES_MAX]);
        assert_eq!(waited[PAGES_MAX], Duration::ZERO);
    }
}
