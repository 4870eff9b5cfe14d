//! The layout and the settings of a data directory that `vaultaire dev` has created.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_router::limits::IDLE_TIMEOUT;
use vaultaire_runtime::config::http::ConsoleSettings;
use vaultaire_runtime::config::memory;
use vaultaire_runtime::config::settings::{
    ADMIN_PORT, FirstStart, GcSettings, HTTP_PORT, NamedBackend, REGION, RepairSettings, S3_PORT,
    SNAPSHOT_BYTES_PER_SECOND, Settings, Takes, TieringSettings, Tls,
};
use vaultaire_storage::cache::CacheSettings;
use vaultaire_storage::config::{BackendConfig, DiskConfig};

/// Short, so that people who try things soon see results.
const ACCESS_LOG_EVERY: Duration = Duration::from_secs(10);

pub const CREDENTIALS_FILE: &str = "credentials.json";

pub const BACKENDS_FOLDER: &str = "backends";

/// The simulated tiers, each a local directory. New objects go to the first.
pub const TIERS: [(&str, Takes); 3] =
    [("hot", Takes::NewObjects), ("warm", Takes::Nothing), ("cold", Takes::Nothing)];

/// The tier that `--archives` adds, the archive that it acts as, and how long a restore takes.
pub const ARCHIVE: (&str, &str) = ("deep", "DEEP_ARCHIVE");

const RESTORE_SECONDS: u64 = 2;

/// The disks of a node, which are in `folder`.
pub fn disks(folder: &Path, archives: bool) -> Vec<(&'static str, Takes, DiskConfig)> {
    let disk = |name: &str| DiskConfig::new(folder.join(name));
    let (name, class) = ARCHIVE;
    let archive = DiskConfig {
        acts_as: Some(class.to_owned()),
        restore_seconds: RESTORE_SECONDS,
        ..disk(name)
    };
    let instant = TIERS.map(|(name, takes)| (name, takes, disk(name)));
    let archive = archives.then_some((name, Takes::Nothing, archive));
    instant.into_iter().chain(archive).collect()
}

/// The settings of the single node that `dev` has created in a directory.
pub fn settings_of_stopped(path: &Path) -> Option<Settings> {
    let has_tier = |name: &str| path.join(BACKENDS_FOLDER).join(name).is_dir();
    TIERS.iter().all(|(name, _)| has_tier(name)).then(|| settings(path, has_tier(ARCHIVE.0)))
}

pub fn settings(path: &Path, archives: bool) -> Settings {
    let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let disks = disks(&path.join(BACKENDS_FOLDER), archives);
    let backends = disks.into_iter().map(|(name, takes, disk)| NamedBackend {
        name: name.to_owned(),
        config: BackendConfig::Disk(disk),
        takes,
    });
    Settings {
        data_dir: path.to_owned(),
        secrets_file: None,
        node_name: "dev".to_owned(),
        region: REGION.to_owned(),
        zone: String::new(),
        s3_addr: local(S3_PORT),
        admin_addr: local(ADMIN_PORT),
        http_addr: local(HTTP_PORT),
        console: ConsoleSettings::default(),
        peer: None,
        snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
        base_domain: Some("localhost".to_owned()),
        website_domain: Some("web.localhost".to_owned()),
        storage_classes: BTreeMap::new(),
        public_buckets: false,
        object_ownership: ObjectOwnership::default(),
        trusted_proxies: Vec::new(),
        cors_origins: Vec::new(),
        idle_timeout: IDLE_TIMEOUT,
        tls: Tls::Off,
        repair: RepairSettings::default(),
        replication_bytes_per_second: None,
        replication_requires_remote: false,
        functions_socket: None,
        tiering: TieringSettings::default(),
        memory_bytes: memory::default_bytes(),
        cache: Some(CacheSettings::default()),
        backup: None,
        access_log: Some(ACCESS_LOG_EVERY),
        demo_calendar: None,
        taken_over: Vec::new(),
        is_restoring: false,
        garbage: GcSettings::default(),
        write_to: Vec::new(),
        backends: backends.collect(),
        first: FirstStart::default(),
    }
}

/// Whether a node has run in this directory, and left none of the files that only `dev` creates.
pub fn is_of_server(path: &Path) -> bool {
    let has = |name| path.join(name).exists();
    has("identity.json") && !has(BACKENDS_FOLDER) && !has(CREDENTIALS_FILE)
}
