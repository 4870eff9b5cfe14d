//! `vaultaire config check`: whether a file would start a node, without starting one.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::config::tls;

use crate::installation;
use crate::output::Output;
use crate::process::account::Account;
use crate::process::{membership, preflight, systemd};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Validate a configuration file without starting a server.
    Check {
        /// The file [default: that of the installed node].
        file: Option<PathBuf>,
    },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let Command::Check { file } = args.command;
    let file = file.or_else(installation::config_file);
    let file = file.unwrap_or_else(|| installation::CONFIG_FILE.into());

    let mut settings = Config::read(&file)?.settle()?;
    settings.check()?;
    tls::load(&settings)?;
    tls::load_for_http(&settings)?;

    let mut warnings = preflight::check_disks(&settings)?;
    membership::ensure_own_disks(&settings).await?;
    check_connections(&mut settings)?;

    // Another program may use the ports until the node starts, so these are only warnings.
    warnings.extend(preflight::unavailable_addresses(&settings));
    if file == Path::new(installation::CONFIG_FILE) {
        warnings.extend(check_service(&settings)?);
    }

    // The disks of a list follow each other, and have the name of their section.
    let mut backends: Vec<&str> =
        settings.backends.iter().map(|named| named.name.as_str()).collect();
    backends.dedup();
    let value = json!({
        "file": file, "ok": true, "data_dir": settings.data_dir, "backends": backends, "warnings": warnings,
    });
    output.print(&value, || {
        let fine = format!("{}: the configuration is valid", file.display());
        std::iter::once(fine).chain(warnings).collect::<Vec<_>>().join("\nwarning: ")
    })
}

fn check_connections(settings: &mut Settings) -> Result<(), Error> {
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
    Ok(())
}

/// Checks the configuration against the user and the sandbox of the systemd unit. Returns warnings.
fn check_service(settings: &Settings) -> Result<Vec<String>, Error> {
    let (Ok(()), Some(account)) = (systemd::ensure_unit(), Account::of_service()) else {
        return Ok(Vec::new());
    };
    preflight::ensure_readable(settings, &account)?;

    let directories = preflight::written_directories(settings);
    let read_only = systemd::read_only(&directories);
    let is_unwritable = |directory: &&PathBuf| {
        let nearest = directory.ancestors().find(|above| above.exists());
        let is_owned = nearest.is_some_and(|path| account.owns(path));

        read_only.contains(directory)
            || !(is_owned || directory.starts_with(systemd::STATE_DIRECTORY))
    };

    let mut warnings = Vec::new();
    for directory in directories.iter().filter(is_unwritable) {
        let why = format!(
            "the service may be unable to write to {}: run `vaultaire setup` to give it access",
            directory.display()
        );

        // The node starts without a disk, but not without its data directory.
        if *directory == settings.data_dir && read_only.contains(&directory) {
            return Err(Error::Unmet(why));
        }
        warnings.push(why);
    }
    Ok(warnings)
}
