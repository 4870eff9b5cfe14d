//! Applies the settings that can change while a node runs. All others take effect at the next start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use vaultaire_cluster::runtime::client_priority::{ClientPriority, ReadTotals};
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::region_clients::pace::UNLIMITED;
use vaultaire_proto::Clock;
use vaultaire_proto::row::PublicAccessBlock;
use vaultaire_router::config::{Defaults, SharedDefaults};
use vaultaire_router::cors;
use vaultaire_router::metrics::Metrics;
use vaultaire_runtime::config::certificate::RenewedCertificate;
use vaultaire_runtime::config::settings::Settings;

#[derive(Debug)]
pub struct LiveSettings {
    /// The settings at start-up, which apply wherever no field below replaces them.
    started: Settings,
    /// The certificates whose files an operator has configured.
    pub certificates: Vec<Arc<RenewedCertificate>>,
    pub defaults: Arc<SharedDefaults>,
    /// Limits the bytes that the repair worker copies.
    pub repair: Arc<Throttle>,
    repair_yields: Arc<AtomicBool>,
    /// Limits the bytes that go to other regions.
    pub replication: Arc<Throttle>,
    pub moves: Arc<MoveLimits>,
}

impl LiveSettings {
    pub fn new(settings: &Settings, certificates: Vec<Arc<RenewedCertificate>>) -> Self {
        let live = Self {
            started: settings.clone(),
            certificates,
            defaults: Arc::default(),
            repair: Arc::new(Throttle::new(settings.repair.bytes_per_second)),
            repair_yields: Arc::new(AtomicBool::new(settings.repair.yields_to_clients)),
            replication: Arc::new(Throttle::new(replication_rate(settings))),
            moves: Arc::new(MoveLimits::new(&settings.tiering)),
        };
        live.defaults.set(defaults(settings));
        live
    }

    /// Slows repair while it delays the reads that these metrics count.
    pub fn let_repair_yield(&self, s3: Arc<Metrics>, clock: Arc<dyn Clock>) {
        let yields = Arc::clone(&self.repair_yields);
        let reads = Box::new(move || {
            // Reporting zero reads disables the slowdown.
            let (count, micros) = if yields.load(Ordering::Relaxed) { s3.reads() } else { (0, 0) };
            ReadTotals { count, micros }
        });
        self.repair.give_priority_to(ClientPriority::new(reads, clock));
    }

    /// Applies changed settings. Returns the keys of those that need a restart.
    pub fn follow(&self, settings: &Settings) -> Vec<&'static str> {
        self.defaults.set(defaults(settings));
        self.repair.set_per_second(settings.repair.bytes_per_second);
        self.repair_yields.store(settings.repair.yields_to_clients, Ordering::Relaxed);
        self.replication.set_per_second(replication_rate(settings));
        self.moves.follow(&settings.tiering);
        let (new, old) = (settings, &self.started);
        let unchanged = [
            ("data_dir", new.data_dir == old.data_dir),
            ("secrets_file", new.secrets_file == old.secrets_file),
            ("node_name", new.node_name == old.node_name),
            ("region", new.region == old.region),
            ("zone", new.zone == old.zone),
            ("write_to", new.write_to == old.write_to),
            ("s3.addr", new.s3_addr == old.s3_addr),
            ("s3.base_domain", new.base_domain == old.base_domain),
            ("s3.website_domain", new.website_domain == old.website_domain),
            ("s3.storage_classes", new.storage_classes == old.storage_classes),
            ("s3.idle_timeout", new.idle_timeout == old.idle_timeout),
            ("s3.tls", new.tls == old.tls),
            ("admin.addr", new.admin_addr == old.admin_addr),
            ("http.addr", new.http_addr == old.http_addr),
            ("s3.public_url", new.console.s3_public_url == old.console.s3_public_url),
            ("http.public_url", new.console.public_url == old.console.public_url),
            (
                "http.anonymous_loopback",
                new.console.loopback_needs_token == old.console.loopback_needs_token,
            ),
            ("http.tls", new.console.tls == old.console.tls),
            ("http.oidc", new.console.oidc == old.console.oidc),
            (
                "peer",
                (&new.peer, new.snapshot_bytes_per_second)
                    == (&old.peer, old.snapshot_bytes_per_second),
            ),
            (
                "replication.require_remote",
                new.replication_requires_remote == old.replication_requires_remote,
            ),
            ("memory", new.memory_bytes == old.memory_bytes),
            ("cache", new.cache == old.cache),
            ("access_log", new.access_log == old.access_log),
            ("functions.socket", new.functions_socket == old.functions_socket),
            ("gc", new.garbage == old.garbage),
            ("repair.rebuild_after", new.repair.rebuild_after == old.repair.rebuild_after),
            ("repair.scrub_every", new.repair.scrub_every == old.repair.scrub_every),
            ("backup", new.backup == old.backup),
            ("backends", new.backends == old.backends),
        ];
        unchanged.into_iter().filter(|(_, is_same)| !is_same).map(|(key, _)| key).collect()
    }
}

fn replication_rate(settings: &Settings) -> u64 {
    settings.replication_bytes_per_second.unwrap_or(UNLIMITED)
}

fn defaults(settings: &Settings) -> Defaults {
    Defaults {
        public_access: match settings.public_buckets {
            true => PublicAccessBlock::REMOVED,
            false => PublicAccessBlock::default(),
        },
        object_ownership: settings.object_ownership,
        trusted_proxies: settings.trusted_proxies.clone(),
        cors: cors::default_rules(&settings.cors_origins),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_runtime::config::file::Config;

    use super::*;

    #[test]
    fn what_can_change_does_and_the_rest_is_named() {
        let settle = |text: &str| {
            let whole = format!("data_dir = \"/data\"\n{text}\n[backends.hot]\nkind = \"memory\"");
            Config::parse(&whole).unwrap().settle().unwrap()
        };
        let live = LiveSettings::new(&settle("[tiering]\ncommands_per_second = 9"), Vec::new());
        assert_eq!(live.moves.commands.per_second(), 9);
        let other =
            "zone = \"b\"\n[s3]\ncors_origins = [\"*\"]\n[repair]\nbytes_per_second = \"5B\"";
        assert_eq!(live.follow(&settle(other)), ["zone"]);
        assert_eq!(live.repair.per_second(), 5);
        assert_eq!(live.moves.commands.per_second(), 500);
        assert_eq!(live.defaults.get().cors.len(), 1);
        assert!(live.follow(&settle("[replication]\nbytes_per_second = \"6B\"")).is_empty());
        assert_eq!(live.replication.per_second(), 6);
        assert!(live.follow(&settle("")).is_empty());
        assert_eq!(live.replication.per_second(), UNLIMITED);
        assert!(live.defaults.get().cors.is_empty());

        assert!(live.repair_yields.load(Ordering::Relaxed));
        assert!(live.follow(&settle("[repair]\nyields_to_clients = false")).is_empty());
        assert!(!live.repair_yields.load(Ordering::Relaxed));
    }
}
