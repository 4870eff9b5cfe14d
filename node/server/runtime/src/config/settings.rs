//! The settings of a node, complete and checked. `server` makes them from the configuration file,
//! and `dev` from its flags, so both run the same kind of node.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use vaultaire_cluster::data_dir::secrets::{Credentials, Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_proto::BucketName;
use vaultaire_proto::id::SHARDS_MAX;
use vaultaire_proto::policy::network::Network;
use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_router::storage_class::ClassTable;
use vaultaire_storage::backend::BackendKind;
use vaultaire_storage::cache::CacheSettings;
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::config::location::ensure_apart;

use crate::config::http::ConsoleSettings;
use crate::config::memory;

/// The default number of index shards of a new cluster. It can never be changed.
pub const SHARDS: u16 = 4;

pub const REGION: &str = "us-east-1";
pub const S3_PORT: u16 = 9000;
pub const ADMIN_PORT: u16 = 9001;
pub const HTTP_PORT: u16 = 9002;
pub const PEER_PORT: u16 = 9003;

/// The default limit for sending snapshots, to spare the network and the disks.
pub const SNAPSHOT_BYTES_PER_SECOND: u64 = 64 * MIB;

const MINUTE_MS: u64 = 60 * 1000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;

/// Everything a node needs to know before it starts.
#[derive(Clone, Debug)]
pub struct Settings {
    pub data_dir: PathBuf,
    /// The file that opens all secrets and keys, if it is not in the data directory.
    pub secrets_file: Option<PathBuf>,
    /// The node's name, for people.
    pub node_name: String,
    pub region: String,
    /// The failure domain of the node within its region; empty if not configured.
    pub zone: String,
    pub s3_addr: SocketAddr,
    pub admin_addr: SocketAddr,
    pub http_addr: SocketAddr,
    pub console: ConsoleSettings,
    /// `None` if the node has no peers.
    pub peer: Option<Peer>,
    /// The limit for sending snapshots, which nodes need that are too far behind for the log.
    pub snapshot_bytes_per_second: u64,
    /// Serves buckets also as host names below this domain, besides paths.
    pub base_domain: Option<String>,
    /// Serves the websites of buckets as host names below this domain.
    pub website_domain: Option<String>,
    pub storage_classes: ClassTable,
    /// Whether policies can make buckets public that have no public access block of their own.
    pub public_buckets: bool,
    /// Who owns what others write, in buckets whose owners have not said it.
    pub object_ownership: ObjectOwnership,
    /// Proxies that tell the addresses of clients.
    pub trusted_proxies: Vec<Network>,
    /// Websites whose scripts may use buckets that have no CORS rules of their own.
    pub cors_origins: Vec<String>,
    /// After this time, idle connections of S3 clients are closed.
    pub idle_timeout: Duration,
    pub tls: Tls,
    pub garbage: GcSettings,
    pub repair: RepairSettings,
    /// What this node sends to other regions. `None`: no limit.
    pub replication_bytes_per_second: Option<u64>,
    /// Whether `/readyz/home` fails while the cluster has no other region as a remote.
    pub replication_requires_remote: bool,
    /// None: the node starts a runner of its own.
    pub functions_socket: Option<PathBuf>,
    pub tiering: TieringSettings,
    /// The memory that the caches are sized for.
    pub memory_bytes: u64,
    /// `None` if the read cache is disabled.
    pub cache: Option<CacheSettings>,
    /// `None` if the cluster stores no backups by itself.
    pub backup: Option<BackupSettings>,
    /// How often the access log is stored; `None` if none is kept.
    pub access_log: Option<Duration>,
    /// The file that sets the clock of the access log. Only a demonstration has one.
    pub demo_calendar: Option<PathBuf>,
    /// The stores that `--take-over` names.
    pub taken_over: Vec<String>,
    /// Whether the node runs only for the checks of a restore. It then writes no backups, so that a repeated
    /// restore finds the same ones.
    pub is_restoring: bool,
    /// Those that take new objects come first, in order of preference.
    pub backends: Vec<NamedBackend>,
    /// The configured names of backends for new objects. A gateway may name those of other nodes.
    pub write_to: Vec<String>,
    pub first: FirstStart,
}

