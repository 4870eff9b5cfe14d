//! Makes the changes of a plan. The join comes first, because it is the only step that a wrong argument can still fail.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::identity::{self, DataDir};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::token::Token;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::config::settings::Settings;

use super::plan::{Membership, Plan};
use super::service::Service;
use crate::applied;
use crate::installation::CONFIG_FILE;
use crate::process::account::Account;
use crate::process::membership::join_cluster;
use crate::process::systemd;

/// Keeps a configuration file that `vaultaire setup` has replaced.
const FORMER_CONFIG_FILE: &str = "/etc/vaultaire/vaultaire.toml.orig";

/// This file exists from the creation of a cluster until its first credentials have been printed.
pub fn credentials_marker(data_dir: &Path) -> PathBuf {
    data_dir.join("credentials-pending")
}

pub async fn apply(plan: &Plan) -> Result<(), Error> {
    let Plan { settings, .. } = plan;

    match &plan.membership {
        Membership::Keep => {}
        Membership::CreateCluster => create_cluster(settings)?,
        Membership::Join { member, token } => join(settings, member, token).await?,
    }

    // A directory that cannot be created must not get into the configuration.
    let account = plan.account.clone().map_or_else(Account::create_for_service, Ok)?;
    for directory in &plan.directories {
        give_directory(directory, &account)?;
    }
    write_config(plan)?;

    if let (Membership::Join { .. }, Some(file)) = (&plan.membership, &settings.secrets_file) {
        account.take(file)?;
    }
    plan.certificate.install(&settings.data_dir, &account)?;

    if let Some(text) = &plan.drop_in {
        write_public(Path::new(systemd::DROP_IN), text)?;
    }
    systemd::reload()?;

    if plan.service != Service::LeaveStopped {
        systemd::enable()?;
    }
    if matches!(plan.service, Service::Start | Service::Restart) {
        systemd::restart()?;
    }
    Ok(())
}

fn create_cluster(settings: &Settings) -> Result<(), Error> {
    create_parents(&settings.data_dir)?;
    let data_dir = DataDir::lock(&settings.data_dir)?;

    // The first start would create the authority, but the certificate is needed before.
    Authority::generate()?.save(data_dir.path())?;
    files::write(&credentials_marker(data_dir.path()), b"", Readers::Owner)?;
    data_dir.allow_founding()?;

    applied::record(format!("initialize {} for a new cluster", data_dir.path().display()));
    Ok(())
}

async fn join(settings: &Settings, member: &str, token: &Token) -> Result<(), Error> {
    let data_dir = settings.data_dir.as_path();
    let lock = data_dir.join(identity::LOCK);
    let created = Vec::from_iter(lock.ancestors().take_while(|path| !path.exists()));

    create_parents(data_dir)?;
    let joined = join_cluster(settings.clone(), member, &token.text(), NodeRole::Voter).await;

    // A refused join has left only the lock file.
    let is_unused = || {
        fs::read_dir(data_dir).is_ok_and(|entries| {
            entries.flatten().all(|entry| entry.path() == lock || entry.file_name() == "lost+found")
        })
    };
    if joined.is_err() && is_unused() {
        for path in created {
            // What cannot be removed does not hinder the next attempt.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
    joined.map(drop)
}

fn write_config(plan: &Plan) -> Result<(), Error> {
    if !plan.config.is_changed() {
        return Ok(());
    }

    let file = Path::new(CONFIG_FILE);
    match &plan.config.former {
        Some(former) if plan.config.is_new => {
            files::write(Path::new(FORMER_CONFIG_FILE), former.as_bytes(), Readers::Owner)?;
            write_public(file, &plan.config.text)?;
        }
        Some(_) => rewrite(file, &plan.config.text)?,
        None => write_public(file, &plan.config.text)?,
    }

    applied::record(format!("write {CONFIG_FILE}"));
    Ok(())
}

fn give_directory(directory: &Path, account: &Account) -> Result<(), Error> {
    create_parents(directory)?;
    files::create_private_dir(directory)
        .map_err(|source| Error::file("create", directory, source))?;

    // A mount point is usually open to all users.
    fs::set_permissions(directory, Permissions::from_mode(0o700))
        .map_err(|source| Error::file("protect", directory, source))?;
    account.take(directory)
}

/// Keeps the owner and the mode that an operator has given the file, and follows a link to it.
fn rewrite(file: &Path, text: &str) -> Result<(), Error> {
    let fail = |source| Error::file("write", file, source);
    let target = file.canonicalize().map_err(fail)?;
    let former = target.metadata().map_err(fail)?;

    let draft = target.with_extension("draft");
    files::write(&draft, text.as_bytes(), Readers::Owner)?;
    chown(&draft, Some(former.uid()), Some(former.gid())).map_err(fail)?;
    fs::set_permissions(&draft, former.permissions()).map_err(fail)?;
    files::rename(&draft, &target)
}

fn write_public(file: &Path, text: &str) -> Result<(), Error> {
    create_parents(file)?;
    files::write(file, text.as_bytes(), Readers::Everyone)
}

/// The service's user must be able to pass through them, whatever the umask of this shell is.
fn create_parents(path: &Path) -> Result<(), Error> {
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(|above| !above.exists()));

    for directory in missing.into_iter().rev() {
        let created = files::create_private_dir(directory);
        created
            .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o755)))
            .map_err(|source| Error::file("create", directory, source))?;
    }
    Ok(())
}
