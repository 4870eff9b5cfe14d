//! Writes the configuration files, and chooses the ports, of the nodes of `vaultaire dev --nodes N` and `--regions N`.

use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};

use rand::RngExt;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::config::settings::{ADMIN_PORT, HTTP_PORT, PEER_PORT, S3_PORT};
use vaultaire_server::start::listen;
use vaultaire_storage::config::DiskConfig;

use super::{Args, USER};
use crate::dev_directory::{BACKENDS_FOLDER, TIERS, disks};

/// The secret of the first access key, for all nodes.
pub const SECRET_FILE: &str = "secret-key";

/// Below the ports that Linux assigns by itself (32768 and up), and above those of services.
const FREE_PORTS: Range<u16> = 20_000..32_000;
const PORT_ATTEMPTS_MAX: usize = 100;

const PORT_STEP: u16 = 10;

/// A node of the cluster, or the only one of a region, with its files.
#[derive(Clone)]
pub struct Member {
    pub number: u16,
    pub region: Option<&'static str>,
    pub role: NodeRole,
    pub data_dir: PathBuf,
    pub config: PathBuf,
    pub log: PathBuf,
    /// The file with the simulated date, in a demonstration.
    pub demo_calendar: Option<PathBuf>,
}

impl Member {
    pub fn name(&self) -> String {
        self.region.map_or_else(|| format!("node-{}", self.number), str::to_owned)
    }

    /// The address of this node, given that of the first or its usual port.
    fn addr(&self, given: Option<SocketAddr>, port: u16) -> SocketAddr {
        let mut addr = given.unwrap_or(SocketAddr::from(([127, 0, 0, 1], port)));
        if addr.port() != 0 {
            addr.set_port(addr.port().saturating_add((self.number - 1) * PORT_STEP));
        }
        addr
    }
}

/// Fails if a node that has no file yet cannot have its ports. Once they are in its file, the flags
/// that the error recommends would change nothing.
pub async fn check_ports(member: &Member, args: &Args) -> Result<(), Error> {
    if member.config.exists() {
        return Ok(());
    }
    let overrides = &args.overrides;
    for (surface, flag, given, port) in [
        ("S3", "--s3-addr", overrides.s3_addr, S3_PORT),
        ("admin gRPC", "--admin-addr", overrides.admin_addr, ADMIN_PORT),
        ("HTTP", "--http-addr", overrides.http_addr, HTTP_PORT),
    ] {
        listen::bind_addr(surface, flag, member.addr(given, port)).await?;
    }
    Ok(())
}

/// Writes a node's file unless it exists, so that changes of the user stay.
pub fn configure(
    path: &Path,
    member: &Member,
    members: &[Member],
    args: &Args,
    credentials: &Credentials,
) -> Result<(), Error> {
    if member.config.exists() {
        return Ok(());
    }
    let configs = existing_configs(members)?;

    let at = |given, port| member.addr(given, port);
    let overrides = &args.overrides;
    let mut s3 = at(overrides.s3_addr, S3_PORT);
    let (title, peer, bucket) = match member.region {
        None => (
            format!("Node {} of a cluster", member.number),
            format!("[peer]\naddr = \"{}\"\n\n", peer_addr(member, s3, &configs)?),
            format!("bucket = \"{}\"\n", args.bucket),
        ),
        // A region's bucket is created later, with versioning.
        Some(region) => (format!("Region {region},"), String::new(), String::new()),
    };
    if member.region.is_some() && s3.port() == 0 {
        // The other regions store this port, so it must be fixed.
        s3.set_port(free_port(FREE_PORTS, &configs)?.port());
    }
    let mut text = format!(
        "# {title} for development. Edits are kept; the file is recreated if it is missing.\n\
         data_dir = {data_dir:?}\nnode_name = \"{name}\"\n\
         write_to = [\"{hot}\"]\n\n\
         [s3]\naddr = \"{s3}\"\nbase_domain = \"localhost\"\nwebsite_domain = \"web.localhost\"\n\n\
         [admin]\naddr = \"{admin}\"\n\n\
         [http]\naddr = \"{http}\"\n\n{peer}\
         [first]\nuser = \"{USER}\"\naccess_key = \"{access_key}\"\nsecret_key_file = {secret:?}\n{bucket}",
        name = member.name(),
        data_dir = member.data_dir,
        hot = TIERS[0].0,
        admin = at(overrides.admin_addr, ADMIN_PORT),
        http = at(overrides.http_addr, HTTP_PORT),
        access_key = credentials.access_key,
        secret = path.join(SECRET_FILE),
    );
    if member.role != NodeRole::Gateway {
        text.push_str(&disk_sections(path, &member.name(), args.archives)?);
    }
    files::write(&member.config, text.as_bytes(), Readers::Owner)
}

