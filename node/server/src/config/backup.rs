//! `[backup]`: backups that the cluster stores by itself.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;

use super::gc::{self, millis};
use crate::backup::keys;
use crate::config::settings::{BackupSettings, NamedBackend};

const EVERY: Duration = Duration::from_secs(24 * 60 * 60);
const CHANGES_EVERY: Duration = Duration::from_secs(5 * 60);
const KEEP: Duration = Duration::from_secs(7 * 24 * 60 * 60);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSection {
    /// Backends that they go to, best two that fail apart. No archives. Required.
    #[serde(default)]
    pub to: Vec<String>,
    /// File with the passphrase that opens the keys in a backup, of 12 characters or more.
    /// Required.
    pub passphrase_file: Option<PathBuf>,
    /// How often one is stored. Default: `"24h"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub every: Option<Duration>,
    /// How often to store what has changed since the last backup; `"0s"` for never. Default:
    /// `"5m"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub changes_every: Option<Duration>,
    /// How long a backup is kept, and the bytes of deleted and replaced objects. At least `every`;
    /// `"0s"` without `to` [ends backups](../deploy/README.md#back-up-the-cluster). Default:
    /// `"7d"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub keep: Option<Duration>,
}

impl BackupSection {
    /// Fills in the defaults, and checks the values. The section is the same for every node of a cluster, so
    /// it may name backends that only others have.
    pub fn settle(
        self,
        backends: &[NamedBackend],
        is_of_cluster: bool,
    ) -> Result<BackupSettings, Error> {
        let fail = |key: &str, why: String| Err(Error::setting(format!("backup.{key}"), why));
        if self.to.is_empty() && self.keep == Some(Duration::ZERO) {
            // Backups have ended: this tells the cluster to keep nothing for them any more.
            let (to, passphrase) = (Vec::new(), Secret::new(""));
            let (every, changes_every) = (Duration::ZERO, None);
            return Ok(BackupSettings { to, passphrase, every, changes_every, kept_ms: 0 });
        }
        if self.to.is_empty() {
            return fail(
                "to",
                "is missing: name the backends that backups go to, such as [\"warm\"]".to_owned(),
            );
        }
        for name in &self.to {
            match backends.iter().find(|named| named.name == *name) {
                None if is_of_cluster => {}
                None => {
                    return fail(
                        "to",
                        format!("names `{name}`, and there is no section [backends.{name}]"),
                    );
                }
                Some(named) if named.config.archive_class().is_some() => {
                    return fail(
                        "to",
                        format!("names `{name}`, an archive, whose objects cannot be read at once"),
                    );
                }
                Some(_) => {}
            }
        }
        let Some(path) = &self.passphrase_file else {
            let why = "is missing: a backup has the keys to everything, so write a passphrase into a file, and keep it elsewhere too";
            return fail("passphrase_file", why.to_owned());
        };
        let text = std::fs::read_to_string(path).map_err(|source| {
            Error::setting(
                "backup.passphrase_file",
                format!("cannot read {}: {source}", path.display()),
            )
        })?;
        let passphrase = Secret::new(text.trim());
        keys::check(&passphrase)
            .map_err(|error| Error::setting("backup.passphrase_file", error.to_string()))?;
        let (every, keep) = (self.every.unwrap_or(EVERY), self.keep.unwrap_or(KEEP));
        if every < Duration::from_secs(60) || keep < every {
            return fail("keep", "must be as long as `every`, which is a minute at least: each backup would be useless when the next one comes".to_owned());
        }
        let changes_every = Some(self.changes_every.unwrap_or(CHANGES_EVERY));
        let changes_every = changes_every.filter(|every| !every.is_zero());
        Ok(BackupSettings { to: self.to, passphrase, every, changes_every, kept_ms: millis(keep) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use crate::config::file::Config;

    #[test]
    fn backups_need_a_place_and_a_passphrase() {
        let folder = tempfile::tempdir().unwrap();
        let [long, short] = ["correct horse battery", "secret"].map(|text| {
            let path = folder.path().join(&text[..4]);
            std::fs::write(&path, text).unwrap();
            format!("passphrase_file = {path:?}")
        });
        let settle = |lines: &str| {
            let disk = "[backends.hot]\nkind = \"disk\"\npath = \"/srv/hot\"";
            let text = format!("data_dir = \"/srv/data\"\n[backup]\n{lines}\n{disk}");
            Config::parse(&text).unwrap().settle()
        };
        let settings = settle(&format!("to = [\"hot\"]\n{long}")).unwrap().backup.unwrap();
        assert_eq!((settings.every.as_secs(), settings.kept_ms), (86_400, 604_800_000));
        assert_eq!(settle("keep = \"0s\"").unwrap().backup.unwrap().kept_ms, 0);
        let peer = "[peer]\naddr = \"127.0.0.1:9003\"";
        assert!(settle(&format!("to = [\"cold\"]\n{long}\n{peer}")).is_ok(), "another node has it");
        for (wrong, named) in [
            (long.clone(), "backup.to"),
            (format!("to = [\"cold\"]\n{long}"), "[backends.cold]"),
            ("to = [\"hot\"]".to_owned(), "backup.passphrase_file"),
            (format!("to = [\"hot\"]\n{short}"), "12 characters"),
            (format!("to = [\"hot\"]\n{long}\nkeep = \"1h\""), "backup.keep"),
        ] {
            let error = settle(&wrong).unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
