//! Finds the settings of a stopped node, for the commands that write to its data directory.

use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::Settings;

use crate::client::Target;
use crate::installation;
use crate::process::account::{self, Account};
use crate::process::reload::read_config;
use crate::process::{preflight, systemd};

/// The sources of a stopped node's settings, as `vaultaire server` takes them.
#[derive(Clone, Debug)]
pub struct StoppedNode {
    pub config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
}

impl StoppedNode {
    /// `--config` alone describes the node, because a shell may have VAULTAIRE_DATA_DIR set for
    /// commands to another node. Without that flag, the variables of `vaultaire server` apply, and
    /// without those the installed configuration.
    pub fn new(config: Option<PathBuf>, target: &Target) -> Self {
        if let Some(config) = config {
            return Self::of_file(config);
        }

        let variable = std::env::var_os("VAULTAIRE_CONFIG").filter(|path| !path.is_empty());
        let data_dir = target.given_data_dir().map(Path::to_owned);
        let installed = installation::config_file().filter(|_| data_dir.is_none());
        Self { config: variable.map(PathBuf::from).or(installed), data_dir }
    }

    pub fn of_file(config: PathBuf) -> Self {
        Self { config: Some(config), data_dir: None }
    }

    pub fn settings(&self) -> Result<Settings, Error> {
        let mut config = read_config(self.config.as_deref(), self.data_dir.as_deref())?;
        // Its passphrase may be a credential that a supervisor shows to the running node alone.
        config.backup = None;

        let mut settings = config.settle()?;
        settings.data_dir = files::absolute(&settings.data_dir)?;
        Ok(settings)
    }

    /// The settings, for a command that goes on to write the node's files. See [`account::act_as_owner`].
    pub fn settings_as_owner(&self) -> Result<Settings, Error> {
        let settings = self.settings()?;
        let service_user = || Account::of_service().filter(|_| self.is_service());

        account::act_as_owner(&settings.data_dir, &preflight::disks(&settings), service_user)?;
        Ok(settings)
    }

    /// Whether systemd starts this node.
    fn is_service(&self) -> bool {
        self.config.as_deref() == Some(Path::new(installation::CONFIG_FILE))
            && self.data_dir.is_none()
            && systemd::ensure_unit().is_ok()
    }

    pub fn start_command(&self) -> String {
        if self.is_service() {
            return "vaultaire setup".to_owned();
        }

        let config = self.config.iter().map(|path| format!(" --config {}", path.display()));
        let data_dir = self.data_dir.iter().map(|path| format!(" --data-dir {}", path.display()));
        format!("vaultaire server{}", config.chain(data_dir).collect::<String>())
    }
}