/// How the other nodes of a cluster reach this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub addr: SocketAddr,
    /// `host:port`, as others dial it.
    pub advertise: String,
    /// Where to look for nodes that do not answer under the address that they have registered.
    pub seeds: Vec<String>,
    /// How a node with an empty data directory joins by itself; `None` if it does not.
    pub join: Option<SelfJoin>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfJoin {
    /// `host:port` of a member.
    pub member: String,
    /// The file with the token, which may come later.
    pub token_file: PathBuf,
}

/// A configured backend. Its name never changes. The disks of a list all have the name of their
/// section here, and get their own from the catalog at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedBackend {
    pub name: String,
    pub config: BackendConfig,
    pub takes: Takes,
}

impl NamedBackend {
    /// The kind that its row in the catalog records.
    pub fn kind(&self) -> BackendKind {
        self.config.kind()
    }
}

/// Whether a node stores anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeKind {
    /// It has a log, rows, and backends.
    Storage,
    /// It has nothing that could be lost.
    Gateway,
}

/// Whether a backend takes new objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    NewObjects,
    Nothing,
}

/// TLS on the S3 port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tls {
    Off,
    /// The operator's certificate.
    Files {
        cert_file: PathBuf,
        key_file: PathBuf,
    },
    /// A certificate authority that the node creates, for first steps and tests.
    Own,
}

/// How long unused bytes are kept, and how fast they may be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcSettings {
    /// Time from the close of a write epoch to its first sweep.
    pub upload_grace_ms: u64,
    /// How long replaced bytes stay readable.
    pub drain_ms: u64,
    /// When a swept epoch is swept again, counted from its close.
    pub resweep_ms: Vec<u64>,
    /// Blobs that are deleted per second on one backend.
    pub deletes_per_second: u32,
    /// The share of a shard's bytes on a backend that may be deleted within an hour, in percent;
    /// 100 turns the safety mass-deletion guard off.
    pub guard_percent: u32,
    /// Bytes on one backend that all shards together may always delete within an hour.
    pub guard_floor_bytes: u64,
}

impl Default for GcSettings {
    fn default() -> Self {
        Self {
            upload_grace_ms: 15 * MINUTE_MS,
            drain_ms: 10 * MINUTE_MS,
            resweep_ms: vec![HOUR_MS, 24 * HOUR_MS, 7 * 24 * HOUR_MS],
            deletes_per_second: 500,
            guard_percent: 50,
            guard_floor_bytes: 64 * GIB,
        }
    }
}

/// How fast copies are moved off backends that are drained or lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairSettings {
    /// Bytes that this node copies per second, for all shards that it leads.
    pub bytes_per_second: u64,
    pub yields_to_clients: bool,
    /// How often every copy is looked at. Zero: never.
    pub scrub_every: Duration,
    pub rebuild_after: Duration,
}

impl Default for RepairSettings {
    fn default() -> Self {
        Self {
            bytes_per_second: 128 * MIB,
            yields_to_clients: true,
            scrub_every: Duration::from_secs(24 * 60 * 60),
            rebuild_after: Duration::from_secs(10 * 60),
        }
    }
}

/// How fast objects move between tiers, in all shards that this node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringSettings {
    pub bytes_per_second: u64,
    /// An object needs one command, and a large one another for every few hundred parts.
    pub commands_per_second: u64,
    /// Whether an operator has set one of the two. The defaults do not slow down migrations.
    pub limits_migrations: bool,
}

impl Default for TieringSettings {
    fn default() -> Self {
        Self { bytes_per_second: 128 * MIB, commands_per_second: 500, limits_migrations: false }
    }
}

