//! The TOML configuration file. Every key is optional, and unknown keys are errors with a
//! suggestion. `settings.rs` has the result, with all defaults filled in.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytesize::ByteSize;
use serde::Deserialize;
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_proto::policy::network::Network;
use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_router::limits::IDLE_TIMEOUT;
use vaultaire_router::ops::ownership_controls;
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::config::secret::SecretSource;

use crate::config::access_log::AccessLogSection;
use crate::config::backup::BackupSection;
use crate::config::cache::CacheSection;
use crate::config::functions::FunctionsSection;
use crate::config::gc::{self, Gc};
use crate::config::http::{HttpSection, TlsSection};
use crate::config::memory;
use crate::config::repair::RepairSection;
use crate::config::replication::ReplicationSection;
use crate::config::settings::{
    ADMIN_PORT, FirstStart, FirstUser, HTTP_PORT, NamedBackend, PEER_PORT, Peer, REGION, S3_PORT,
    SNAPSHOT_BYTES_PER_SECOND, SelfJoin, Settings, Takes, Tls,
};
use crate::config::tiering::TieringSection;

const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The least similarity, from 0 to 1, at which a known key is suggested for an unknown one.
const SIMILARITY_MIN: f64 = 0.6;

/// The whole file. The comments of its fields, and of theirs, are the manual's table of settings.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Directory for the journal, metadata and secrets. Use a dedicated disk that honors `fsync`.
    /// Required, here or as `--data-dir`.
    pub data_dir: Option<PathBuf>,
    /// File with the key that encrypts stored secrets and
    /// [encryption keys](../security/encryption.md). Move it to another disk or a mounted secret
    /// before you set this. Default: `secrets.key` in `data_dir`.
    pub secrets_file: Option<PathBuf>,
    /// Display name of the node; unique in a cluster. Default: `peer.advertise`, or `"node-1"`
    /// without `[peer]`.
    pub node_name: Option<String>,
    /// Region of the node, used as a
    /// [failure domain](../concepts/durability.md#replication-factor). The first node's region
    /// permanently becomes the cluster's region. Default: `"us-east-1"`.
    pub region: Option<String>,
    /// Availability zone of the node within its region, used as a failure domain.
    pub zone: Option<String>,
    /// Backends that receive new objects, in order of preference. Required with several
    /// `[backends]` sections. Default: the only backend.
    #[serde(default)]
    pub write_to: Vec<String>,
    /// [Memory](../operations/sizing.md#cpu-and-memory) for the node, such as `"4GiB"`, which sizes
    /// its metadata cache. A lower cgroup limit takes precedence. Default: a quarter of the
    /// machine's memory.
    #[serde(default, deserialize_with = "gc::size")]
    pub memory: Option<ByteSize>,
    #[serde(skip)]
    pub memory_variable: Option<String>,
    /// The S3 API.
    #[serde(default)]
    pub s3: S3,
    /// The admin API. Default: port 9001.
    #[serde(default)]
    pub admin: Surface,
    /// The [console](../guides/console.md), metrics and health checks.
    #[serde(default)]
    pub http: HttpSection,
    /// Communication between the nodes of a cluster. Default: a single node.
    pub peer: Option<PeerSection>,
    /// Scheduled [metadata backups](../operations/backup-restore.md). Use the same values on all
    /// nodes. Default: only the default backups, which retain no deleted data.
    pub backup: Option<BackupSection>,
    /// Repair of missing and corrupt copies.
    #[serde(default)]
    pub repair: RepairSection,
    /// [Cross-region replication](../guides/cross-region-replication.md).
    #[serde(default)]
    pub replication: ReplicationSection,
    /// [WebAssembly functions](../guides/functions.md).
    #[serde(default)]
    pub functions: FunctionsSection,
    /// Rate limits for moves between tiers, across all shards that this node leads.
    #[serde(default)]
    pub tiering: TieringSection,
    /// The [read cache](../guides/read-cache.md) for cloud backends and adopted buckets.
    #[serde(default)]
    pub cache: CacheSection,
    /// The log of object requests.
    #[serde(default)]
    pub access_log: AccessLogSection,
    /// [Garbage collection](../concepts/durability.md#garbage-collection) of unreferenced data.
    #[serde(default)]
    pub gc: Gc,
    /// Initial resources and settings, applied only at the cluster's first start.
    #[serde(default)]
    pub first: FirstSection,
    /// One section `[backends.NAME]` for each backend.
    #[serde(default)]
    pub backends: BTreeMap<String, BackendConfig>,
}

