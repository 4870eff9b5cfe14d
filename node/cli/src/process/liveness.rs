//! Answers `/livez` for a server that does not serve yet, so that an orchestrator does not restart it meanwhile.

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::config::tls;
use vaultaire_server::observe::http::{self, HttpState};

#[derive(Debug)]
pub struct Liveness {
    server: JoinHandle<()>,
    stop: CancellationToken,
}

impl Liveness {
    pub async fn serve(settings: &Settings) -> Result<Self, Error> {
        let listener =
            TcpListener::bind(settings.http_addr).await.map_err(|source| Error::Bind {
                surface: "http",
                addr: settings.http_addr,
                source,
                advice: "choose another address with `[http] addr`".to_owned(),
            })?;
        let stop = CancellationToken::new();
        let state = HttpState::new(&Arc::default(), None);
        let serving = http::serve(listener, tls::load_for_http(settings)?, 0, state, stop.clone());
        Ok(Self { server: tokio::spawn(serving), stop })
    }

    /// Returns once the port is free again.
    pub async fn stop(self) {
        self.stop.cancel();
        let _ = self.server.await;
    }
}
