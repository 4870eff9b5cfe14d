//! Finds the settings of a stopped node, for `cluster recover` and `cluster restore`.

use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::Settings;

use crate::client::Target;
use crate::process::reload::read_config;

/// The sources of a stopped node's settings, as `vaultaire server` takes them.
#[derive(Clone, Debug)]
pub struct StoppedNode {
    pub config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
}

impl StoppedNode {
    /// `--config` alone describes the node, because a shell may have VAULTAIRE_DATA_DIR set for
    /// commands to another node. Without that flag, the variables of `vaultaire server` apply.
    pub fn new(config: Option<PathBuf>, target: &Target) -> Self {
        if let Some(config) = config {
            return Self::of_file(config);
        }

        let variable = std::env::var_os("VAULTAIRE_CONFIG").filter(|path| !path.is_empty());
        let data_dir = target.given_data_dir().map(Path::to_owned);
        Self { config: variable.map(PathBuf::from), data_dir }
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

    pub fn start_command(&self) -> String {
        let config = self.config.iter().map(|path| format!(" --config {}", path.display()));
        let data_dir = self.data_dir.iter().map(|path| format!(" --data-dir {}", path.display()));
        format!("vaultaire server{}", config.chain(data_dir).collect::<String>())
    }
}
