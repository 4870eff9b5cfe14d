//! Structured logs on stderr: readable lines on a terminal, JSON everywhere else. The request id is
//! in the span of each request.
//!
//! Libraries log requests, responses and rows, and so the credentials in them. The operator's filter
//! therefore selects only among the events and spans that `is_permitted` accepts.

use std::io::IsTerminal;

use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

/// Which lines are shown; the syntax is tracing's (`info`, `vaultaire=debug,openraft=warn`).
const FILTER_VARIABLE: &str = "VAULTAIRE_LOG";

/// Below the level `error`, openraft's output is useful only to its authors.
const FILTER_DEFAULT: &str = "info,openraft=error";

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
    let registry = filtered_registry(filter);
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

/// Both filters are global, so they apply to every layer that is added, whatever it writes or exports.
fn filtered_registry(filter: EnvFilter) -> impl Subscriber + for<'a> LookupSpan<'a> {
    // `Targets` would raise the process's maximum level to `trace`, and slow down disabled lines.
    tracing_subscriber::registry().with(filter).with(filter_fn(is_permitted))
}

/// A library is silent unless it is listed here, with the reason why it cannot log a secret.
fn is_permitted(metadata: &Metadata<'_>) -> bool {
    match metadata.target().split("::").next().unwrap_or_default() {
        // openraft sees commands only as a `Proposal`, which prints nothing but its length.
        "openraft" => true,
        // Their warnings and errors are about files. Other levels print the keys of rows.
        "fjall" | "lsm_tree" => *metadata.level() <= Level::WARN,
        name => name == "vaultaire" || name.starts_with("vaultaire_"),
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
    use super::*;

    #[test]
    fn no_filter_enables_an_unlisted_library() {
        for filter in ["trace", "trace,s3s::ops=trace,fjall=trace,unknown=trace", "[outer]=trace"] {
            tracing::subscriber::with_default(filtered_registry(EnvFilter::new(filter)), || {
                let _outer = tracing::info_span!("outer").entered();

                assert!(tracing::event_enabled!(target: "vaultaire_router", Level::TRACE));
                assert!(tracing::event_enabled!(target: "fjall::journal", Level::WARN));

                assert!(!tracing::event_enabled!(target: "fjall::journal", Level::INFO));
                assert!(!tracing::event_enabled!(target: "s3s::ops", Level::ERROR));
                assert!(!tracing::event_enabled!(target: "unknown", Level::ERROR));
                assert!(tracing::error_span!(target: "s3s::ops", "outer").is_disabled());
            });
        }
    }

    #[test]
    fn the_filter_alone_sets_the_maximum_level() {
        let registry = filtered_registry(EnvFilter::new(FILTER_DEFAULT));
        assert_eq!(registry.max_level_hint(), Some(Level::INFO.into()));
    }

    #[test]
    fn a_filter_for_the_server_covers_its_layers() {
        let filter = EnvFilter::new(for_all_layers("warn,vaultaire_server::repair=debug"));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(tracing::enabled!(target: "vaultaire_data::repair", Level::DEBUG));
            assert!(!tracing::enabled!(target: "vaultaire_data::tiers", Level::INFO));
        });
    }
}