/// `[s3]`: the port that clients use.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3 {
    /// Listen address for S3 clients. Default: `127.0.0.1:9000`.
    pub addr: Option<SocketAddr>,
    /// Base URL of [share links](../security/share-links.md), such as `"https://s3.example.com"`.
    /// Default: this node's S3 port, at the host of `peer.advertise` if `addr` is a wildcard.
    pub public_url: Option<String>,
    /// Domain for virtual-hosted-style requests (`bucket.DOMAIN`).
    pub base_domain: Option<String>,
    /// Domain for [static websites](../guides/websites.md) (`bucket.DOMAIN`). Must differ from
    /// `base_domain`.
    pub website_domain: Option<String>,
    /// Maps storage classes in lifecycle and replication rules to tiers, such as
    /// `{ STANDARD_IA = "warm", GLACIER = "cold" }`. Use the same value on all nodes.
    #[serde(default)]
    pub storage_classes: BTreeMap<String, String>,
    /// Allow [public policies](../security/access-control.md#make-a-bucket-public) on buckets that
    /// have no Block Public Access configuration. Use the same value on all nodes. Default:
    /// `false`.
    #[serde(default)]
    pub public_buckets: bool,
    /// Object Ownership of buckets without ownership controls. `"BucketOwnerPreferred"` and
    /// `"ObjectWriter"` enable [ACLs](../security/access-control.md#access-control-lists-acls). Use
    /// the same value on all nodes. Default: `"BucketOwnerEnforced"`.
    pub object_ownership: Option<String>,
    /// Addresses of trusted load balancers, such as `["10.0.0.0/8"]`. Their `X-Forwarded-For`
    /// header supplies the client address for [policies](../security/access-control.md). Default:
    /// `[]`.
    #[serde(default)]
    pub trusted_proxies: Vec<String>,
    /// Allowed origins for buckets without their own [CORS rules](../guides/websites.md#cors), such
    /// as `["https://app.example.com"]`; `["*"]` allows all. Default: `[]`.
    #[serde(default)]
    pub cors_origins: Vec<String>,
    /// Close idle connections after this time. Set it above the load balancer's idle timeout, so
    /// that no request is sent on a closing connection. Default: `"75s"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub idle_timeout: Option<Duration>,
    /// [TLS](../security/tls.md) for the S3 API. Default: plain HTTP.
    pub tls: Option<TlsSection>,
}

impl S3 {
    /// Browsers send an origin without a path, so one with a path would never match.
    fn check_cors_origins(&self) -> Result<(), Error> {
        let is_origin = |text: &str| {
            let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
            let host = host.filter(|host| !host.is_empty() && !host.contains(['/', ' ']));
            text == "*" || host.is_some() && text.matches('*').count() <= 1
        };
        match self.cors_origins.iter().find(|text| !is_origin(text)) {
            None => Ok(()),
            Some(text) => Err(Error::setting(
                "s3.cors_origins",
                format!(
                    "has {text:?}: an origin is what a browser's address bar shows up to the first `/` of the path, such as \
                     \"https://app.example.com\", with one `*` at most; \"*\" is every website"
                ),
            )),
        }
    }

    fn trusted_proxies(&self) -> Result<Vec<Network>, Error> {
        let parse = |text: &String| {
            Network::parse(text).ok_or_else(|| {
                let why = format!(
                    "has {text:?}: write an address or a range of them, such as \"10.0.0.0/8\""
                );
                Error::setting("s3.trusted_proxies", why)
            })
        };
        self.trusted_proxies.iter().map(parse).collect()
    }

