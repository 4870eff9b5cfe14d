//! Starts, awaits and ends the server as a process. `cluster` and `faults` decide when.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::error::Error;
use crate::server_logs;

/// How long a start may take. A node of a cluster waits for the others, which may be down.
const READY_MAX: Duration = Duration::from_secs(150);

/// How long a clean exit may take. The server drains for at most 30 s, but may wait for others.
const DRAIN_MAX: Duration = Duration::from_secs(90);

/// How much of the log is shown when a server fails.
const LOG_TAIL_BYTES: usize = 2_000;

/// The line that the server prints when it is ready, and the credentials of clients.
#[derive(Clone, Debug, Deserialize)]
pub struct Ready {
    pub s3_url: String,
    #[serde(default)]
    pub access_key: String,
    #[serde(default)]
    pub secret_key: String,
    pub pid: u32,
}

#[derive(Debug)]
pub struct Starting {
    child: Child,
    log: PathBuf,
}

#[derive(Debug)]
pub struct Server {
    child: Child,
    log: PathBuf,
    /// The length of the log when the disk of this process was first filled.
    full_disk_from: Option<u64>,
}

/// The server's binary, and the mistake to plant in it.
#[derive(Clone, Debug)]
pub struct Program {
    pub binary: PathBuf,
    pub planted: Option<String>,
}

/// Spawns a server process that appends its log to a file.
pub fn spawn(mut command: Command, binary: &Path, log: &Path) -> Result<Starting, Error> {
    if !binary.is_file() {
        return Err(Error::NoBinary { path: binary.to_owned() });
    }
    let opened = std::fs::OpenOptions::new().create(true).append(true).open(log);
    let stderr = opened.map_err(Error::file("open", log))?;
    let child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::from(stderr))
        .kill_on_drop(true)
        .spawn()
        .map_err(Error::file("run", binary))?;
    Ok(Starting { child, log: log.to_owned() })
}

impl Starting {
    /// Waits for the line with which the server says that it is ready.
    pub async fn ready(mut self) -> Result<Server, Error> {
        let log = self.log.clone();
        let fail =
            |why: String| Error::Start { why: format!("{why}{}", tail(&log)), log: log.clone() };
        let Some(stdout) = self.child.stdout.take() else {
            return Err(fail("its output is not connected".to_owned()));
        };
        let mut lines = BufReader::new(stdout);
        let line = match tokio::time::timeout(READY_MAX, first_object(&mut lines)).await {
            Ok(Some(line)) => line,
            Ok(None) => {
                let ended = self.child.wait().await;
                return Err(fail(format!("it ended with {ended:?}")));
            }
            Err(_) => return Err(fail(format!("it was not ready after {READY_MAX:?}"))),
        };
        let ready: Ready = serde_json::from_str(&line).map_err(|source| Error::Json {
            what: format!("what the server printed ({line})"),
            source,
        })?;
        if self.child.id() != Some(ready.pid) {
            return Err(fail(format!("it says that its pid is {}", ready.pid)));
        }
        // The rest of the output is read and dropped, because a full pipe would block the server.
        tokio::spawn(async move {
            let mut rest = String::new();
            while lines.read_line(&mut rest).await.is_ok_and(|read| read > 0) {
                rest.clear();
            }
        });
        Ok(Server { child: self.child, log: self.log, full_disk_from: None })
    }

    /// Kills the process during its start. Fails if it had already ended by itself.
    pub async fn kill(mut self) -> Result<(), String> {
        kill(&mut self.child, &self.log).await
    }
}

async fn first_object(lines: &mut BufReader<ChildStdout>) -> Option<String> {
    let mut line = String::new();
    while lines.read_line(&mut line).await.is_ok_and(|read| read > 0) {
        if line.trim_start().starts_with('{') {
            return Some(line);
        }
        line.clear();
    }
    None
}

impl Server {
    /// From now on the process may abort for lack of space. That lasts beyond the fault, since any time may
    /// pass between a failed write and the exit.
    pub fn expect_full_disk(&mut self) -> Result<(), Error> {
        let log = std::fs::metadata(&self.log).map_err(Error::file("look at", &self.log))?;
        self.full_disk_from.get_or_insert(log.len());
        Ok(())
    }

    /// Whether the process aborted because of its full disk. If it has announced that, this waits for the exit.
    pub async fn has_aborted_for_space(&mut self) -> bool {
        let Some(from) = self.full_disk_from else { return false };
        // A log that cannot be read excuses no crash.
        let Ok(log) = std::fs::read(&self.log) else { return false };
        let since = log.get(from as usize..).unwrap_or_default();
        if !server_logs::stops_for_space(&String::from_utf8_lossy(since)) {
            return false;
        }

        self.wait_for_exit()
            .await
            .is_some_and(|ended| ended.signal() == Some(Signal::ABORT.as_raw()))
    }

