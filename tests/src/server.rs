//! A `vaultaire dev` process for one test: started on free ports, killed or stopped, and restarted.
//! It is controlled only through its command line, its ready line and signals.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::OnceLock;

use serde_json::Value;
use tempfile::TempDir;

use crate::client::{self, Endpoint};
use crate::process::Process;

/// The arguments of `vaultaire dev` that choose free ports.
pub const FREE_PORTS: [&str; 6] =
    ["--s3-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];

/// How to start a server. The default is plain HTTP and a temporary data directory.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// A data directory that outlives the server.
    pub data_dir: Option<PathBuf>,
    pub tls: bool,
    pub extra_args: Vec<String>,
    /// The hard limit of open files.
    pub files_max: Option<u64>,
}

/// A running server. Dropping it kills the process, so that failed tests leave none behind.
#[derive(Debug)]
pub struct Server {
    process: Process,
    options: Options,
    data_dir: PathBuf,
    // The temporary data directory, deleted with the last server that uses it.
    owned_dir: Option<TempDir>,
}

impl Server {
    /// Starts the server and waits for its ready line. Panics with the end of the log without one.
    pub fn start(options: Options) -> Self {
        let (data_dir, owned_dir) = match &options.data_dir {
            Some(path) => (path.clone(), None),
            None => {
                let made = tempfile::tempdir().expect("a temporary directory can be made");
                (made.path().join("data"), Some(made))
            }
        };
        Self::start_on(data_dir, owned_dir, options)
    }

    fn start_on(data_dir: PathBuf, owned_dir: Option<TempDir>, options: Options) -> Self {
        let log_path = data_dir.with_extension("log");
        let process = Process::start(command(&data_dir, &options), &log_path);
        Self { process, options, data_dir, owned_dir }
    }

    pub fn ready(&self, name: &str) -> &str {
        self.process.ready(name)
    }

    pub fn s3_url(&self) -> &str {
        self.ready("s3_url")
    }

    /// The bucket that `dev` created.
    pub fn bucket(&self) -> &str {
        self.ready("bucket")
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub fn endpoint(&self) -> Endpoint {
        let ca_file = self.process.ready_line().get("ca_file").and_then(Value::as_str);
        Endpoint {
            url: self.s3_url().to_owned(),
            access_key: self.ready("access_key").to_owned(),
            secret_key: self.ready("secret_key").to_owned(),
            ca_pem: ca_file
                .map(|path| std::fs::read(path).expect("the CA file that dev named is readable")),
        }
    }

    /// An S3 client with the credentials that `dev` created.
    pub fn client(&self) -> aws_sdk_s3::Client {
        client::connect(&self.endpoint())
    }

    /// Accepts failures whose log line contains this text, until the process ends.
    pub fn expect_failure(&mut self, text: &str) {
        self.process.expect_failure(text);
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    pub fn stop(&mut self) -> ExitStatus {
        self.process.stop()
    }

    /// Kills the process if it runs, and starts a new one on the same data directory and new ports.
    pub fn restart(self) -> Self {
        let Self { process, options, data_dir, owned_dir } = self;
        drop(process);
        Self::start_on(data_dir, owned_dir, options)
    }

    pub fn log_tail(&self) -> String {
        self.process.log_tail()
    }
}

fn command(data_dir: &Path, options: &Options) -> Command {
    let mut command = match options.files_max {
        None => Command::new(binary()),
        Some(files) => {
            let mut limited = Command::new("prlimit");
            limited.arg(format!("--nofile={files}:{files}")).arg(binary());
            limited
        }
    };
    command.args(["dev", "--json"]).args(FREE_PORTS).arg("--data-dir").arg(data_dir);
    if options.tls {
        command.arg("--tls");
    }
    command.args(&options.extra_args);
    command
}

/// A command for which no variable of the caller's environment configures Vaultaire.
pub fn clean_command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("VAULTAIRE_") {
            command.env_remove(name);
        }
    }
    command
}

/// The binary under test. There is no default, because a binary beside the test may be outdated.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        let advice = "VAULTAIRE_BIN names the server; `tests/run end-to-end [FILTER]` builds it";
        std::env::var_os("VAULTAIRE_BIN").expect(advice).into()
    })
}