    fn object_ownership(&self) -> Result<ObjectOwnership, Error> {
        let Some(name) = &self.object_ownership else { return Ok(ObjectOwnership::default()) };
        ownership_controls::parse(name).ok_or_else(|| {
            let why = format!(
                "is {name:?}: use \"BucketOwnerEnforced\", \"BucketOwnerPreferred\" or \"ObjectWriter\""
            );
            Error::setting("s3.object_ownership", why)
        })
    }

    fn idle_timeout(&self) -> Result<Duration, Error> {
        match self.idle_timeout {
            Some(Duration::ZERO) => Err(Error::Setting {
                key: "s3.idle_timeout".to_owned(),
                why: "must be more than zero: no request could arrive".to_owned(),
            }),
            given => Ok(given.unwrap_or(IDLE_TIMEOUT)),
        }
    }
}

/// `[admin]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Surface {
    /// Listen address. Default: `127.0.0.1:9001`.
    pub addr: Option<SocketAddr>,
}

/// `[peer]`: how other nodes reach this one. Without it, the node is a cluster of its own.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerSection {
    /// Listen address for other nodes. Default: `127.0.0.1:9003`.
    pub addr: Option<SocketAddr>,
    /// The `host:port` at which other nodes connect to this one. Required if `addr` is a wildcard.
    /// Default: `addr`.
    pub advertise: Option<String>,
    /// Addresses (`host:port`) to try when nodes do not answer at their last known address, as
    /// after [all addresses have changed](../operations/scaling.md#change-the-addresses-of-nodes).
    /// Default: `[]`.
    #[serde(default)]
    pub seeds: Vec<String>,
    /// Bandwidth limit for Raft snapshots sent to lagging nodes. Default: `"64MiB"`.
    #[serde(default, deserialize_with = "gc::size")]
    pub snapshot_bytes_per_second: Option<ByteSize>,
    /// The `host:port` of an existing member. A server with an empty data directory joins the
    /// cluster through it automatically.
    pub join: Option<String>,
    /// File with a join token. The server waits until the file is available. Required with `join`.
    pub join_token_file: Option<PathBuf>,
}

impl PeerSection {
    fn settle(self) -> Result<Peer, Error> {
        let addr = self.addr.unwrap_or(SocketAddr::from(([127, 0, 0, 1], PEER_PORT)));
        let advertise = match self.advertise {
            Some(advertise) => advertise,
            None if addr.ip().is_unspecified() => {
                let why = format!(
                    "is missing: other nodes cannot connect to {addr}; specify the host name or \
                     address at which they reach this node"
                );
                return Err(Error::setting("peer.advertise", why));
            }
            None => addr.to_string(),
        };
        let join = match (self.join, self.join_token_file) {
            (Some(member), Some(token_file)) => Some(SelfJoin { member, token_file }),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => {
                let why = "set both, or set neither and run `vaultaire cluster join`";
                return Err(Error::setting("peer.join, peer.join_token_file", why));
            }
        };
        let member = join.iter().map(|join| ("peer.join", &join.member));
        let named = std::iter::once(("peer.advertise", &advertise)).chain(member);
        for (key, address) in named.chain(self.seeds.iter().map(|seed| ("peer.seeds", seed))) {
            let port = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(port)) if port > 0) {
                let why = format!("{address} is not host:port with a port above 0");
                return Err(Error::setting(key, why));
            }
        }
        Ok(Peer { addr, advertise, seeds: self.seeds, join })
    }
}

/// `[first]`: what the first start of a cluster creates.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FirstSection {
    /// Name of the first user. Default: `"admin"`.
    pub user: Option<String>,
    /// Access key of the first user. Well-known credentials such as `minioadmin` are refused unless
    /// `s3.addr` is a loopback address.
    pub access_key: Option<String>,
    /// File with the secret key. Required with `access_key`.
    pub secret_key_file: Option<PathBuf>,
    /// A bucket to create for the first user.
    pub bucket: Option<String>,
    /// Number of Raft groups that hold the object index, 1 to 64. Fixed for the life of the
    /// cluster. Default: `4`.
    pub shards: Option<u16>,
}

