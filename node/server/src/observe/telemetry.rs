//! Structured logs on stderr: readable lines on a terminal, JSON everywhere else. The request id is
//! in the span of each request.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Which lines are shown; the syntax is tracing's (`info`, `vaultaire=debug,openraft=warn`).
const FILTER_VARIABLE: &str = "VAULTAIRE_LOG";

/// Silences libraries whose lines at `info` only help their authors.
const FILTER_DEFAULT: &str =
    "info,openraft=error,fjall=warn,lsm_tree=warn,s3s=off,hyper=warn,h2=warn,tower=warn,tonic=warn";

const SERVER: &str = "vaultaire_server";

/// The crates of the server's lower layers.
const LAYERS: [&str; 9] = [
    "vaultaire_runtime",
    "vaultaire_data",
    "vaultaire_replication",
    "vaultaire_migration",
    "vaultaire_planning",
    "vaultaire_analytics",
    "vaultaire_identity",
    "vaultaire_keys",
    "vaultaire_notifications",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Json,
    Lines,
}

impl Style {
    /// Lines for a terminal, where people read, and JSON for programs.
    pub fn for_stderr() -> Self {
        match std::io::stderr().is_terminal() {
            true => Self::Lines,
            false => Self::Json,
        }
    }
}

/// Starts logging for the process. A second call changes nothing.
pub fn start(style: Style) {
    let configured = std::env::var(FILTER_VARIABLE).ok();
    let filter = configured.and_then(|text| EnvFilter::try_new(for_all_layers(&text)).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new(FILTER_DEFAULT));
    let registry = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let started = match style {
        Style::Json => {
            let json =
                lines.json().flatten_event(true).with_current_span(true).with_span_list(false);
            registry.with(json).try_init()
        }
        Style::Lines => registry.with(lines.compact().with_target(false)).try_init(),
    };
    if let Err(error) = started {
        tracing::debug!(%error, "logging was started before");
    }
}

/// Released filters name every module of the server as `vaultaire_server::MODULE`, whatever its crate.
fn for_all_layers(filter: &str) -> String {
    let of_server = filter.split(',').filter_map(|directive| directive.trim().strip_prefix(SERVER));
    let copies = of_server.flat_map(|rest| LAYERS.map(|layer| format!("{layer}{rest},")));

    // The copies come first, so that a directive that names a layer itself replaces them.
    copies.chain([filter.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_filter_for_the_server_covers_its_layers() {
        let filter = EnvFilter::new(for_all_layers("warn,vaultaire_server::repair=debug"));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(tracing::enabled!(target: "vaultaire_data::repair", Level::DEBUG));
            assert!(!tracing::enabled!(target: "vaultaire_data::tiers", Level::INFO));
        });
    }
}
