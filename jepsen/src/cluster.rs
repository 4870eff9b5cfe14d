//! A cluster of `vaultaire server` processes, formed with the commands that an operator would use.
//! Each node has its own configuration file. Faults are decided elsewhere.

pub mod copies;
pub mod membership;
mod recovery;
pub mod site;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use self::membership::JoinRole;
use self::site::{FakeClock, Layout, Site, index};
use crate::error::Error;
use crate::process::{Program, Server, last_line};

/// How long to keep restarting a node that fails to start.
const STARTS_MAX: Duration = Duration::from_secs(90);

/// The offset of a gateway's clock where libfaketime is installed. It exceeds the expiry time of
/// commands, so it shows whether gateways rely on their own clock.
const GATEWAY_CLOCK: &str = "-11m";

/// How long to wait before such a restart, like a service manager.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// How often a replacement node tries to join, since another change may be in progress.
const JOINS_MAX: u32 = 60;
const JOIN_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Cluster {
    pub site: Arc<Site>,
    /// By slot. The guest's is empty, since only faults of membership start it.
    servers: Vec<Option<Server>>,
}

impl Cluster {
    /// Starts a cluster. All nodes are members when this returns.
    pub async fn start(program: Program, dir: &Path, layout: Layout) -> Result<Self, Error> {
        let site = Arc::new(Site::new(program, dir, layout).await?);
        let servers = (0..=layout.storage_nodes + layout.gateways).map(|_| None).collect();
        let mut cluster = Self { site, servers };
        cluster.site.run_with_config(0, &["cluster", "init"]).await?;
        cluster.start_node(0, None).await?;
        for number in 1..layout.storage_nodes {
            cluster.add(number, JoinRole::Voter).await?;
        }
        for number in cluster.site.gateways() {
            cluster.add(number, JoinRole::Gateway).await?;
        }
        cluster.site.wait_until_settled().await?;
        Ok(cluster)
    }

    /// Lets a slot without a data directory join, and starts its node.
    pub async fn add(&mut self, number: u32, role: JoinRole) -> Result<(), Error> {
        self.site.wait_until_settled().await?;
        self.site.join(number, role).await?;
        match role {
            JoinRole::Gateway => self.start_gateway(number).await,
            JoinRole::Voter | JoinRole::Learner => self.start_node(number, None).await,
        }
    }

    /// Stops all gateways with SIGTERM and waits for clean exits.
    pub async fn stop_gateways(&mut self) -> Result<(), String> {
        for number in self.site.gateways() {
            self.stop(number).await?;
        }
        Ok(())
    }

    /// Starts a stopped gateway with its clock behind, and waits until it serves.
    pub async fn start_gateway(&mut self, number: u32) -> Result<(), Error> {
        let late = FakeClock::find(GATEWAY_CLOCK.to_owned());
        self.start_node(number, late.as_ref()).await
    }

    /// Starts a stopped node and waits until it serves. If it gives up because the others do not
    /// answer, it is started again, as a service manager would do.
    pub async fn start_node(
        &mut self,
        number: u32,
        clock: Option<&FakeClock>,
    ) -> Result<(), Error> {
        self.servers[index(number)] = Some(start_until_ready(&self.site, number, clock).await?);
        Ok(())
    }

    /// Like [`Self::start_node`], but without a second attempt.
    pub async fn start_node_once(&mut self, number: u32) -> Result<(), Error> {
        self.servers[index(number)] = Some(self.site.start(number, None)?.ready().await?);
        Ok(())
    }

    /// Starts all nodes at once, since a single one cannot serve without a majority.
    pub async fn start_all(&mut self, clock: Option<&FakeClock>) -> Result<(), Error> {
        self.start_several(0..self.site.storage_nodes, clock).await
    }

    pub async fn start_several(
        &mut self,
        nodes: Range<u32>,
        clock: Option<&FakeClock>,
    ) -> Result<(), Error> {
        let site = self.site.clone();
        let starting = nodes.clone().map(|number| start_until_ready(&site, number, clock));
        let servers = futures::future::try_join_all(starting).await?;
        for (number, server) in nodes.zip(servers) {
            self.servers[index(number)] = Some(server);
        }
        Ok(())
    }

    /// Lets a new node with empty disks take the place of a stopped one. It has yet to be started.
    pub async fn rejoin(&mut self, number: u32) -> Result<(), Error> {
        // The process may have ended by itself.
        self.servers[index(number)] = None;
        self.site.remove(number).await?;
        for attempt in 1.. {
            self.site.wipe(number)?;
            match self.site.join(number, JoinRole::Voter).await {
                Ok(()) => break,
                Err(error) if attempt >= JOINS_MAX => return Err(error),
                Err(error) => {
                    eprintln!("node {number} is not let in yet: {error}");
                    // The node may have joined although the answer was lost.
                    self.site.remove(number).await?;
                    tokio::time::sleep(JOIN_PAUSE).await;
                }
            }
        }
        Ok(())
    }

    /// Whether a node runs. It may have ended by itself.
    pub fn is_running(&mut self, number: u32) -> bool {
        self.servers[index(number)].as_mut().is_some_and(Server::is_running)
    }

    /// `None`: the node was stopped.
    pub fn server(&mut self, number: u32) -> Option<&mut Server> {
        self.servers[index(number)].as_mut()
    }

    /// Kills a node with SIGKILL. Fails if it had already ended by itself.
    pub async fn kill(&mut self, number: u32) -> Result<(), String> {
        self.take(number)?.kill().await
    }

    /// Kills all nodes that store objects.
    pub async fn kill_all(&mut self) -> Result<(), Error> {
        for number in 0..self.site.storage_nodes {
            let killed = self.kill(number).await;
            killed.map_err(|why| Error::command(format!("killing node {number}"), why))?;
        }
        Ok(())
    }

    /// Stops a node with SIGTERM and waits for a clean exit.
    pub async fn stop(&mut self, number: u32) -> Result<(), String> {
        self.take(number)?.stop().await
    }

    fn take(&mut self, number: u32) -> Result<Server, String> {
        self.servers[index(number)].take().ok_or_else(|| "it did not run".to_owned())
    }

    pub fn signal_all(&self, mut nodes: Range<u32>, signal: Signal) -> Result<(), Error> {
        let sent = nodes.try_for_each(|number| self.signal(number, signal));
        sent.map_err(|why| Error::command("sending a signal", why))
    }

    pub fn signal(&self, number: u32, signal: Signal) -> Result<(), String> {
        let server = self.servers[index(number)].as_ref();
        server.ok_or_else(|| "it did not run".to_owned())?.signal(signal)
    }
}

/// Starts a node again and again until it serves, at most for [`STARTS_MAX`].
async fn start_until_ready(
    site: &Site,
    number: u32,
    clock: Option<&FakeClock>,
) -> Result<Server, Error> {
    let began = Instant::now();
    loop {
        match site.start(number, clock)?.ready().await {
            Ok(server) => return Ok(server),
            // A sole node has nobody to wait for, so it must start at once.
            Err(Error::Start { why, log }) if began.elapsed() > STARTS_MAX || site.is_sole() => {
                return Err(Error::Start { why, log });
            }
            Err(Error::Start { why, .. }) => {
                let last = last_line(&why);
                eprintln!("node {number} gave up its start, and is started again: {last}");
                tokio::time::sleep(RESTART_PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}