impl Config {
    /// Reads and checks a file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let fail = |message: String| Error::Config { path: path.to_owned(), message };
        let size = std::fs::metadata(path).map_err(|source| Error::file("read", path, source))?;
        if size.len() > FILE_BYTES_MAX {
            return Err(fail("larger than 1 MiB: this is not a configuration file".to_owned()));
        }
        let text =
            std::fs::read_to_string(path).map_err(|source| Error::file("read", path, source))?;
        Ok(Self::of_text(&text, path)?.with_environment(|name| std::env::var(name).ok()))
    }

    /// The configuration that a file at `path` would have with this text, without environment variables.
    pub fn of_text(text: &str, path: &Path) -> Result<Self, Error> {
        let fail = |message: String| Error::Config { path: path.to_owned(), message };
        let folder = path.parent().unwrap_or(Path::new("."));
        Ok(Self::parse(text).map_err(fail)?.relative_to(folder))
    }

    /// Parses the text of a file. Errors name the line, and the key that was probably meant.
    pub fn parse(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| explain(text, &error))
    }

    /// Applies environment variables, for the settings that differ between machines that share one file.
    pub(super) fn with_environment(mut self, variable: impl Fn(&str) -> Option<String>) -> Self {
        let given = |name| variable(name).filter(|text| !text.is_empty());
        self.node_name = given("VAULTAIRE_NODE_NAME").or(self.node_name);
        self.zone = given("VAULTAIRE_ZONE").or(self.zone);
        self.s3.public_url = given("VAULTAIRE_S3_PUBLIC_URL").or(self.s3.public_url);
        self.http.public_url = given("VAULTAIRE_HTTP_PUBLIC_URL").or(self.http.public_url);
        self.memory_variable = given(memory::VARIABLE);
        if let Some(peer) = &mut self.peer {
            peer.advertise = given("VAULTAIRE_PEER_ADVERTISE").or(peer.advertise.take());
        }
        self
    }

    /// Paths in a file are relative to the file, wherever the command was typed.
    fn relative_to(mut self, folder: &Path) -> Self {
        let resolve = |path: &mut PathBuf| *path = folder.join(&*path);
        self.data_dir.as_mut().map(resolve);
        self.secrets_file.as_mut().map(resolve);
        self.functions.socket.as_mut().map(resolve);
        self.cache.path.as_mut().map(resolve);
        self.http.paths().into_iter().for_each(resolve);
        self.first.secret_key_file.as_mut().map(resolve);
        if let Some(backup) = &mut self.backup {
            backup.passphrase_file.as_mut().map(resolve);
        }
        if let Some(peer) = &mut self.peer {
            peer.join_token_file.as_mut().map(resolve);
        }
        if let Some(tls) = &mut self.s3.tls {
            resolve(&mut tls.cert_file);
            resolve(&mut tls.key_file);
        }
        for backend in self.backends.values_mut() {
            if let BackendConfig::Disk(disk) = backend {
                // An empty path is a missing one, which `settle` reports.
                let paths = disk.paths.iter_mut().chain([&mut disk.path]);
                paths.filter(|path| !path.as_os_str().is_empty()).for_each(resolve);
            }
            for path in backend.certificate_files() {
                resolve(path);
            }
            for (_, secret) in backend.secrets() {
                if let SecretSource::File(path) = secret {
                    resolve(path);
                }
            }
        }
        self
    }

    /// Fills in every default, and checks the result.
    pub fn settle(self) -> Result<Settings, Error> {
        let Some(data_dir) = self.data_dir else {
            let why = "is missing: specify the directory for the node's journal and metadata";
            return Err(Error::setting("data_dir", why));
        };
        let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let rate = self.peer.as_ref().and_then(|peer| peer.snapshot_bytes_per_second);
        let snapshot_bytes_per_second =
            rate.map_or(SNAPSHOT_BYTES_PER_SECOND, |size| size.as_u64());
        if snapshot_bytes_per_second == 0 {
            let why = "must be more than zero: no node could catch up";
            return Err(Error::setting("peer.snapshot_bytes_per_second", why));
        }
        let peer = self.peer.map(PeerSection::settle).transpose()?;
        // Node names must be unique in a cluster, as the advertised addresses are.
        let name = peer.as_ref().map_or("node-1", |peer| peer.advertise.as_str()).to_owned();
        let idle_timeout = self.s3.idle_timeout()?;
        self.s3.check_cors_origins()?;
        let trusted_proxies = self.s3.trusted_proxies()?;
        let object_ownership = self.s3.object_ownership()?;
        let backends = order_backends(self.write_to.clone(), self.backends)?;
        let backup = self.backup.map(|section| section.settle(&backends, peer.is_some()));
        let backup = backup.transpose()?;
        let settings = Settings {
            data_dir,
            secrets_file: self.secrets_file,
            node_name: self.node_name.unwrap_or(name),
            region: self.region.unwrap_or_else(|| REGION.to_owned()),
            zone: self.zone.unwrap_or_default(),
            s3_addr: self.s3.addr.unwrap_or_else(|| local(S3_PORT)),
            admin_addr: self.admin.addr.unwrap_or_else(|| local(ADMIN_PORT)),
            http_addr: self.http.addr.unwrap_or_else(|| local(HTTP_PORT)),
            console: self.http.settle(self.s3.public_url)?,
            peer,
            snapshot_bytes_per_second,
            base_domain: self.s3.base_domain,
            website_domain: self.s3.website_domain.map(|domain| domain.to_ascii_lowercase()),
            storage_classes: self.s3.storage_classes,
            public_buckets: self.s3.public_buckets,
            object_ownership,
            trusted_proxies,
            cors_origins: self.s3.cors_origins,
            idle_timeout,
            tls: match self.s3.tls {
                Some(TlsSection { cert_file, key_file }) => Tls::Files { cert_file, key_file },
                None => Tls::Off,
            },
            garbage: self.gc.settle()?,
            repair: self.repair.settle()?,
            replication_requires_remote: self.replication.require_remote,
            replication_bytes_per_second: self.replication.settle()?,
            functions_socket: self.functions.socket,
            tiering: self.tiering.settle()?,
            memory_bytes: memory::settle(self.memory, self.memory_variable.as_deref())?,
            cache: self.cache.settle(&backends)?,
            access_log: self.access_log.settle()?,
            demo_calendar: None,
            taken_over: Vec::new(),
            is_restoring: false,
            write_to: self.write_to,
            backends,
            backup,
            first: self.first.settle()?,
        };
        settings.check()?;
        Ok(settings)
    }
}

