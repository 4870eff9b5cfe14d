//! `[backup]`: backups that the cluster stores by itself.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;

use super::gc::{self, millis};
use crate::config::settings::{BackupSettings, NamedBackend};
use crate::passphrase::check_for_backup;

pub const EVERY: Duration = Duration::from_secs(24 * 60 * 60);
pub const CHANGES_EVERY: Duration = Duration::from_secs(5 * 60);
const KEEP: Duration = Duration::from_secs(7 * 24 * 60 * 60);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSection {
    /// Backends that store the backups, preferably two in different failure domains. Archives are
    /// not allowed. Required.
    #[serde(default)]
    pub to: Vec<String>,
    /// File with the passphrase that opens the backups, as the recovery secret does. At least 12 characters.
    /// Required.
    pub passphrase_file: Option<PathBuf>,
    /// Interval between full backups. Default: `"24h"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub every: Option<Duration>,
    /// Interval between incremental backups; `"0s"` disables them in clouds. Disks get one at least
    /// every minute. Default: `"5m"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub changes_every: Option<Duration>,
    /// Retention period of backups, and of the data of deleted and overwritten objects. At least
    /// `every`; `"0s"` without `to`
    /// [ends the schedule](../operations/backup-restore.md#schedule-backups). Default: `"7d"`.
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
            // Scheduled backups are turned off, so the cluster stops retaining deleted data for them.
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
                        format!(
                            "names `{name}`, an archive, whose objects must be restored before they can be read"
                        ),
                    );
                }
                Some(_) => {}
            }
        }
        let Some(path) = &self.passphrase_file else {
            let why = "is missing: a backup contains all keys of the cluster, so write a \
                passphrase to a file, and keep a copy elsewhere";
            return fail("passphrase_file", why.to_owned());
        };
        let text = std::fs::read_to_string(path).map_err(|source| {
            Error::setting(
                "backup.passphrase_file",
                format!("cannot read {}: {source}", path.display()),
            )
        })?;
        let passphrase = Secret::new(text.trim());
        check_for_backup(&passphrase)
            .map_err(|error| Error::setting("backup.passphrase_file", error.to_string()))?;
        let (every, keep) = (self.every.unwrap_or(EVERY), self.keep.unwrap_or(KEEP));
        if every < Duration::from_secs(60) || keep < every {
            return fail(
                "keep",
                "must be at least as long as `every`, which must be at least one \
                minute: otherwise each backup would expire before the next one"
                    .to_owned(),
            );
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
