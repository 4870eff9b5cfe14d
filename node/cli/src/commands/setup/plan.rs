//! Decides what `vaultaire setup` has to do, and makes all checks that are possible without a change.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use vaultaire_cluster::data_dir::discovery::Announcement;
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::token::Token;
use vaultaire_runtime::config::settings::Settings;

use super::certificate::Certificate;
use super::config_file::ConfigFile;
use super::options::Options;
use crate::installation::CONFIG_FILE;
use crate::process::account::{Account, SERVICE_USER};
use crate::process::{membership, preflight, systemd};

#[derive(Debug)]
pub struct Plan {
    pub config: ConfigFile,
    pub settings: Settings,
    /// `None`: the service's user must be created.
    pub account: Option<Account>,
    pub membership: Membership,
    pub certificate: Certificate,
    /// The directories that must be created, or given to the service's user.
    pub directories: Vec<PathBuf>,
    /// The new text of the unit's drop-in file. `None`: the file is current.
    pub drop_in: Option<String>,
    pub service: Service,
    pub warnings: Vec<String>,
}

#[derive(Debug)]
pub enum Membership {
    /// The data directory belongs to a cluster already, or awaits a restore.
    Keep,
    CreateCluster,
    Join {
        member: String,
        token: Token,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    LeaveStopped,
    Start,
    /// The node runs with a former configuration.
    Restart,
    LeaveRunning,
}

impl Plan {
    pub async fn new(options: &Options) -> Result<Self, Error> {
        if !geteuid().is_root() {
            return Err(Error::Unmet("run this command as root, for example with sudo".to_owned()));
        }
        systemd::ensure_unit()?;

        let config = ConfigFile::new(options).await?;
        let settings = config.settings()?;
        let account = Account::of_service();

        let mut warnings = preflight::check_disks(&settings)?;
        warnings.extend(shared_file_systems(options));
        let all_directories = preflight::written_directories(&settings);
        check_directories(&all_directories, account.as_ref())?;
        check_addresses(&settings)?;

        let state = identity::state(&settings.data_dir)?;
        let authority =
            Authority::open(&settings.data_dir)?.filter(|_| state != DataDirState::Unused);
        let membership = choose_membership(options, &config, &settings, state).await?;
        let certificate = Certificate::choose(options, &settings, authority.as_ref())?;
        if let Some(account) = account.as_ref().filter(|_| certificate == Certificate::Keep) {
            preflight::ensure_readable(&settings, account)?;
        }

        let drop_in = systemd::drop_in(&settings.data_dir, &all_directories);
        let present = std::fs::read_to_string(systemd::DROP_IN).ok();
        let drop_in = (present.as_ref() != Some(&drop_in)).then_some(drop_in);

        let needs_owner = |directory: &PathBuf| {
            let is_owned = account.as_ref().is_some_and(|account| account.owns(directory));
            if *directory == settings.data_dir {
                return !is_owned || state != DataDirState::Started;
            }

            // The directory above is missing if the disk is not mounted.
            let above = directory.parent().unwrap_or(directory);
            !is_owned && (above.exists() || settings.data_dir.starts_with(above))
        };
        let directories = Vec::from_iter(all_directories.into_iter().filter(needs_owner));

        let has_changes = config.is_changed() || drop_in.is_some() || !directories.is_empty();
        let service = choose_service(options, &settings.data_dir, has_changes)?;

        Ok(Self {
            config,
            settings,
            account,
            membership,
            certificate,
            directories,
            drop_in,
            service,
            warnings,
        })
    }

