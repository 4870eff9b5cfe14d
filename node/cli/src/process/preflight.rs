//! Finds what would stop the start of a node, without starting it.

use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::identity;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::{NamedBackend, Settings, Tls};
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::config::secret::SecretSource;

use crate::process::account::Account;

/// The directories of a node's disk backends.
pub fn disks(settings: &Settings) -> Vec<PathBuf> {
    let path_of = |named: &NamedBackend| match &named.config {
        BackendConfig::Disk(disk) => Some(disk.path.clone()),
        BackendConfig::Memory(_)
        | BackendConfig::S3(_)
        | BackendConfig::Azure(_)
        | BackendConfig::Google(_) => None,
    };
    settings.backends.iter().filter_map(path_of).collect()
}

/// All directories that a node writes to, beginning with its data directory.
pub fn written_directories(settings: &Settings) -> Vec<PathBuf> {
    let cache = settings.cache.as_ref().and_then(|cache| cache.directory.as_ref());

    let mut directories = vec![settings.data_dir.clone()];
    directories.extend(disks(settings));
    directories.extend(cache.map(|directory| directory.path.clone()));
    directories
}

/// Fails if the directory of a disk cannot be created. Returns a warning instead for each disk of a node that has
/// served, because such a node starts without it.
pub fn check_disks(settings: &Settings) -> Result<Vec<String>, Error> {
    let has_served = identity::has_served(&settings.data_dir)?;

    let mut warnings = Vec::new();
    for named in &settings.backends {
        match missing_folder(named, &settings.data_dir) {
            Some(why) if has_served => warnings.push(format!("backend {} {why}", named.name)),
            Some(why) => return Err(Error::setting(format!("backends.{}.path", named.name), why)),
            None => {}
        }
    }
    Ok(warnings)
}

/// Why the folder of a disk can neither be used nor made. A node makes its data directory with all
/// above it, and the folder itself. Any other missing folder is most likely a disk that is not mounted.
fn missing_folder(named: &NamedBackend, data_dir: &Path) -> Option<String> {
    let BackendConfig::Disk(disk) = &named.config else { return None };
    let path = disk.path.as_path();
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    let above = above.unwrap_or(Path::new("."));
    // A folder that this user may not inspect counts as present.
    let is_absent =
        |path: &Path| path.metadata().is_err_and(|why| why.kind() == ErrorKind::NotFound);
    let (shown, above_shown) = (path.display(), above.display());
    if path.is_file() {
        Some(format!("is {shown}, which is a file: specify a directory"))
    } else if is_absent(path) && is_absent(above) && !data_dir.starts_with(above) {
        Some(format!(
            "is {shown}, but the directory {above_shown} does not exist: mount the disk, or create the directory"
        ))
    } else {
        None
    }
}

/// Describes each address on which the node could not listen now.
pub fn unavailable_addresses(settings: &Settings) -> Vec<String> {
    let may_run = identity::is_held(&settings.data_dir) || identity::is_closed(&settings.data_dir);

    let mut addresses = vec![
        ("s3.addr", settings.s3_addr),
        ("admin.addr", settings.admin_addr),
        ("http.addr", settings.http_addr),
    ];
    addresses.extend(settings.peer.iter().map(|peer| ("peer.addr", peer.addr)));

    let describe = |(key, address)| {
        // A running node uses its ports itself.
        let is_relevant = |error: &io::Error| !may_run || error.kind() != ErrorKind::AddrInUse;
        let error = TcpListener::bind(address).err().filter(is_relevant)?;
        Some(format!("the node cannot listen on {address} ({key}): {error}"))
    };
    addresses.into_iter().filter_map(describe).collect()
}

/// Fails if the node's user cannot read a file that the configuration names.
pub fn ensure_readable(settings: &Settings, account: &Account) -> Result<(), Error> {
    match named_files(settings).into_iter().find(|file| account.cannot_read(file)) {
        Some(file) => Err(Error::Unmet(format!(
            "the node's user cannot read {}: give its group read access to the file and to the \
             directories above it",
            file.display()
        ))),
        None => Ok(()),
    }
}

fn named_files(settings: &Settings) -> Vec<PathBuf> {
    let mut files = Vec::from_iter(settings.secrets_file.clone());

    if let Tls::Files { cert_file, key_file } = &settings.tls {
        files.extend([cert_file.clone(), key_file.clone()]);
    }
    if let Some(tls) = &settings.console.tls {
        files.extend([tls.cert_file.clone(), tls.key_file.clone()]);
    }

    for named in &settings.backends {
        let mut config = named.config.clone();
        files.extend(config.certificate_files().into_iter().map(|file| file.clone()));

        for (_, secret) in config.secrets() {
            if let SecretSource::File(file) = secret {
                files.push(file.clone());
            }
        }
    }
    files
}
