//! One region: the process and files of its only node, and an operator's commands about replication.
//! `faults` decides when a node is hurt.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use rustix::process::Signal;
use serde::Deserialize;

use super::calls::{BUCKET, Store};
use super::links::{Links, pairs};
use crate::cluster::Cluster;
use crate::cluster::site::{FakeClock, Layout, Site};
use crate::error::Error;
use crate::files;
use crate::process::Program;

/// How long the threads of a suspended node get to return from the kernel.
const SUSPENDING: Duration = Duration::from_millis(200);

/// How long one `replication wait` lasts, and the pause before the next.
const WAIT: &str = "30s";
const WAIT_PAUSE: Duration = Duration::from_millis(200);

/// The node of a region, which only faults touch.
#[derive(Debug)]
pub struct Node {
    cluster: Cluster,
    name: String,
    /// How far its clock is ahead from its next start on.
    pub clock_s: i32,
    /// How far it was ahead at most.
    clock_s_max: i32,
}

/// A region as its clients and operators reach it.
#[derive(Debug)]
pub struct Region {
    pub number: usize,
    /// Of its S3 port.
    pub address: String,
    pub store: Store,
    pub site: Arc<Site>,
}

/// What `replication status` prints.
#[derive(Debug, Deserialize)]
pub struct Status {
    pub links: Vec<Sent>,
    pub received: Vec<Received>,
}

#[derive(Debug, Deserialize)]
pub struct Sent {
    pub remote: String,
    pub complete_until_ms: Option<i64>,
    #[serde(rename = "parked")]
    pub failed: usize,
    pub held: usize,
}

#[derive(Debug, Deserialize)]
pub struct Received {
    pub from: String,
    pub complete_until_ms: Option<i64>,
    pub except: usize,
}

pub fn name(region: usize) -> String {
    format!("region-{region}")
}

impl Node {
    pub async fn found(program: Program, dir: &Path, region: usize) -> Result<Self, Error> {
        let name = name(region);
        let dir = dir.join(&name);
        std::fs::create_dir(&dir).map_err(Error::file("create", &dir))?;
        let layout = Layout { storage_nodes: 1, ..Layout::default() };
        let cluster = Cluster::start(program, &dir, layout).await?;
        Ok(Self { cluster, name, clock_s: 0, clock_s_max: 0 })
    }

    pub async fn start(&mut self) -> Result<(), Error> {
        self.clock_s_max = self.clock_s_max.max(self.clock_s);
        let clock = FakeClock::find(format!("{:+}", self.clock_s)).filter(|_| self.clock_s != 0);
        self.cluster.start_node(0, clock.as_ref()).await
    }

    /// Fails if the node had ended by itself.
    pub async fn kill(&mut self) -> Result<(), Error> {
        self.cluster.kill(0).await.map_err(|why| self.failure("killing", why))
    }

    pub async fn stop(&mut self) -> Result<(), Error> {
        self.cluster.stop(0).await.map_err(|why| self.failure("stopping", why))
    }

    /// Copies its data directory and its disk, like a snapshot of a running machine.
    pub async fn copy(&self) -> Result<(), Error> {
        self.cluster.signal_all(0..1, Signal::STOP)?;
        tokio::time::sleep(SUSPENDING).await;
        let (home, copy) = self.home_and_copy();
        tokio::task::spawn_blocking(move || files::copy(&home, &copy)).await??;
        self.cluster.signal_all(0..1, Signal::CONT)
    }

    /// Replaces the files of the killed node by their copy.
    pub async fn rollback(&mut self) -> Result<(), Error> {
        // The copy has forgotten what the clock said. With one that is set back too, it would date new
        // versions before marks that others have already, which nothing can prevent.
        self.clock_s = self.clock_s_max;
        let (home, copy) = self.home_and_copy();
        let replace = move || {
            std::fs::remove_dir_all(&home).map_err(Error::file("remove", &home))?;
            std::fs::rename(&copy, &home).map_err(Error::file("put back", &copy))
        };
        tokio::task::spawn_blocking(replace).await?
    }

