//! An operator's commands about copies and disks, sent to whichever node answers.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::site::Site;
use crate::error::Error;
use crate::workload::script::{PLAIN_BUCKET, VERSIONED_BUCKET};

/// The disks with clients' objects. The full name of each says whose it is, such as `hot@2`.
pub const POOL: &str = "hot";

/// The disks of two more tiers, where faults need them: one that is read at once, and one that acts as an
/// archive.
pub const COLD: &str = "cold";
pub const ARCHIVE: &str = "deep";

impl Site {
    pub async fn compress(&self, buckets: &[&str]) -> Result<(), Error> {
        self.retry_until("switching compression on", || async {
            for bucket in buckets {
                self.run_cli_on_any(&["bucket", "compression", bucket, "--on"]).await?;
            }
            Ok(true)
        })
        .await
    }

    /// Lets what goes to the cold tier travel in packs, which are compacted as soon as a member has left.
    pub async fn pack(&self, bucket: &str) -> Result<(), Error> {
        let args = ["bucket", "packing", bucket, "--on", "--erase-within", "1s"];
        self.retry_until("switching packs on", || async {
            self.run_cli_on_any(&args).await.map(|_| true)
        })
        .await
    }

    /// Sets how many copies the clients' buckets want. 0 stands for the default, which is two.
    pub async fn set_copies(&self, count: u32) -> Result<(), Error> {
        let count = count.to_string();
        self.retry_until("a change of the number of copies", || async {
            for bucket in [PLAIN_BUCKET, VERSIONED_BUCKET] {
                self.run_cli_on_any(&["bucket", "copies", bucket, &count]).await?;
            }
            Ok(true)
        })
        .await?;
        self.begin_census().await;
        Ok(())
    }

    /// A leader that found nothing to do looks at the copies again only minutes later, and a new one
    /// at once. So all leaders change.
    pub async fn begin_census(&self) {
        for node in 0..self.storage_nodes {
            // A node that is down leads nothing.
            let _ = self.run_cli(node, &["cluster", "transfer-leader"]).await;
        }
    }

    /// How many blobs have a single copy, as the server's metadata say.
    pub async fn sole_copies(&self) -> Result<u64, Error> {
        let mut count = 0;
        for disk in self.disks().await? {
            let losses = self.run_cli_on_any(&["backend", "losses", &disk]).await?;
            // A missing count must not pass for none.
            count += losses["count"].as_u64().unwrap_or(1);
        }
        Ok(count)
    }

    /// Waits until no blob has a single copy.
    pub async fn wait_until_copied(&self) -> Result<(), Error> {
        self.retry_until("a second copy of everything", || async {
            match self.sole_copies().await? {
                0 => Ok(true),
                count => Err(Error::command("copying", format!("{count} blobs have one copy"))),
            }
        })
        .await
    }

    /// Empties a node's disk, or lets it take objects again. Returns false if the node has no disk in
    /// use at the moment, or the server refuses.
    pub async fn set_drained(&self, number: u32, is_drained: bool) -> Result<bool, Error> {
        let Some(member) = self.member(number).await? else { return Ok(false) };
        let disk = format!("{POOL}@{}", member.id);
        if is_drained {
            return Ok(self.run_cli_on_any(&["backend", "drain", &disk]).await.is_ok());
        }
        self.retry_until("the activation of a disk", || async {
            // The node was replaced, and its disk with it.
            if !self.disks().await?.contains(&disk) {
                return Ok(true);
            }
            self.run_cli_on_any(&["backend", "activate", &disk]).await.map(|_| true)
        })
        .await
        .map(|()| true)
    }

    /// Declares the listed disk in this directory lost, and waits until repair has replaced its copies.
    pub async fn abandon_disk(&self, directory: &Path) -> Result<(), Error> {
        // The node's directory and the disk's.
        let depth = directory.components().count().saturating_sub(2);
        let ending: PathBuf = directory.components().skip(depth).collect();
        let is_it = |one: &&Value| {
            one["path"].as_str().is_some_and(|path| Path::new(path).ends_with(&ending))
        };

        self.retry_until("the removal of a lost disk", || async {
            let answer = self.run_cli_on_any(&["backend", "list"]).await?;
            let backends = answer["backends"].as_array().map_or(&[][..], Vec::as_slice);
            let Some(disk) = backends.iter().find(is_it) else { return Ok(true) };

            if disk["state"] != "lost" {
                let name = disk["full_name"].as_str().unwrap_or_default();
                self.run_cli_on_any(&["backend", "remove", name, "--lost"]).await?;
            }
            Ok(false)
        })
        .await
    }

    /// Sends the objects of the plain bucket to the cold tier. Returns false if no node could be told.
    pub async fn send_to_cold(&self) -> bool {
        let all = format!("s3://{PLAIN_BUCKET}/");
        self.run_cli_on_any(&["transition", &all, "--prefix", "--to", COLD]).await.is_ok()
    }

    /// Moves everything out of the cold tier. Every attempt goes on with the record of this number.
    pub async fn evacuate_cold(&self, number: u64) -> Result<(), Error> {
        let record = self.scratch_file(&format!("evacuation-{number}.jsonl"));
        let record = record.to_string_lossy();
        let args = ["evacuate", COLD, "--to", POOL, "--manifest", &record];
        self.retry_until("an evacuation", || async {
            self.run_cli_on_any(&args).await.map(|_| true)
        })
        .await
    }

    /// The full names of all disks with clients' objects that were not given up.
    async fn disks(&self) -> Result<Vec<String>, Error> {
        let answer = self.run_cli_on_any(&["backend", "list"]).await?;
        let backends = answer["backends"].as_array().map_or(&[][..], Vec::as_slice);
        let in_use = backends.iter().filter(|one| one["state"] != "lost");
        let names = in_use.filter_map(|one| one["full_name"].as_str());
        let has_objects = |name: &&str| matches!(name.split(['.', '@']).next(), Some(POOL | COLD));
        Ok(names.filter(has_objects).map(str::to_owned).collect())
    }
}
