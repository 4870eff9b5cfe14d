//! What `dev` and `server` have in common: flags that override settings, the start, and the stop.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_server::start::node::Node;

/// Settings that flags and environment variables may override.
#[derive(Clone, Debug, Default, Args)]
pub struct Overrides {
    /// The listen address of the S3 API; port 0 selects a free port [default: 127.0.0.1:9000].
    #[arg(long, env = "VAULTAIRE_S3_ADDR")]
    pub s3_addr: Option<SocketAddr>,
    /// The listen address of the admin API [default: 127.0.0.1:9001].
    #[arg(long, env = "VAULTAIRE_ADMIN_ADDR")]
    pub admin_addr: Option<SocketAddr>,
    /// The listen address of the console, metrics and health checks [default: 127.0.0.1:9002].
    #[arg(long, env = "VAULTAIRE_HTTP_ADDR")]
    pub http_addr: Option<SocketAddr>,
    /// The delay between closing a write epoch and its first garbage collection sweep [default:
    /// 15m].
    #[arg(long, env = "VAULTAIRE_GC_UPLOAD_GRACE", value_parser = humantime::parse_duration)]
    pub upload_grace: Option<Duration>,
    /// How long overwritten data remains readable before garbage collection [default: 10m].
    #[arg(long, env = "VAULTAIRE_GC_DRAIN", value_parser = humantime::parse_duration)]
    pub drain: Option<Duration>,
    /// When garbage collection sweeps a write epoch again, or `never` [default: 1h,24h,7d].
    #[arg(long, env = "VAULTAIRE_GC_RESWEEP")]
    pub resweep: Option<String>,
    /// Disable the access log.
    #[arg(long, env = "VAULTAIRE_NO_ACCESS_LOG")]
    pub no_access_log: bool,
    /// Allow public bucket policies, unless a bucket's Block Public Access settings forbid them.
    #[arg(long, env = "VAULTAIRE_PUBLIC_BUCKETS")]
    pub public_buckets: bool,
    /// Enable ACLs for buckets without ownership controls, as AWS did before April 2023.
    #[arg(long, env = "VAULTAIRE_ACLS")]
    pub acls: bool,
}

impl Overrides {
    pub fn apply(self, settings: &mut Settings) -> Result<(), Error> {
        let over = |slot: &mut SocketAddr, flag: Option<SocketAddr>| *slot = flag.unwrap_or(*slot);
        over(&mut settings.s3_addr, self.s3_addr);
        over(&mut settings.admin_addr, self.admin_addr);
        over(&mut settings.http_addr, self.http_addr);
        let garbage = &mut settings.garbage;
        garbage.upload_grace_ms = self.upload_grace.map_or(garbage.upload_grace_ms, millis);
        garbage.drain_ms = self.drain.map_or(garbage.drain_ms, millis);
        if let Some(times) = self.resweep {
            garbage.resweep_ms = resweep(&times)?;
        }
        if self.no_access_log {
            settings.access_log = None;
        }
        settings.public_buckets |= self.public_buckets;
        if self.acls {
            settings.object_ownership = ObjectOwnership::ObjectWriter;
        }
        Ok(())
    }
}

fn resweep(times: &str) -> Result<Vec<u64>, Error> {
    if times == "never" {
        return Ok(Vec::new());
    }
    let parsed: Result<Vec<Duration>, _> =
        times.split(',').map(|time| humantime::parse_duration(time.trim())).collect();
    let parsed = parsed.map_err(|error| {
        Error::Usage(format!(
            "--resweep: `{times}` is not `never` or times such as 1h,24h,7d: {error}"
        ))
    })?;
    match parsed.is_sorted() {
        true => Ok(parsed.into_iter().map(millis).collect()),
        false => Err(Error::Usage("--resweep: times must be in ascending order".to_owned())),
    }
}

/// Signals that end a node.
pub struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

impl Signals {
    /// Listens from now on, so that none is lost while the node starts.
    pub fn listen() -> Result<Self, Error> {
        let fail = |error: std::io::Error| Error::engine("signals", error);
        Ok(Self {
            terminate: signal(SignalKind::terminate()).map_err(fail)?,
            interrupt: signal(SignalKind::interrupt()).map_err(fail)?,
        })
    }

    pub async fn wait(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Starts a node. A signal ends the attempt.
pub async fn start(
    data_dir: DataDir,
    settings: Settings,
    signals: &mut Signals,
) -> Result<Node, Error> {
    // Threads of an abandoned attempt may still write, so the directory stays locked until the process exits.
    data_dir.hold_until_exit()?;
    tokio::select! {
        started = Node::start(data_dir, settings, vaultaire_console::start) => started,
        () = signals.wait() => Err(Error::Problem("stopped by a signal before the node was ready".to_owned())),
    }
}

/// Waits for a signal, then stops gracefully. A second signal stops at once.
pub async fn run_until_stopped(node: Node, mut signals: Signals) -> Result<(), Error> {
    tokio::select! {
        () = signals.wait() => {}
        ended = node.superseded() => return Err(ended),
    }
    tracing::info!(
        "stopping: finishing requests in progress; send another signal to stop immediately"
    );
    tokio::select! {
        stopped = node.stop() => {
            tracing::info!("stopped");
            stopped
        }
        () = signals.wait() => Err(Error::Problem("stopped immediately by a second signal; no acknowledged write is lost".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn sweeps_are_scheduled_by_a_flag_too() {
        assert!(resweep("never").unwrap().is_empty());
        assert_eq!(resweep("1h, 24h").unwrap(), [3_600_000, 86_400_000]);
        for bad in ["", "soon", "2h,1h"] {
            assert!(matches!(resweep(bad), Err(Error::Usage(_))), "{bad}");
        }
    }
}
