//! The fallback of `vaultaire tier evacuate` until all nodes are upgraded: the command moves versions a page at a
//! time, and writes each to the manifest before it may move.

use indicatif::ProgressBar;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use super::manifest::{Manifest, Total};
use super::node::{Node, RETRY_PAUSE};
use crate::output::print_note;

/// How many versions one call moves.
const BATCH: usize = 1000;

pub struct Work {
    pub node: Node,
    pub from: String,
    pub to: String,
    pub speed: String,
    pub bar: ProgressBar,
}

impl Work {
    /// Returns the manifest's totals, and the number of moved backups. `restore_days` is for an archive.
    pub async fn evacuate(
        &mut self,
        mut manifest: Manifest,
        restore_days: Option<u32>,
    ) -> Result<(Total, u64), Error> {
        self.keep_bytes(true).await?;
        if let Some(days) = restore_days {
            self.restore_all(days).await?;
        }

        let left = manifest.take_left();
        self.move_all(&mut manifest, left).await?;

        // Another pass finds the versions that rules or operators have sent to the tier meanwhile.
        while self.pass(&mut manifest).await? {}

        let request = admin::MoveBackupsRequest { from: self.from.clone(), to: self.to.clone() };
        let backups = self.node.call_unless_older(&request).await?.unwrap_or_default().moved;
        self.bar.finish_and_clear();

        let total = manifest.finish()?;
        self.keep_bytes(false).await?;
        Ok((total, backups))
    }

    async fn keep_bytes(&mut self, kept: bool) -> Result<(), Error> {
        self.node.call(&admin::KeepBytesRequest { tier: self.from.clone(), kept }).await.map(drop)
    }

    /// Returns whether it has found a version.
    async fn pass(&mut self, manifest: &mut Manifest) -> Result<bool, Error> {
        let mut page_token = String::new();
        let mut has_found = false;
        loop {
            let request = admin::ListEvacueesRequest { tier: self.from.clone(), page_token };
            let page = self.node.call(&request).await?;
            has_found |= !page.versions.is_empty();
            manifest.note_leaving(&page.versions)?;
            self.move_all(manifest, page.versions).await?;

            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(has_found);
            }
        }
    }

    /// Requests the restore of all archived objects at once, since sequential restores would take years.
    async fn restore_all(&mut self, days: u32) -> Result<(), Error> {
        let mut page_token = String::new();
        loop {
            let request = admin::ListEvacueesRequest { tier: self.from.clone(), page_token };
            let page = self.node.call(&request).await?;
            for versions in page.versions.chunks(BATCH) {
                let names =
                    versions.iter().map(|one| admin::Evacuee { parts: Vec::new(), ..one.clone() });
                let speed = self.speed.clone();
                let request =
                    admin::RestoreEvacueesRequest { versions: names.collect(), speed, days };
                // An older node restores each page when its turn comes.
                if self.node.call_unless_older(&request).await?.is_none() {
                    return Ok(());
                }
            }
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Moves versions, and records where they are then.
    pub async fn move_all(
        &mut self,
        manifest: &mut Manifest,
        mut versions: Vec<admin::Evacuee>,
    ) -> Result<(), Error> {
        let mut reported = String::new();

        while !versions.is_empty() {
            versions.truncate(BATCH);
            // The node needs no parts.
            let names =
                versions.iter().map(|one| admin::Evacuee { parts: Vec::new(), ..one.clone() });
            let request = admin::MoveEvacueesRequest {
                to: self.to.clone(),
                versions: names.collect(),
                speed: self.speed.clone(),
            };
            let moved = self.node.call(&request).await?;
            manifest.note_arrived(&versions, &moved)?;
            let settled = moved.arrived.len() + moved.gone.len();
            self.bar.inc(u64::try_from(settled).unwrap_or(u64::MAX));
            if !moved.problem.is_empty() && moved.problem != reported {
                let note = format!("some versions cannot be moved yet: {}", moved.problem);
                self.bar.suspend(|| print_note(&note));
                reported.clone_from(&moved.problem);
            }
            if settled == 0 && !moved.problem.is_empty() {
                tokio::time::sleep(RETRY_PAUSE * 10).await;
            }
            // This includes the versions of this page that were not requested yet.
            versions = manifest.take_left();
        }
        Ok(())
    }
}