/// Backups that the cluster stores by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSettings {
    /// The backends that they go to.
    pub to: Vec<String>,
    pub passphrase: Secret,
    pub every: Duration,
    /// How often to store what has changed since. `None`: never.
    pub changes_every: Option<Duration>,
    /// How long bytes stay after nothing refers to them any more, and backups that refer to them.
    pub kept_ms: u64,
}

/// What the first start of a cluster creates.
#[derive(Clone, Debug, Default)]
pub struct FirstStart {
    pub user: Option<FirstUser>,
    /// Whether environment variables gave the credentials of `user`, who is then an administrator.
    pub is_root: bool,
    pub buckets: Vec<String>,
    /// The number of index shards, which can never be changed.
    pub shards: Option<u16>,
}

/// The first user, with an access key.
#[derive(Clone, Debug)]
pub struct FirstUser {
    pub name: String,
    pub credentials: Credentials,
}

/// Credentials that every scanner tries first.
const WELL_KNOWN: [(&str, &str); 10] = [
    ("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"),
    ("accesskey", "secretkey"),
    ("admin", "admin"),
    ("admin", "password"),
    ("minio", "minio123"),
    ("minioadmin", "minioadmin"),
    ("root", "root"),
    ("rustfsadmin", "rustfsadmin"),
    ("test", "test"),
    ("vaultaire", "vaultaire"),
];

pub fn is_well_known(credentials: &Credentials) -> bool {
    WELL_KNOWN.contains(&(credentials.access_key.as_str(), credentials.secret_key.expose()))
}

/// The stricter rule for root credentials from the environment. `[first]` is checked by pairs, so
/// that the configuration files of earlier releases still start.
fn has_well_known_secret(credentials: &Credentials) -> bool {
    WELL_KNOWN.iter().any(|(_, secret)| *secret == credentials.secret_key.expose())
}

impl Settings {
    /// Makes the node a part of a demonstration, which waits every day until the access log is stored.
    pub fn follow_demo(&mut self, calendar: &Path) {
        self.access_log = Some(Duration::ZERO);
        self.demo_calendar = Some(calendar.to_owned());
    }

    pub fn metadata_cache_bytes(&self) -> u64 {
        let read_cache_bytes = self.cache.as_ref().map_or(0, |cache| cache.memory_bytes);
        memory::metadata_cache_bytes(self.memory_bytes, read_cache_bytes)
    }

    /// The path of the key file that decrypts all stored secrets and keys.
    pub fn secrets_path(&self) -> PathBuf {
        self.secrets_file.clone().unwrap_or_else(|| SecretCipher::path_in(&self.data_dir))
    }

    /// Refuses settings with which a node would start and then fail or be unsafe.
    pub fn check(&self) -> Result<(), Error> {
        if let Some(FirstUser { credentials, .. }) = &self.first.user
            && (is_well_known(credentials)
                || self.first.is_root && has_well_known_secret(credentials))
            && !self.s3_addr.ip().is_loopback()
        {
            let access_key = credentials.access_key.clone();
            return Err(Error::DefaultCredentials { access_key, addr: self.s3_addr });
        }
        for name in &self.first.buckets {
            BucketName::parse(name)
                .map_err(|invalid| Error::setting(format!("bucket {name}"), invalid))?;
        }
        if let Some(shards) = self.first.shards.filter(|shards| !(1..=SHARDS_MAX).contains(shards))
        {
            let why = format!("{shards} is not a number from 1 to {SHARDS_MAX}");
            return Err(Error::setting("first.shards", why));
        }
        self.check_website_domain()?;
        // Only a node that has peers can be a gateway.
        if self.peer.is_none() {
            self.check_backends(NodeKind::Storage)?;
        }
        let is_archive = |named: &&NamedBackend| {
            named.takes == Takes::NewObjects && named.config.archive_class().is_some()
        };
        if let Some(NamedBackend { name, .. }) = self.backends.iter().find(is_archive) {
            let why = format!(
                "{name} is an archive, whose objects must be restored before they can be read: \
                 name another backend for new objects, and let lifecycle rules or the tiering \
                 planner move them to {name}"
            );
            return Err(Error::setting("write_to", why));
        }
        let backends: Vec<(&str, &BackendConfig)> =
            self.backends.iter().map(|named| (named.name.as_str(), &named.config)).collect();
        ensure_apart(&backends)?;
        for (name, config) in backends {
            config.check().map_err(|(setting, why)| {
                Error::setting(format!("backends.{name}.{setting}"), why)
            })?;
        }
        Ok(())
    }