/// The backends that take new objects first, in the order given; then the others by name.
fn order_backends(
    write_to: Vec<String>,
    mut backends: BTreeMap<String, BackendConfig>,
) -> Result<Vec<NamedBackend>, Error> {
    if let Some(name) = backends.keys().find(|name| name.is_empty() || name.contains(['@', '#'])) {
        let key = format!("backends.{name:?}");
        let why = "a backend's name has no `@` and no `#`: `hot@3` is the disk hot of node 3, and \
                   `hot@3#7` the one with id 7 that was lost";
        return Err(Error::setting(key, why));
    }
    let fail = |why: String| Err(Error::setting("write_to", why));
    if write_to.is_empty() && backends.len() > 1 {
        let names: Vec<&str> = backends.keys().map(String::as_str).collect();
        return fail(format!(
            "is missing: specify which of {} receive new objects, in order of preference",
            names.join(", ")
        ));
    }
    let (said, mut ordered) = (!write_to.is_empty(), Vec::new());
    for name in write_to {
        // Only a gateway may name a backend that it has not configured: `Settings::check_backends`.
        if let Some(config) = backends.remove(&name) {
            ordered.push(NamedBackend { name, config, takes: Takes::NewObjects });
        }
    }
    let takes = if said { Takes::Nothing } else { Takes::NewObjects };
    ordered.extend(backends.into_iter().map(|(name, config)| NamedBackend { name, config, takes }));
    split_lists(ordered)
}

