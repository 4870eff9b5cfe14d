//! An operator's commands before and after a disaster: backups, going on alone, and what becomes of bytes
//! that no row knows.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::membership::Member;
use super::site::Site;
use crate::error::Error;

const PASSPHRASE: &str = "a passphrase of the fault harness";

impl Site {
    /// Writes a backup into a file of this name, and returns its path.
    pub async fn back_up(&self, name: &str) -> Result<PathBuf, Error> {
        let (backup, encrypted) =
            (self.scratch_file(&format!("{name}.backup")), self.passphrase()?);
        let file = backup.to_string_lossy();
        self.run_cli_on_any(&["backup", "create", &file, "--passphrase-file", &encrypted]).await?;
        Ok(backup)
    }

    /// Lets a slot without a data directory go on from a backup at its next start.
    pub async fn restore(&self, number: u32, backup: &Path) -> Result<(), Error> {
        let (file, encrypted) = (backup.to_string_lossy(), self.passphrase()?);
        self.run_with_config(
            number,
            &["cluster", "restore", &file, "--passphrase-file", &encrypted],
        )
        .await
    }

    /// Lets a stopped node go on without the other members at its next start.
    pub async fn recover(&self, number: u32, members: &[Member]) -> Result<(), Error> {
        let is_other = |one: &&Member| one.state != "removed" && one.name != Self::name(number);
        let others: Vec<&str> =
            members.iter().filter(is_other).map(|one| one.id.as_str()).collect();
        let others = others.join(",");

        // A backup may have a change from the moment before the nodes were killed.
        let command = ["cluster", "recover", "--give-up", &others, "--accept-incomplete"];
        self.run_with_config(number, &command).await
    }

    /// Waits until every node has applied what any other has.
    pub async fn wait_until_replicated(&self) -> Result<(), Error> {
        self.retry_until("equal logs", || async {
            Ok(self.voter_reports().await?.iter().all(|voter| voter["behind_entries"] == 0))
        })
        .await
    }

    /// Puts back what had moved, once all disks answer, and returns what the server found.
    pub async fn reconcile(&self) -> Result<Value, Error> {
        self.retry_until("an answer of all disks", || async {
            let backends = self.run_cli_on_any(&["backend", "list"]).await?;
            let backends = backends["backends"].as_array().map_or(&[][..], Vec::as_slice);
            let mut in_use = backends.iter().filter(|one| one["state"] != "lost");
            match in_use.find(|one| one["problem"] != "") {
                Some(one) => Err(Error::command("backend list", one)),
                None => Ok(true),
            }
        })
        .await?;
        self.run_cli_on_any(&["catalog", "reconcile"]).await
    }

    /// Makes objects of the unknown bytes that were written under this prefix.
    pub async fn salvage(&self, url: &str) -> Result<(), Error> {
        self.reconcile().await?;

        // Uploads that failed leave blobs too. The verdict comes from reading the objects.
        match self.run_cli(0, &["catalog", "salvage", url]).await {
            Err(error) if error.to_string().contains("were not recovered") => Ok(()),
            Err(_) => self.run_cli_on_any(&["catalog", "salvage", url]).await.map(drop),
            Ok(_) => Ok(()),
        }
    }

    /// Lets the bytes go that no row knows, and deletions begin again.
    pub async fn end_reconciliation(&self) -> Result<(), Error> {
        let found = self.reconcile().await?;
        if found["deletions_wait"] == true || found["unknown"] != 0 {
            let unknown = found["unknown"].to_string();
            let mut discard = vec!["catalog", "reconcile", "--let-go", &unknown];

            // Failed uploads to a locked bucket leave locked blobs. Unexamined ones must still be refused.
            if found["unexamined"] == 0 {
                discard.extend(["--accept-loss", &unknown]);
            }
            self.run_cli_on_any(&discard).await?;
        }
        Ok(())
    }

    /// The path of a file with the passphrase of backups.
    fn passphrase(&self) -> Result<String, Error> {
        let file = self.scratch_file("passphrase");
        std::fs::write(&file, PASSPHRASE).map_err(Error::file("write", &file))?;
        Ok(file.to_string_lossy().into_owned())
    }
}