    fn home_and_copy(&self) -> (PathBuf, PathBuf) {
        let home = self.cluster.site.home(0);
        (home.to_owned(), home.with_extension("copy"))
    }

    fn failure(&self, doing: &str, why: String) -> Error {
        Error::command(format!("{doing} the node of {}", self.name), why)
    }
}

impl Region {
    pub fn new(site: &Arc<Site>, number: usize, seed: u64) -> Self {
        let ready = site.endpoints().swap_remove(0);
        let address = ready.s3_url.trim_start_matches("http://").to_owned();

        Self { number, address, store: Store::new(&ready, seed), site: Arc::clone(site) }
    }

    /// Creates the versioned bucket.
    pub async fn open(node: &Node, number: usize, seed: u64) -> Result<Self, Error> {
        let region = Self::new(&node.cluster.site, number, seed);
        region.store.create_bucket().await?;

        // What is compressed in one region is not in the next.
        if number.is_multiple_of(2) {
            region.site.compress(&[BUCKET]).await?;
        }
        Ok(region)
    }

    pub async fn status(&self) -> Result<Status, Error> {
        let printed = self.site.run_cli(0, &["replication", "status", BUCKET]).await?;
        let what = "what `replication status` printed".to_owned();
        serde_json::from_value(printed).map_err(|source| Error::Json { what, source })
    }

    /// Waits until the region says that the others have all that it wrote. No marker should be held, since
    /// the harness's `gc.brake_percent` is 100.
    pub async fn wait_until_sent(&self, limit: Duration) -> Result<(), Error> {
        let began = Instant::now();
        loop {
            let wait = ["replication", "wait", BUCKET, "--timeout", WAIT];
            let Err(error) = self.site.run_cli(0, &wait).await else { return Ok(()) };
            if began.elapsed() > limit {
                let status = self.site.run_cli(0, &["replication", "status", BUCKET]).await?;
                let what = format!("sending everything from {}", name(self.number));
                return Err(Error::command(what, format!("{error}; {status}")));
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    pub async fn set_remote(&self, remote: &Self, url: &str) -> Result<(), Error> {
        let own = name(self.number);
        let file = remote.site.scratch_file(&format!("token-of-{own}"));
        let made = remote.site.retry_until("a token for a remote", || async {
            let printed = remote.site.run_cli(0, &["remote", "token", &own]).await?;
            let token = printed["token"].as_str().unwrap_or_default();
            std::fs::write(&file, token).map_err(Error::file("write", &file)).map(|()| true)
        });
        made.await?;
        let (remote, file) = (name(remote.number), file.to_string_lossy());
        self.insist(&["remote", "set", &remote, "--url", url, "--token-file", &file]).await
    }

    /// Runs a command for each other region, one after the other: each changes the bucket's rules.
    async fn replicate(&self, regions: usize, flags: &[&str]) -> Result<(), Error> {
        for remote in (0..regions).filter(|other| *other != self.number).map(name) {
            self.insist(&[&["bucket", "replicate", BUCKET, "--to", &remote], flags].concat())
                .await?;
        }
        Ok(())
    }

    /// Repeats a command until it succeeds, since a busy machine may be too slow for it.
    pub async fn insist(&self, args: &[&str]) -> Result<(), Error> {
        let run = || async { self.site.run_cli(0, args).await.map(|_| true) };
        self.site.retry_until(&format!("a command in {}", name(self.number)), run).await
    }
}

/// Lets every region replicate the bucket to every other one.
pub async fn connect_all(regions: &[Region], links: &Links) -> Result<(), Error> {
    for (from, to) in pairs(regions.len()) {
        regions[from].set_remote(&regions[to], &links.url(from, to)).await?;
    }
    try_join_all(regions.iter().map(|region| region.replicate(regions.len(), &[]))).await.map(drop)
}

/// Lets every region offer all that it has to every other one.
pub async fn offer_existing(regions: &[Region]) -> Result<(), Error> {
    let offers = regions.iter().map(|region| region.replicate(regions.len(), &["--existing"]));
    try_join_all(offers).await.map(drop)
}
