//! `vaultaire config check`: whether a file would start a node, without starting one.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::data_dir::identity;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::config::settings::NamedBackend;
use vaultaire_runtime::config::tls;
use vaultaire_storage::config::BackendConfig;

use crate::output::Output;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Validate a configuration file without starting a server.
    Check { file: PathBuf },
}

pub fn run(args: Args, output: Output) -> Result<(), Error> {
    let Command::Check { file } = args.command;
    let mut settings = Config::read(&file)?.settle()?;
    settings.check()?;
    tls::load(&settings)?;
    tls::load_for_http(&settings)?;
    let has_served = identity::has_served(&settings.data_dir)?;
    let mut absent = Vec::new();
    for named in &settings.backends {
        match missing_folder(named, &settings.data_dir) {
            // A node that lost a disk starts without it.
            Some(why) if has_served => absent.push(format!("backend {} {why}", named.name)),
            Some(why) => return Err(Error::setting(format!("backends.{}.path", named.name), why)),
            None => {}
        }
    }
    for named in &mut settings.backends {
        if let Err((setting, why)) = named.config.check_connection() {
            return Err(Error::setting(format!("backends.{}.{setting}", named.name), why));
        }
        // A missing secret should be found now, and not at the first start.
        for (setting, secret) in named.config.secrets() {
            let key = format!("backends.{}.{setting}", named.name);
            secret.read(&named.name).map_err(|error| Error::setting(key, error))?;
        }
    }

    // The disks of a list follow each other, and have the name of their section.
    let mut backends: Vec<&str> =
        settings.backends.iter().map(|named| named.name.as_str()).collect();
    backends.dedup();
    let value = json!({
        "file": file, "ok": true, "data_dir": settings.data_dir, "backends": backends, "warnings": absent,
    });
    output.print(&value, || {
        let fine = format!("{}: the configuration is valid", file.display());
        std::iter::once(fine).chain(absent).collect::<Vec<_>>().join("\nwarning: ")
    })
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