/// Expands each section with a list of paths into one backend for each path.
fn split_lists(sections: Vec<NamedBackend>) -> Result<Vec<NamedBackend>, Error> {
    let mut backends = Vec::new();

    for NamedBackend { name, config, takes } in sections {
        let configs = config
            .split()
            .map_err(|(setting, why)| Error::setting(format!("backends.{name}.{setting}"), why))?;
        let named = |config| NamedBackend { name: name.clone(), config, takes };
        backends.extend(configs.into_iter().map(named));
    }
    Ok(backends)
}

impl FirstSection {
    fn settle(self) -> Result<FirstStart, Error> {
        let user = match (self.access_key, self.secret_key_file) {
            (None, None) => None,
            (Some(access_key), Some(path)) => {
                let fail = |why: String| Error::setting("first.secret_key_file", why);
                let text = std::fs::read_to_string(&path).map_err(|source| {
                    fail(format!(
                        "cannot read {}: {source}; write the secret into it",
                        path.display()
                    ))
                })?;
                let secret_key = Secret::new(text.trim());
                if secret_key.expose().is_empty() {
                    return Err(fail(format!(
                        "{} is empty; write the secret into it",
                        path.display()
                    )));
                }
                Some(FirstUser {
                    name: self.user.unwrap_or_else(|| "admin".to_owned()),
                    credentials: Credentials { access_key, secret_key },
                })
            }
            (Some(_), None) | (None, Some(_)) => {
                let why = "set both, or set neither and run `vaultaire access-key create`";
                return Err(Error::setting("first.access_key, first.secret_key_file", why));
            }
        };
        if self.bucket.is_some() && user.is_none() {
            let why = "needs an owner: set first.access_key and first.secret_key_file too";
            return Err(Error::setting("first.bucket", why));
        }
        let buckets = self.bucket.into_iter().collect();
        Ok(FirstStart { user, is_root: false, buckets, shards: self.shards })
    }
}

/// The error with its line and, for a misspelt key, the one that was probably meant.
fn explain(text: &str, error: &toml::de::Error) -> String {
    let message = error.message();
    let place = match error.span() {
        Some(span) => {
            let before = text.get(..span.start).unwrap_or_default();
            format!("line {}: ", before.matches('\n').count() + 1)
        }
        None => String::new(),
    };
    format!("{place}{message}{}", suggestion(message).unwrap_or_default())
}

