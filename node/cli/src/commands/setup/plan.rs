//! Decides what `vaultaire setup` has to do, and makes all checks that are possible without a change.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::geteuid;
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::timeout;
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::token::Token;
use vaultaire_runtime::config::settings::Settings;

use super::certificate::Certificate;
use super::config_file::ConfigFile;
use super::directories;
use super::options::{Options, host_of};
use super::service::Service;
use crate::installation::CONFIG_FILE;
use crate::process::account::{Account, SERVICE_USER};
use crate::process::{membership, preflight, systemd};

const OWN_CONNECTION_MAX: Duration = Duration::from_secs(3);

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
        let state = identity::state(&settings.data_dir)?;
        let directories =
            directories::to_give(options, &settings, state, account.as_ref(), &mut warnings)?;
        membership::ensure_own_disks(&settings).await?;
        check_addresses(&settings)?;

        let authority =
            Authority::open(&settings.data_dir)?.filter(|_| state != DataDirState::Unused);
        let membership = choose_membership(options, &config, &settings, state).await?;
        let certificate = Certificate::choose(options, &settings, authority.as_ref())?;
        if let Some(account) = account.as_ref().filter(|_| certificate == Certificate::Keep) {
            preflight::ensure_readable(&settings, account)?;
        }

        let drop_in =
            systemd::drop_in(&settings.data_dir, &preflight::written_directories(&settings));
        let present = std::fs::read_to_string(systemd::DROP_IN).ok();
        let drop_in = (present.as_ref() != Some(&drop_in)).then_some(drop_in);

        let has_changes = config.is_changed() || drop_in.is_some() || !directories.is_empty();
        let service = Service::choose(options, &settings.data_dir, has_changes).await?;

        if options.member.is_some() && state == DataDirState::Started && service == Service::Start {
            warnings.push(format!(
                "the token is not used, because {} belongs to the cluster already. If this node was \
                 removed, repeat the command with --data-dir and a new directory",
                settings.data_dir.display()
            ));
        }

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
        if self.account.is_none() {
            steps.push(format!("create the user {SERVICE_USER}"));
        }
        for directory in &self.directories {
            steps.push(format!("give {} to the user {SERVICE_USER}", directory.display()));
        }
        if self.config.is_changed() {
            steps.push(format!("write {CONFIG_FILE}"));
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

fn check_addresses(settings: &Settings) -> Result<(), Error> {
    match preflight::unavailable_addresses(settings).first() {
        Some(why) => Err(Error::Unmet(format!(
            "{why}. Stop the program that uses the port, or choose other ports: with --port for a \
             new node, and otherwise in {CONFIG_FILE}"
        ))),
        None => Ok(()),
    }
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
        Some((member, token)) => {
            ensure_own_name(settings).await?;
            ensure_name_is_shared(settings, &member).await?;
            Ok(Membership::Join { member, token })
        }
        None => {
            membership::ensure_no_cluster(settings).await?;
            ensure_first_setup(config, settings)?;
            ensure_own_name(settings).await?;
            Ok(Membership::CreateCluster)
        }
    }
}

/// A node that has lost its metadata and its disks may know no peer to ask. But an earlier run has left the drop-in file.
fn ensure_first_setup(config: &ConfigFile, settings: &Settings) -> Result<(), Error> {
    if config.is_new || !Path::new(systemd::DROP_IN).exists() {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "this node was set up before, but {} has no metadata, so no new cluster was created. Mount \
         its disk, or join with --member and a token from `vaultaire cluster token --replace {}`, or \
         run `vaultaire cluster restore`. For a new cluster, delete {} first",
        settings.data_dir.display(),
        settings.node_name,
        systemd::DROP_IN
    )))
}

/// A cluster would admit a node under the name of another machine, and then never reach it.
async fn ensure_own_name(settings: &Settings) -> Result<(), Error> {
    let Some(peer) = &settings.peer else { return Ok(()) };

    // Behind NAT, no interface has the address, but a connection to it may come back.
    let is_local = TcpListener::bind((host_of(&peer.advertise), 0)).await.is_ok();
    let comes_back = async {
        let listener = TcpListener::bind(peer.addr).await?;
        tokio::try_join!(TcpStream::connect(&peer.advertise), listener.accept())
    };
    if is_local || matches!(timeout(OWN_CONNECTION_MAX, comes_back).await, Ok(Ok(_))) {
        return Ok(());
    }

    Err(Error::Usage(format!(
        "{} does not lead to this machine: give this machine's name with --name. If only other \
         machines can reach it by that name, add the name to /etc/hosts with a local address",
        peer.advertise
    )))
}

/// Debian maps a machine's short name to a loopback address in /etc/hosts, and other machines seldom know that name.
async fn ensure_name_is_shared(settings: &Settings, member: &str) -> Result<(), Error> {
    let Some(peer) = &settings.peer else { return Ok(()) };
    let host = host_of(&peer.advertise);
    let is_full_name = host.contains('.') && host.parse::<IpAddr>().is_err();

    if is_full_name || !is_loopback(&peer.advertise).await || is_loopback(member).await {
        return Ok(());
    }

    Err(Error::Usage(format!(
        "{host} is a loopback address on this machine, so the other nodes may not reach it: give \
         the full host name or the IP address with --name"
    )))
}

async fn is_loopback(address: &str) -> bool {
    lookup_host(address).await.is_ok_and(|mut found| found.all(|one| one.ip().is_loopback()))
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