    /// Describes the changes, in their order.
    pub fn steps(&self) -> Vec<String> {
        let mut steps = Vec::new();

        match &self.membership {
            Membership::Keep => {}
            Membership::CreateCluster => steps.push("create a new cluster".to_owned()),
            Membership::Join { member, .. } => steps.push(format!("join the cluster of {member}")),
        }
        if self.config.is_changed() {
            steps.push(format!("write {CONFIG_FILE}"));
        }
        if self.account.is_none() {
            steps.push(format!("create the user {SERVICE_USER}"));
        }
        for directory in &self.directories {
            steps.push(format!("give {} to the user {SERVICE_USER}", directory.display()));
        }
        steps.extend(self.certificate.step());
        if self.drop_in.is_some() {
            steps.push(format!("write {}", systemd::DROP_IN));
        }

        let service = match self.service {
            Service::LeaveStopped => "leave the service stopped",
            Service::Start => "enable and start the service",
            Service::Restart => "restart the service",
            Service::LeaveRunning => "leave the service running",
        };
        steps.push(service.to_owned());
        steps
    }
}

fn check_directories(directories: &[PathBuf], account: Option<&Account>) -> Result<(), Error> {
    for directory in directories {
        systemd::ensure_usable(directory)?;
        ensure_empty_or_ours(directory)?;

        let above = directory.ancestors().skip(1).find(|above| above.exists());
        let is_closed = |above: &&Path| {
            !above.starts_with(systemd::STATE_DIRECTORY)
                && account.is_some_and(|account| account.cannot_enter(above))
        };
        if let Some(above) = above.filter(is_closed) {
            return Err(Error::Unmet(format!(
                "the user {SERVICE_USER} cannot enter {}: allow that with `chmod o+x` on it and on \
                 the directories above it",
                above.display()
            )));
        }
    }
    Ok(())
}

/// The directory gets a new owner, which must not happen to the files of another program.
fn ensure_empty_or_ours(directory: &Path) -> Result<(), Error> {
    let is_ours =
        ["identity.json", identity::LOCK].iter().any(|name| directory.join(name).exists())
            || Account::of_service().is_some_and(|account| account.owns(directory));
    let Ok(entries) = std::fs::read_dir(directory) else { return Ok(()) };

    match entries.flatten().find(|entry| entry.file_name() != "lost+found") {
        Some(entry) if !is_ours => Err(Error::Usage(format!(
            "{} contains {:?}, which does not belong to a node: choose an empty directory",
            directory.display(),
            entry.file_name()
        ))),
        Some(_) | None => Ok(()),
    }
}

fn check_addresses(settings: &Settings) -> Result<(), Error> {
    match preflight::unavailable_addresses(settings).first() {
        Some(why) => Err(Error::Unmet(format!(
            "{why}. Stop the program that uses the port, or choose other ports with --port"
        ))),
        None => Ok(()),
    }
}

/// Warns about disks that are probably not mounted.
fn shared_file_systems(options: &Options) -> Vec<String> {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());

    let mut seen = vec![Path::new("/")];
    let mut warnings = Vec::new();
    for disk in &options.disks {
        if let Some(other) = seen.iter().find(|other| device(other) == device(disk)) {
            warnings.push(format!(
                "{} is on the same file system as {}; check that its disk is mounted",
                disk.display(),
                other.display()
            ));
        }
        seen.push(disk);
    }
    warnings
}

async fn choose_membership(
    options: &Options,
    config: &ConfigFile,
    settings: &Settings,
    state: DataDirState,
) -> Result<Membership, Error> {
    let join = options.member.clone().zip(options.token()?);

    // The former data directory tells whose data the disks have.
    if let Some((_, token)) = &join {
        ensure_same_cluster(token, settings)?;
        config.former_settings()?.map_or(Ok(()), |former| ensure_same_cluster(token, &former))?;
    }

    match join {
        _ if state != DataDirState::Unused || options.for_restore => Ok(Membership::Keep),
        Some((member, token)) => Ok(Membership::Join { member, token }),
        None => {
            membership::ensure_no_cluster(settings).await?;
            Ok(Membership::CreateCluster)
        }
    }
}

fn ensure_same_cluster(token: &Token, settings: &Settings) -> Result<(), Error> {
    // A corrupt directory says nothing about its cluster, and may be the reason for this join.
    let Ok(authority) = Authority::open(&settings.data_dir) else { return Ok(()) };
    let is_other = match authority {
        Some(authority) => authority.hash()? != token.authority,
        None => settings.peer.is_none(),
    };
    if !is_other || identity::state(&settings.data_dir)? == DataDirState::Unused {
        return Ok(());
    }

    let directories = preflight::written_directories(settings);
    let shown = Vec::from_iter(directories.iter().map(|directory| directory.display().to_string()));
    Err(Error::Unmet(format!(
        "this node belongs to another cluster than the token. To destroy its data and join, run \
         `systemctl stop vaultaire`, empty {}, and repeat the command",
        shown.join(" and ")
    )))
}

fn choose_service(options: &Options, data_dir: &Path, has_changes: bool) -> Result<Service, Error> {
    let is_running = identity::is_held(data_dir);
    if options.for_restore && is_running {
        let why = "the node runs: stop it with `systemctl stop vaultaire` before a restore";
        return Err(Error::Unmet(why.to_owned()));
    }

    // An operator may have edited a file, or an earlier run may have been interrupted.
    let modified = |file: &str| Path::new(file).metadata().and_then(|found| found.modified()).ok();
    let is_outdated =
        modified(CONFIG_FILE).max(modified(systemd::DROP_IN)) > Announcement::written_at(data_dir);

    Ok(if options.for_restore {
        Service::LeaveStopped
    } else if !is_running {
        Service::Start
    } else if has_changes || is_outdated {
        Service::Restart
    } else {
        Service::LeaveRunning
    })
}