/// serde names the unknown key first and then all it knows, each between backticks.
fn suggestion(message: &str) -> Option<String> {
    if !message.starts_with("unknown field") && !message.starts_with("unknown variant") {
        return None;
    }
    let mut quoted = message.split('`').skip(1).step_by(2);
    let unknown = quoted.next()?;
    let scored = quoted.map(|known| (strsim::jaro_winkler(unknown, known), known));
    let (score, best) = scored.max_by(|one, two| one.0.total_cmp(&two.0))?;
    (score >= SIMILARITY_MIN).then(|| format!("; did you mean `{best}`?"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn an_unknown_key_is_named_with_its_line_and_the_one_meant() {
        for (text, line, meant) in [
            ("data_dri = \"x\"", "line 1", "did you mean `data_dir`?"),
            ("[gc]\nupload_grase = \"1s\"", "line 2", "did you mean `upload_grace`?"),
            ("\n[s3]\nadress = \"x\"", "line 3", "did you mean `addr`?"),
        ] {
            let error = Config::parse(text).unwrap_err();
            assert!(error.contains(line) && error.contains(meant), "{error}");
        }
        let error = Config::parse("zzz = 1").unwrap_err();
        assert!(
            error.contains("unknown field `zzz`") && !error.contains("did you mean"),
            "{error}"
        );
    }

    #[test]
    fn backends_are_sections_and_the_order_of_writes_is_said() {
        let text =
            "[backends.cold]\nkind = \"memory\"\n[backends.hot]\nkind = \"disk\"\npath = \"hot\"";
        let error = Config::parse(text).unwrap();
        let error = order_backends(Vec::new(), error.backends).unwrap_err().to_string();
        assert!(error.contains("cold, hot"), "{error}");
        let config = Config::parse(&format!("write_to = [\"hot\"]\n{text}")).unwrap();
        let config = config.relative_to(Path::new("/etc/vaultaire"));
        let ordered = order_backends(config.write_to, config.backends).unwrap();
        let named: Vec<_> = ordered.iter().map(|one| (one.name.as_str(), one.takes)).collect();
        assert_eq!(named, [("hot", Takes::NewObjects), ("cold", Takes::Nothing)]);
        let BackendConfig::Disk(disk) = &ordered[0].config else { panic!("not a disk") };
        assert_eq!(disk.path, Path::new("/etc/vaultaire/hot"));
        let absent = format!("data_dir = \"x\"\nwrite_to = [\"warm\"]\n{text}");
        let error = Config::parse(&absent).unwrap().settle().unwrap_err().to_string();
        assert!(error.contains("[backends.warm]"), "{error}");
        let strange = Config::parse("[backends.\"hot@3\"]\nkind = \"memory\"").unwrap();
        let error = order_backends(Vec::new(), strange.backends).unwrap_err().to_string();
        assert!(error.contains("hot@3") && error.contains("no `@`"), "{error}");
        let error = Config::parse("[backends.a]\nkind = \"disk\"\npaht = \"x\"").unwrap_err();
        assert!(error.contains("did you mean `path`?"), "{error}");
    }

    #[test]
    fn a_list_has_a_backend_for_each_path() {
        let settle = |keys: &str| {
            let text = format!("data_dir = \"x\"\n[backends.hot]\nkind = \"disk\"\n{keys}");
            Config::parse(&text).unwrap().relative_to(Path::new("/etc")).settle()
        };

        let backends = settle("paths = [\"a\", \"/b\"]").unwrap().backends;
        assert_eq!(backends.len(), 2);
        for (named, path) in backends.iter().zip(["/etc/a", "/b"]) {
            let BackendConfig::Disk(disk) = &named.config else { panic!("not a disk") };
            assert_eq!((named.name.as_str(), disk.path.as_path()), ("hot", Path::new(path)));
        }

        for (keys, advice) in [
            ("", "specify a directory"),
            ("paths = []", "specify a directory"),
            ("paths = [\"a\", \"\"]", "an empty path"),
            ("path = \"a\"\npaths = [\"b\"]", "move that path into the list"),
            ("paths = [\"a\", \"a\"]", "its own location"),
        ] {
            let error = settle(keys).unwrap_err().to_string();
            assert!(error.contains(advice), "{keys}: {error}");
        }
    }

    #[test]
    fn what_is_missing_is_said() {
        let error = Config::parse("").unwrap().settle().unwrap_err().to_string();
        assert!(error.contains("data_dir"), "{error}");
        let error = Config::parse("data_dir = \"x\"").unwrap().settle().unwrap_err().to_string();
        assert!(error.contains("[backends.hot]"), "{error}");
        let never = "data_dir = \"x\"\n[peer]\nsnapshot_bytes_per_second = \"0B\"";
        let error = Config::parse(never).unwrap().settle().unwrap_err().to_string();
        assert!(error.contains("peer.snapshot_bytes_per_second"), "{error}");
        let half = "data_dir = \"x\"\n[first]\naccess_key = \"VTA\"";
        let error = Config::parse(half).unwrap().settle().unwrap_err().to_string();
        assert!(error.contains("secret_key_file"), "{error}");
    }
}
