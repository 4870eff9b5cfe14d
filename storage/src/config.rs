//! The configuration of backends, as written in a file. `registry.rs` opens them.

pub mod azure;
pub mod connection;
pub mod google;
pub mod location;
pub mod monthly;
pub mod s3;
pub mod secret;

use std::path::PathBuf;

use serde::Deserialize;
use vaultaire_proto::row::archive_class;

use self::azure::AzureConfig;
use self::google::GoogleConfig;
use self::location::StoreLocation;
use self::monthly::MonthlyCaps;
use self::s3::S3Config;
use self::secret::SecretSource;
use crate::backend::BackendKind;

/// One backend: `[backends.<name>]` with its kind and what that kind needs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum BackendConfig {
    Disk(DiskConfig),
    Memory(MemoryConfig),
    S3(S3Config),
    Azure(AzureConfig),
    #[serde(rename = "gcs")]
    Google(GoogleConfig),
}

/// A folder on a local file system, or several that form one tier.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskConfig {
    /// The folder. Its parent must exist, so that a missing mount is not taken for a fresh disk.
    #[serde(default)]
    pub path: PathBuf,
    /// Instead of `path`: a folder on each disk. [`BackendConfig::split`] makes a backend of each.
    #[serde(default)]
    pub paths: Vec<PathBuf>,
    /// For trials: the AWS archive class that the folder simulates, `GLACIER` or `DEEP_ARCHIVE`.
    #[serde(default)]
    pub acts_as: Option<String>,
    /// How long a restore takes there.
    #[serde(default)]
    pub restore_seconds: u64,
}

impl DiskConfig {
    pub fn new(path: PathBuf) -> Self {
        Self { path, paths: Vec::new(), acts_as: None, restore_seconds: 0 }
    }

    /// Whether the section has a list, even one of a single path.
    pub fn is_listed(&self) -> bool {
        !self.paths.is_empty()
    }

    fn check_paths(&self) -> Result<(), (&'static str, String)> {
        let has_path = !self.path.as_os_str().is_empty();

        if has_path && self.is_listed() {
            Err((
                "paths",
                "cannot be combined with `path`: move that path into the list".to_owned(),
            ))
        } else if !has_path && !self.is_listed() {
            Err(("path", "is missing: specify a directory, or several in `paths`".to_owned()))
        } else if self.paths.iter().any(|path| path.as_os_str().is_empty()) {
            Err(("paths", "has an empty path: specify a directory on each disk".to_owned()))
        } else {
            Ok(())
        }
    }

    fn check(&self) -> Result<(), (&'static str, String)> {
        match self.acts_as.as_deref() {
            None if self.restore_seconds > 0 => Err((
                "restore_seconds",
                "needs `acts_as`: an ordinary disk has no restores".to_owned(),
            )),
            Some(class) if !["GLACIER", "DEEP_ARCHIVE"].contains(&class) => {
                Err(("acts_as", format!("{class:?} is neither GLACIER nor DEEP_ARCHIVE")))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The memory of the process: for tests and trials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemoryConfig {}

/// The settings that all cloud backends have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreSettings {
    pub location: StoreLocation,
    /// The class of all blobs. By default the provider chooses.
    pub storage_class: Option<String>,
    /// Whether the names of objects are stored beside their bytes.
    pub store_names: bool,
    /// Whether a write may have the condition that its key is free.
    pub conditional_put: bool,
    /// Whether deletions remove the versions that the bucket keeps.
    pub delete_versions: bool,
    /// Whether the configuration explicitly says to keep the bucket's versions.
    pub keeps_versions: bool,
    pub month_max: MonthlyCaps,
}

impl BackendConfig {
    pub fn kind(&self) -> BackendKind {
        match self {
            Self::Disk(_) => BackendKind::Disk,
            Self::Memory(_) => BackendKind::Memory,
            Self::S3(_) => BackendKind::S3,
            Self::Azure(_) => BackendKind::Azure,
            Self::Google(_) => BackendKind::Google,
        }
    }

    /// The backends of a section as it was written: one for each path of a list. The error has the
    /// setting that is wrong.
    pub fn split(&self) -> Result<Vec<Self>, (&'static str, String)> {
        let Self::Disk(disk) = self else { return Ok(vec![self.clone()]) };
        disk.check_paths()?;
        if !disk.is_listed() {
            return Ok(vec![self.clone()]);
        }

        let at = |path: &PathBuf| Self::Disk(DiskConfig { path: path.clone(), ..disk.clone() });
        Ok(disk.paths.iter().map(at).collect())
    }

    /// The common settings of a cloud backend. `None` for other kinds.
    pub fn store(&self) -> Option<StoreSettings> {
        match self {
            Self::Disk(_) | Self::Memory(_) => None,
            Self::S3(config) => Some(config.store()),
            Self::Azure(config) => Some(config.store()),
            Self::Google(config) => Some(config.store()),
        }
    }

    /// The class of all blobs, as the provider calls it.
    pub fn storage_class(&self) -> Option<String> {
        match self {
            Self::Disk(config) => config.acts_as.clone(),
            _ => self.store()?.storage_class,
        }
    }

    /// The class of an archive, whose blobs must be restored before they can be read.
    pub fn archive_class(&self) -> Option<&'static str> {
        archive_class(&self.storage_class()?)
    }

    /// Validates the settings. The error names the setting that is wrong.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        match self {
            Self::Disk(config) => config.check(),
            Self::Memory(_) => Ok(()),
            Self::S3(config) => config.check(),
            Self::Azure(config) => config.check(),
            Self::Google(config) => config.check(),
        }
    }

