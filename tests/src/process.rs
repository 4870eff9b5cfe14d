//! A `vaultaire` server process: started, ready when it prints its line of JSON, then killed or
//! stopped. Its command line is up to the caller.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::server_log::ServerLog;

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A process that failed tests do not leave behind.
#[derive(Debug)]
pub struct KilledOnDrop(pub Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A server that may never become ready. Dropping it kills the process and checks its log.
#[derive(Debug)]
pub struct Background {
    pub child: KilledOnDrop,
    _log: ServerLog,
}

impl Background {
    pub fn start(command: &mut Command) -> Self {
        let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
        let (log, stderr) = ServerLog::open(file.path());
        let child = command.stdout(Stdio::null()).stderr(stderr).spawn();

        Self { child: KilledOnDrop(child.expect("the binary can be started")), _log: log }
    }
}

/// A server that is ready. Dropping it kills the process and checks its log.
#[derive(Debug)]
pub struct Process {
    child: KilledOnDrop,
    // Declared after the child, so that the process has ended when its log is checked.
    log: ServerLog,
    _node_logs: Vec<ServerLog>,
    ready: Value,
    log_path: PathBuf,
}

impl Process {
    /// Starts a command and waits for its ready line. Panics with the end of the log if none comes.
    pub fn start(mut command: Command, log_path: &Path) -> Self {
        let (log, stderr) = ServerLog::open(log_path);
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr).spawn();
        let mut child = KilledOnDrop(child.expect("the binary that was found can be started"));
        match wait_until_ready(&mut child.0) {
            Ok(ready) => Self {
                child,
                log,
                _node_logs: node_logs(&ready),
                ready,
                log_path: log_path.to_owned(),
            },
            Err(problem) => {
                drop(child);
                panic!("vaultaire did not become ready: {problem}\n{}", tail(log_path));
            }
        }
    }

    /// Accepts failures whose log line contains this text, until the process ends.
    pub fn expect_failure(&mut self, text: &str) {
        self.log.expect_failure(text);
    }

    pub fn ready_line(&self) -> &Value {
        &self.ready
    }

    /// A text field of the ready line, for example `s3_url`.
    pub fn ready(&self, name: &str) -> &str {
        match self.ready.get(name).and_then(Value::as_str) {
            Some(value) => value,
            None => panic!("the ready line has no `{name}`: {}", self.ready),
        }
    }

    pub fn pid(&self) -> u32 {
        self.child.0.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.0.try_wait().expect("a child of ours can be waited for").is_none()
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.child.0.kill().expect("a child of ours can be killed");
        self.child.0.wait().expect("a killed child can be waited for");
    }

    /// Sends SIGTERM and waits for a clean exit. Panics if that takes too long.
    pub fn stop(&mut self) -> ExitStatus {
        let pid = rustix::process::Pid::from_child(&self.child.0);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)
            .expect("a child of ours can be signalled");
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Instant::now() < deadline {
            let ended = self.child.0.try_wait().expect("a child of ours can be waited for");
            if let Some(status) = ended {
                return status;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.kill();
        panic!("vaultaire did not stop within {STOP_TIMEOUT:?} of SIGTERM\n{}", self.log_tail());
    }

    pub fn log_tail(&self) -> String {
        tail(&self.log_path)
    }
}

/// The nodes of `dev --nodes` and `dev --regions` have logs of their own, named in the ready line.
fn node_logs(ready: &Value) -> Vec<ServerLog> {
    let lists = ["nodes", "regions"].into_iter().filter_map(|name| ready[name].as_array());
    let paths = lists.flatten().map(|node| node["log"].as_str().expect("the path of a log"));
    paths.map(ServerLog::of_supervised_node).collect()
}

/// Reads the ready line in a thread, so that the wait can time out.
fn wait_until_ready(child: &mut Child) -> Result<Value, String> {
    let stdout = child.stdout.take().expect("the child was spawned with a pipe");
    let (tx, rx) = mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = BufReader::new(stdout).lines();
        let _ = tx.send(lines.next());
        // Later output is read and dropped, because a full pipe would block the server.
        for _ in lines {}
    });
    match rx.recv_timeout(READY_TIMEOUT) {
        Ok(Some(Ok(line))) => {
            serde_json::from_str(&line).map_err(|error| format!("`{line}`: {error}"))
        }
        Ok(Some(Err(error))) => Err(error.to_string()),
        Ok(None) => Err("it ended without a ready line".to_owned()),
        Err(_) => Err(format!("no ready line within {READY_TIMEOUT:?}")),
    }
}

fn tail(path: &Path) -> String {
    const LINES: usize = 40;
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}