    /// Refuses an S3 domain below the website domain, where no request would reach the S3 API.
    fn check_website_domain(&self) -> Result<(), Error> {
        let Some(domain) = &self.website_domain else { return Ok(()) };
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let of_s3 =
            format!(".{}", self.base_domain.as_deref().unwrap_or_default()).to_ascii_lowercase();
        let why = if !domain.split('.').all(is_label) {
            "is not a domain name: write one such as web.example.com, without a scheme, a port or `*.`"
        } else if of_s3.ends_with(&format!(".{domain}")) {
            "would hide `base_domain`: give websites a domain of their own, such as web.example.com"
        } else {
            return Ok(());
        };
        Err(Error::setting("s3.website_domain", why))
    }

    /// Checks the settings that depend on the kind of node, which is known only from its data directory.
    pub fn check_backends(&self, kind: NodeKind) -> Result<(), Error> {
        let fail = |key: &str, why: String| Err(Error::setting(key, why));
        let has = |name: &String| self.backends.iter().any(|named| named.name == *name);
        let disk = self.backends.iter().find(|named| named.kind().is_of_node());
        match (kind, disk) {
            (NodeKind::Storage, _) if self.backends.is_empty() => fail(
                "backends",
                "at least one is needed: add a section such as [backends.hot] with kind = \"disk\" and a path (only a gateway \
                 has none, and has a [peer] section)"
                    .to_owned(),
            ),
            (NodeKind::Storage, _) => match self.write_to.iter().find(|name| !has(name)) {
                Some(name) => fail(
                    "write_to",
                    format!("names `{name}`, and there is no section [backends.{name}]"),
                ),
                None => Ok(()),
            },
            (NodeKind::Gateway, Some(named)) => fail(
                &format!("backends.{}", named.name),
                "is local to this node, and a gateway stores nothing that could be lost: remove \
                 the section; a gateway reaches the disks of the other nodes automatically"
                    .to_owned(),
            ),
            (NodeKind::Gateway, None) => Ok(()),
        }
    }
}

/// The allowed lengths of an access key and of a secret that the cluster has not generated.
const ACCESS_KEY_LEN: RangeInclusive<usize> = 3..=128;

const SECRET_LEN: RangeInclusive<usize> = 8..=128;

/// Refuses a key that a signature cannot name, or that is easily guessed.
pub fn check_chosen(credentials: &Credentials) -> Result<(), Error> {
    let (access_key, secret) = (&credentials.access_key, credentials.secret_key.expose());
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+".contains(&byte);
    let why = if !ACCESS_KEY_LEN.contains(&access_key.len()) || !access_key.bytes().all(plain) {
        let (least, most) = ACCESS_KEY_LEN.into_inner();
        format!("an access key may hold letters, digits and . _ - @ + only, {least} to {most}")
    } else if !SECRET_LEN.contains(&secret.len()) || secret.contains(char::is_control) {
        let (least, most) = SECRET_LEN.into_inner();
        format!("a secret is one line of {least} to {most} characters")
    } else if is_well_known(credentials) {
        format!("access key {access_key} with this secret is a well-known default; choose another")
    } else {
        return Ok(());
    };
    Err(Error::Usage(why))
}