/// The text of all configuration files that these nodes have so far.
fn existing_configs(members: &[Member]) -> Result<String, Error> {
    let paths = members.iter().map(|member| &member.config).filter(|path| path.exists());
    paths
        .map(|path| std::fs::read_to_string(path).map_err(|error| Error::file("read", path, error)))
        .collect()
}

fn peer_addr(member: &Member, s3: SocketAddr, configs: &str) -> Result<SocketAddr, Error> {
    let usual = member.addr(None, PEER_PORT);
    // No flag chooses this port, so one that is taken is replaced.
    match s3.port() == 0 || TcpListener::bind(usual).is_err() {
        true => free_port(FREE_PORTS, configs),
        false => Ok(usual),
    }
}

/// Creates the folder that a node's disks are in.
pub fn create_disk_folder(path: &Path, node: &str) -> Result<PathBuf, Error> {
    let folder = path.join(BACKENDS_FOLDER).join(node);
    files::create_private_dir(&path.join(BACKENDS_FOLDER))
        .and_then(|()| files::create_private_dir(&folder))
        .map_err(|source| Error::file("create", &folder, source))?;
    Ok(folder)
}

/// The sections of a node's disks. Creates the folder that they are in.
fn disk_sections(path: &Path, node: &str, archives: bool) -> Result<String, Error> {
    let folder = create_disk_folder(path, node)?;
    let section = |(name, _, disk): (&str, _, DiskConfig)| {
        let DiskConfig { path, acts_as, restore_seconds, .. } = disk;
        let acts_as = acts_as.map_or_else(String::new, |class| {
            format!("acts_as = {class:?}\nrestore_seconds = {restore_seconds}\n")
        });
        format!("\n[backends.{name}]\nkind = \"disk\"\npath = {path:?}\n{acts_as}")
    };
    Ok(disks(&folder, archives).into_iter().map(section).collect())
}

/// A port that is free now. Peers must know it before the node listens, and it must be free again
/// after a restart, so it is not one that Linux may assign to another process. The ports in
/// `configs` are taken too, although their nodes do not listen yet.
fn free_port(ports: Range<u16>, configs: &str) -> Result<SocketAddr, Error> {
    let mut last = None;
    for _ in 0..PORT_ATTEMPTS_MAX {
        let port = rand::rng().random_range(ports.clone());
        if configs.contains(&format!(":{port}")) {
            continue;
        }

        let addr = SocketAddr::from(([127, 0, 0, 1], port));
        match TcpListener::bind(addr) {
            Ok(_) => return Ok(addr),
            Err(error) => last = Some(error),
        }
    }
    let why = last.map(|error| error.to_string()).unwrap_or_default();
    Err(Error::engine("a free port", why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_a_stopped_node_is_not_free() {
        let addr = free_port(FREE_PORTS, "").unwrap();
        let only = addr.port()..addr.port() + 1;

        assert!(free_port(only, &format!("addr = \"{addr}\"")).is_err());
    }
}
