//! The node that is installed on this machine: where its configuration is, and how commands find its data directory.

use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::{discovery, identity};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::file::Config;

/// The file that the systemd unit, the container image and the chart pass to `vaultaire server`.
pub const CONFIG_FILE: &str = "/etc/vaultaire/vaultaire.toml";

pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The configuration file of the installed node, if there is one.
pub fn config_file() -> Option<PathBuf> {
    let variable = std::env::var_os("VAULTAIRE_CONFIG").filter(|path| !path.is_empty());
    let installed = || Path::new(CONFIG_FILE).exists().then(|| CONFIG_FILE.into());

    variable.map(PathBuf::from).or_else(installed)
}

/// The configuration file that a command was given, or else that of the installed node.
pub fn config_or_installed(given: Option<PathBuf>) -> Result<PathBuf, Error> {
    given.or_else(config_file).ok_or_else(|| {
        Error::Usage(format!(
            "{CONFIG_FILE} does not exist: name the configuration file with --config"
        ))
    })
}

/// The data directory of the installed node. `None` also if its configuration cannot be read.
pub fn data_dir() -> Option<PathBuf> {
    let file = config_file()?;
    let text = std::fs::read_to_string(&file).ok()?;

    // The node keeps running while an operator's edit has left an error elsewhere in the file.
    let in_line = |line: &str| Config::of_text(line, &file).ok()?.data_dir;
    Config::of_text(&text, &file)
        .map_or_else(|_| text.lines().find_map(in_line), |all| all.data_dir)
}

/// The data directory for a command that names none. A running node is preferred to a stopped one, and the node of
/// `vaultaire dev` to the installed one.
pub fn default_data_dir() -> Result<PathBuf, Error> {
    let of_dev = discovery::default_data_dir();
    let Some(installed) = data_dir() else { return of_dev };

    match of_dev {
        Ok(of_dev) if identity::is_held(&of_dev) => Ok(of_dev),
        Ok(of_dev) if of_dev.exists() && !identity::is_held(&installed) => Ok(of_dev),
        Ok(_) | Err(_) => Ok(installed),
    }
}
