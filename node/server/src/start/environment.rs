//! Start-up checks for a server that is configured by environment variables. Variables change more easily than a
//! file, so two files in the data directory record how the server was started before.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::identity::{DataDir, LOCK};
use vaultaire_cluster::data_dir::recovery_hints;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::environment::{ACCESS_KEY, BACKEND_FOLDER};

/// Exists while the server in this directory runs without a configuration file.
const NO_CONFIG: &str = "no-config";

/// Contains the root access key of the last start that found or created that key.
const ROOT_ACCESS_KEY: &str = "root-access-key";

/// The entries of a locked directory that no server has used.
const UNUSED: [&str; 2] = [LOCK, "lost+found"];

const ONLY_OBJECT_DATA: [&str; 2] = [BACKEND_FOLDER, "lost+found"];

/// Entries that show that a cluster exists, even if its identity file is lost.
const CLUSTER_DATA: [&str; 3] = ["journal", "tables", BACKEND_FOLDER];

/// Admits a server without a configuration file to an empty directory or to its own. Any other
/// directory belongs to a node whose peers, backends and TLS the defaults would omit.
pub fn claim_without_config(data_dir: &DataDir) -> Result<(), Error> {
    let marker = data_dir.path().join(NO_CONFIG);
    if files::read(&marker)?.is_some() {
        return ensure_identity_is_kept(data_dir);
    }

    if !holds_only(data_dir.path(), &UNUSED)? {
        return Err(Error::Usage(format!(
            "the data directory {} was last used with a configuration file or by `vaultaire dev`; pass that file with --config, or choose an empty directory",
            data_dir.path().display()
        )));
    }
    allow_no_config(data_dir.path())
}

/// Records that the server in this directory runs without a configuration file.
pub fn allow_no_config(data_dir: &Path) -> Result<(), Error> {
    files::write(&data_dir.join(NO_CONFIG), b"", Readers::Everyone)
}

/// Lets a restore use a directory that holds only the object data of a server without a
/// configuration file. Without a lock file, that directory would be refused as foreign.
pub fn accept_backend_folder(data_dir: &Path) -> Result<(), Error> {
    if !data_dir.join(BACKEND_FOLDER).is_dir() {
        return Err(Error::Usage(format!(
            "{} has no {BACKEND_FOLDER}, where a server without a configuration file keeps its \
             objects: move that directory there, or pass the node's configuration with --config",
            data_dir.display()
        )));
    }
    if !holds_only(data_dir, &ONLY_OBJECT_DATA)? {
        return Ok(());
    }

    let lock = data_dir.join(LOCK);
    let created = fs::OpenOptions::new().create(true).append(true).open(&lock);
    created.map(drop).map_err(|source| Error::file("create", &lock, source))
}

/// Records that the server has started with a configuration file, which it needs from now on.
pub fn require_config(data_dir: &Path) -> Result<(), Error> {
    let marker = data_dir.join(NO_CONFIG);
    match fs::remove_file(&marker) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(Error::file("remove", &marker, source))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn holds_only(path: &Path, allowed: &[&str]) -> Result<bool, Error> {
    let fail = |source| Error::file("read", path, source);
    for entry in fs::read_dir(path).map_err(fail)? {
        let name = entry.map_err(fail)?.file_name();
        if !allowed.iter().any(|allowed| name == *allowed) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn ensure_identity_is_kept(data_dir: &DataDir) -> Result<(), Error> {
    if data_dir.identity()?.is_some() || data_dir.is_founding() {
        return Ok(());
    }

    let path = data_dir.path();
    match CLUSTER_DATA.iter().find(|name| path.join(name).exists()) {
        None => Ok(()),
        Some(name) => Err(Error::Damaged {
            path: path.join("identity.json"),
            problem: format!("missing, although {name} exists"),
            advice: recovery_hints::RESTORE,
        }),
    }
}

/// Records a root access key that the cluster has.
pub(super) fn record_root_key(data_dir: &Path, access_key: &str) -> Result<(), Error> {
    let path = data_dir.join(ROOT_ACCESS_KEY);
    if files::read(&path)?.is_some_and(|recorded| recorded == access_key.as_bytes()) {
        return Ok(());
    }
    files::write(&path, access_key.as_bytes(), Readers::Owner)
}

/// For a root access key that the cluster lacks, distinguishes a changed variable from a deleted key. An operator
/// who changes the variable would otherwise believe that the former key is revoked.
pub(super) fn ensure_root_key_is_unchanged(data_dir: &Path, access_key: &str) -> Result<(), Error> {
    let Some(recorded) = files::read(&data_dir.join(ROOT_ACCESS_KEY))? else { return Ok(()) };
    if recorded == access_key.as_bytes() {
        return Ok(());
    }

    let former = String::from_utf8_lossy(&recorded);
    let why = format!(
        "changed from {former} to {access_key}, but only the first start creates an access key; start with the former credentials or with none, \
         create the new key with `vaultaire access-key create --name USER --access-key KEY --secret-key-file FILE`, and delete the former key"
    );
    Err(Error::setting(ACCESS_KEY, why))
}