    /// An abort can take seconds, for example while a core is dumped. `None`: no exit was seen.
    pub async fn wait_for_exit(&mut self) -> Option<ExitStatus> {
        tokio::time::timeout(DRAIN_MAX, self.child.wait()).await.ok()?.ok()
    }

    /// Sends SIGKILL. Fails if the server had already ended by itself.
    pub async fn kill(mut self) -> Result<(), String> {
        let killed = kill(&mut self.child, &self.log).await;
        self.unless_for_space(killed).await
    }

    async fn unless_for_space(&mut self, ended: Result<(), String>) -> Result<(), String> {
        if ended.is_err() && self.has_aborted_for_space().await {
            return Ok(());
        }
        ended
    }

    pub fn signal(&self, signal: Signal) -> Result<(), String> {
        let pid = self.child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let pid = pid.ok_or_else(|| "it had ended by itself".to_owned())?;
        rustix::process::kill_process(pid, signal)
            .map_err(|error| format!("could not be sent {signal:?}: {error}"))
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub async fn stop(mut self) -> Result<(), String> {
        let stopped = self.terminate().await;
        self.unless_for_space(stopped).await
    }

    async fn terminate(&mut self) -> Result<(), String> {
        if self.child.id().is_none() {
            let ended = status(self.child.wait().await);
            return Err(format!("it had ended by itself: {ended}{}", tail(&self.log)));
        }
        self.signal(Signal::TERM)?;
        match tokio::time::timeout(DRAIN_MAX, self.child.wait()).await {
            Ok(Ok(ended)) if ended.success() => Ok(()),
            Ok(ended) => {
                let ended = status(ended);
                Err(format!("after SIGTERM it ended with {ended}{}", tail(&self.log)))
            }
            Err(_) => Err(format!("it still ran {DRAIN_MAX:?} after SIGTERM")),
        }
    }
}

async fn kill(child: &mut Child, log: &Path) -> Result<(), String> {
    match child.try_wait() {
        Ok(None) => {}
        Ok(Some(ended)) => return Err(format!("it had ended by itself: {ended}{}", tail(log))),
        Err(error) => return Err(format!("its state is not known: {error}")),
    }
    child.kill().await.map_err(|error| format!("could not be killed: {error}"))
}

fn status(ended: std::io::Result<ExitStatus>) -> String {
    ended.map_or_else(|error| error.to_string(), |status| status.to_string())
}

fn tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let from = text.len().saturating_sub(LOG_TAIL_BYTES);
    format!("; its last words:\n{}\n", String::from_utf8_lossy(&text[from..]))
}

pub fn last_line(text: &str) -> &str {
    text.trim().lines().last().unwrap_or_default()
}

/// A port that stays reserved until this process exits, so that no client and no concurrent test
/// takes it while the server is down. `tests/src/cluster.rs` describes the reservation.
pub fn reserve_port() -> Option<u16> {
    let reserve = |port: u16| -> std::io::Result<()> {
        let name = SocketAddr::from_abstract_name(format!("vaultaire-test-port-{port}"))?;
        let reservation = UnixDatagram::bind_addr(&name)?;
        std::net::TcpListener::bind(("127.0.0.1", port))?;

        std::mem::forget(reservation);
        Ok(())
    };
    (12_000..19_000).find(|port| reserve(*port).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_SPACE: &str = "this process stops: No space left on device";

    /// A process that answers SIGTERM by logging a line and dying of a signal.
    async fn dying(log: &Path, line: &str, signal: &str) -> Server {
        let script = format!(
            r#"ulimit -c 0; trap 'echo {line} >&2; kill -{signal} $$' TERM
            printf '{{"s3_url":"","pid":%d}}\n' $$
            for _ in $(seq 2000); do sleep 0.05; done"#
        );
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &script]);
        spawn(command, Path::new("/bin/sh"), log).unwrap().ready().await.unwrap()
    }

    #[tokio::test]
    async fn only_an_abort_for_space_after_a_full_disk_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("node.log");

        for (was_full, line, signal, is_accepted) in [
            (true, NO_SPACE, "ABRT", true),
            (false, NO_SPACE, "ABRT", false),
            (true, NO_SPACE, "SEGV", false),
            (true, "this process stops: corrupt", "ABRT", false),
            (true, "a PUT failed: No space left on device", "ABRT", false),
        ] {
            let mut server = dying(&log, line, signal).await;
            if was_full {
                server.expect_full_disk().unwrap();
            }

            assert_eq!(server.stop().await.is_ok(), is_accepted, "{was_full} {line} {signal}");
        }
    }
}
