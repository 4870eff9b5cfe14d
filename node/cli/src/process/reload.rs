//! Reloads the configuration file and the TLS certificates of a running server when they change, and on SIGHUP.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::environment;
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_server::start::live_settings::LiveSettings;

use crate::process::minio::{self, MinioArgs};
use crate::process::run::Overrides;

/// How often the files are looked at.
const PAUSE: Duration = Duration::from_secs(5);

/// Where the settings of a server come from. Flags and the environment win over the file.
#[derive(Clone, Debug)]
pub struct SettingsSource {
    /// `None` for a server without a configuration file.
    pub config: Option<PathBuf>,
    pub data_dir: Option<PathBuf>,
    pub overrides: Overrides,
    /// `None` unless the server was started as MinIO is.
    pub minio: Option<MinioArgs>,
}

impl SettingsSource {
    pub fn read(&self) -> Result<Settings, Error> {
        let mut config = read_config(self.config.as_deref(), self.data_dir.as_deref())?;
        if self.minio.is_some() {
            minio::allow_cross_origin_requests(&mut config);
        }

        let user = config.first.user.clone();
        let mut settings = config.settle()?;
        if let Some(minio) = &self.minio {
            minio.apply(&mut settings)?;
        }
        environment::override_first(&mut settings.first, user, &|name| std::env::var_os(name))?;
        self.overrides.clone().apply(&mut settings)?;
        settings.check()?;
        settings.data_dir = files::absolute(&settings.data_dir)?;
        Ok(settings)
    }

    /// The content of the configuration file, if there is a readable one.
    pub fn text(&self) -> Option<Vec<u8>> {
        std::fs::read(self.config.as_ref()?).ok()
    }
}

/// Reads the configuration file, or takes the defaults of a server that has only a data directory.
pub fn read_config(file: Option<&Path>, data_dir: Option<&Path>) -> Result<Config, Error> {
    let mut config = match (file, data_dir) {
        (Some(path), _) => Config::read(path)?,
        (None, Some(data_dir)) => environment::default_config(&files::absolute(data_dir)?),
        (None, None) => {
            let why = "give a configuration file with --config, or a data directory with --data-dir (VAULTAIRE_DATA_DIR)";
            return Err(Error::Usage(why.to_owned()));
        }
    };
    if let Some(data_dir) = data_dir {
        config.data_dir = Some(data_dir.to_owned());
    }
    Ok(config)
}

/// Listens for SIGHUP, which would otherwise end the process. `vaultaire dev` does not listen, so that it ends with
/// its terminal.
pub fn hangups() -> Result<Signal, Error> {
    signal(SignalKind::hangup()).map_err(|error| Error::engine("signals", error))
}

/// Watches the files until the future is dropped. `text` is the configuration with which the server started.
pub async fn follow(
    source: SettingsSource,
    mut text: Option<Vec<u8>>,
    live: Arc<LiveSettings>,
    mut hangups: Signal,
) {
    let source = Arc::new(source);
    loop {
        let is_asked = tokio::select! {
            _ = hangups.recv() => true,
            () = tokio::time::sleep(PAUSE) => false,
        };
        let (source, live) = (Arc::clone(&source), Arc::clone(&live));
        // Reading the files can block.
        let step = tokio::task::spawn_blocking(move || step(&source, text, &live, is_asked));
        match step.await {
            Ok(read) => text = read,
            Err(error) => {
                tracing::error!(%error, "configuration changes are no longer watched");
                return;
            }
        }
    }
}

/// Reads the files once, and returns the configuration that was read.
fn step(
    source: &SettingsSource,
    former: Option<Vec<u8>>,
    live: &LiveSettings,
    is_asked: bool,
) -> Option<Vec<u8>> {
    for certificate in &live.certificates {
        certificate.renew();
    }
    let text = source.text();
    if text == former && !is_asked {
        return text;
    }
    match source.read() {
        Ok(settings) => {
            let restart_for = live.follow(&settings).join(", ");
            match restart_for.is_empty() {
                true => tracing::info!("the configuration was reloaded"),
                false => {
                    tracing::warn!(
                        restart_for,
                        "the configuration was reloaded, but some changes require a restart"
                    )
                }
            }
        }
        Err(error) => {
            tracing::error!(%error, "the changed configuration is invalid; keeping the previous one")
        }
    }
    text
}