    /// Validates how a store is reached, as opening it would. The error has the key that is wrong.
    pub fn check_connection(&self) -> Result<(), (&'static str, String)> {
        let (url, keys) = match self {
            Self::Disk(_) | Self::Memory(_) => return Ok(()),
            Self::S3(config) => (config.endpoint(), config.connection()),
            Self::Azure(config) => (config.endpoint(), config.connection()),
            Self::Google(config) => (config.endpoint().to_owned(), config.connection()),
        };
        keys.read_for_store(&url).map(drop)
    }

    /// The certificate files that it names.
    pub fn certificate_files(&mut self) -> Vec<&mut PathBuf> {
        let files = match self {
            Self::Disk(_) | Self::Memory(_) => return Vec::new(),
            Self::S3(config) => [&mut config.ca_file, &mut config.pinned_certificate_file],
            Self::Azure(config) => [&mut config.ca_file, &mut config.pinned_certificate_file],
            Self::Google(config) => [&mut config.ca_file, &mut config.pinned_certificate_file],
        };
        files.into_iter().flatten().collect()
    }

    /// Its secrets, with the names of their settings.
    pub fn secrets(&mut self) -> Vec<(&'static str, &mut SecretSource)> {
        let all = match self {
            Self::Disk(_) | Self::Memory(_) => vec![],
            Self::S3(config) => vec![("secret_key", config.secret_key.as_mut())],
            Self::Azure(config) => vec![
                ("account_key", config.account_key.as_mut()),
                ("sas_token", config.sas_token.as_mut()),
            ],
            Self::Google(config) => vec![("service_account", config.service_account.as_mut())],
        };
        all.into_iter().filter_map(|(name, secret)| Some((name, secret?))).collect()
    }
}

/// Refuses a class that is not among those that the provider has.
fn check_class(class: Option<&String>, known: &[&str]) -> Result<(), (&'static str, String)> {
    match class {
        Some(class) if !known.contains(&class.as_str()) => {
            Err(("storage_class", format!("{class:?} is not one of {}", known.join(", "))))
        }
        Some(_) | None => Ok(()),
    }
}

fn yes() -> bool {
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<BackendConfig, serde_json::Error> {
        serde_json::from_str(text)
    }

    #[test]
    fn every_kind_is_read() {
        let disk = parse(r#"{"kind": "disk", "path": "/srv/blobs"}"#).unwrap();
        assert_eq!(disk, BackendConfig::Disk(DiskConfig::new("/srv/blobs".into())));
        assert_eq!(parse(r#"{"kind": "memory"}"#).unwrap(), BackendConfig::Memory(MemoryConfig {}));
        let s3 = r#"{"kind": "s3", "endpoint": "http://e", "region": "r", "bucket": "b", "access_key": "a",
                     "secret_key": {"env": "SECRET"}}"#;
        let BackendConfig::S3(s3) = parse(s3).unwrap() else { panic!("not s3") };
        assert!(s3.path_style && s3.conditional_put && !s3.allow_http);
        assert_eq!(s3.secret_key, Some(SecretSource::Env("SECRET".to_owned())));
        assert_eq!(s3.check(), Ok(()));
        let of = |class: &str| S3Config { storage_class: Some(class.to_owned()), ..s3.clone() };
        assert_eq!(of("GLACIER_IR").check(), Ok(()));
        for (class, told) in [("standard_ia", "such as STANDARD_IA"), ("", "not a storage class")] {
            let (setting, refused) = of(class).check().unwrap_err();
            assert!(setting == "storage_class" && refused.contains(told), "{refused}");
        }
        let azure =
            r#"{"kind": "azure", "account": "a", "container": "c", "storage_class": "Cold"}"#;
        assert_eq!(parse(azure).unwrap().check(), Ok(()));
        let google = r#"{"kind": "gcs", "bucket": "b", "storage_class": "ARCHIVE"}"#;
        assert_eq!(parse(google).unwrap().check(), Ok(()));
        for unread in ["archive", "cool"] {
            let refused = parse(&azure.replace("Cold", unread)).unwrap().check();
            assert_eq!(refused.unwrap_err().0, "storage_class");
        }
    }

    #[test]
    fn unknown_words_are_errors() {
        for text in [
            r#"{"kind": "disk", "path": "/x", "pth": "/y"}"#,
            r#"{"kind": "memory", "size": 1}"#,
            r#"{"kind": "tape", "path": "/x"}"#,
            r#"{"path": "/x"}"#,
            r#"{"kind": "s3", "endpoint": "http://e", "region": "r", "bucket": "b", "access_key": "a",
                "secret_key": "in plain sight"}"#,
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
