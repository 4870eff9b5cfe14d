//! Starts the runner, the program that executes WebAssembly functions, as a child process. Dropping the handle ends it.

use std::fs::Permissions;
use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::call::READY;

pub const PROGRAM: &str = "vaultaire-functions";

const START_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct ChildRunner {
    process: Child,
    socket: PathBuf,
    _folder: TempDir,
}

impl ChildRunner {
    /// Starts the runner's executable from the directory of this one, and waits until it serves.
    pub fn start() -> io::Result<Self> {
        let program = std::env::current_exe()?.with_file_name(PROGRAM);
        if !program.exists() {
            return Err(io::Error::other(format!(
                "there is no {}; install a Vaultaire package, or run `cargo build --release -p {PROGRAM}` \
                 in the source tree and copy the program to that path",
                program.display()
            )));
        }

        let folder = tempfile::Builder::new()
            .prefix(PROGRAM)
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let socket = folder.path().join("socket");

        // Unlike a pipe, a socket can be read with a timeout.
        let (messages, stderr) = UnixStream::pair()?;
        messages.set_read_timeout(Some(START_MAX))?;

        // A node's environment may contain the credentials of its backends.
        let process = Command::new(program)
            .env_clear()
            .arg("--child")
            .arg("--socket")
            .arg(&socket)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(OwnedFd::from(stderr))
            .spawn()?;
        let child = Self { process, socket, _folder: folder };

        let mut line = String::new();
        BufReader::new(messages).read_line(&mut line)?;
        if line.starts_with(READY) { Ok(child) } else { Err(io::Error::other(line.trim())) }
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// How the runner has ended. None: it is running.
    pub fn ending(&mut self) -> Option<String> {
        match self.process.try_wait() {
            Ok(status) => status.map(|status| format!("{PROGRAM} ended with {status}")),
            Err(error) => Some(format!("{PROGRAM} cannot be observed: {error}")),
        }
    }
}

impl Drop for ChildRunner {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
