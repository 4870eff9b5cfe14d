//! A refused command changes nothing, and a command that fails after a change says what it applied.

use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use crate::console::{CommandResult, on, run, vaultaire};

/// `(module (memory (export "memory") 1) (func (export "_start")))`
const EMPTY_RULE: &[u8] = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x05\x03\x01\0\x01\
    \x07\x13\x02\x06memory\x02\0\x06_start\0\0\x0a\x04\x01\x02\0\x0b";

/// One node with the tiers `hot` and `cold`, and no price book.
struct Scene(Cluster);

impl Scene {
    fn start() -> Self {
        let mut cluster = Cluster::start(1);
        let cold = |_| "[backends.cold]\nkind = \"disk\"\npath = \"cold\"\n".to_owned();
        crate::tiers::add_backend(&mut cluster, &[1], cold);
        Self(cluster)
    }

    fn set_prices(&self) {
        self.0.run_cli(1, &["tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=GLACIER_IR"]);
    }

    fn path(&self, name: &str) -> String {
        self.0.node(1).config.with_file_name(name).display().to_string()
    }

    fn file(&self, name: &str, content: &[u8]) -> String {
        let path = self.path(name);
        std::fs::write(&path, content).expect("a file can be written");
        path
    }

    fn tiering(&self, options: &[&str]) -> Value {
        self.0.run_cli(1, &[&["tier", "bucket", BUCKET], options].concat())
    }

    fn functions(&self) -> String {
        self.0.run_cli(1, &["function", "list", "--bucket", BUCKET]).to_string()
    }

    /// Asserts that a command fails, and that it reports no change.
    fn refuses(&self, line: &[&str], says: &str) {
        let ended = self.0.try_run_cli(1, line);
        crate::console::refused(&ended, says);

        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(!stderr.contains("applied:"), "{stderr}");
    }

    fn refuses_tiering(&self, options: &[&str], says: &str) {
        self.refuses(&[&["tier", "bucket", BUCKET], options].concat(), says);
    }
}

#[test]
fn refused_settings_install_no_rule() {
    let scene = Scene::start();
    let rule = scene.file("rule.wasm", EMPTY_RULE);

    scene.refuses_tiering(&["--policy", &rule], "price");
    scene.set_prices();
    scene.refuses_tiering(&["--policy", &rule, "--shadow", "--tiers", "hot,clod"], "clod");
    scene.refuses_tiering(&["--policy", &rule, "--live"], "budget would be zero");

    assert!(!scene.functions().contains("placement"));
}

#[test]
fn a_refused_rule_leaves_the_settings() {
    let scene = Scene::start();
    scene.set_prices();
    let invalid = scene.file("invalid.wasm", b"not a module");
    let missing = scene.path("missing.wasm");

    for (mode, other_mode) in [("--shadow", "--live"), ("--live", "--shadow"), ("--live", "--live")]
    {
        let before = scene.tiering(&[mode, "--risk", "1usd"]);

        scene.refuses_tiering(&["--policy", &invalid, other_mode, "--risk", "5usd"], "placement");
        scene
            .refuses_tiering(&["--policy", &missing, other_mode, "--risk", "5usd"], "missing.wasm");

        assert_eq!(scene.tiering(&[]), before);
        assert!(!scene.functions().contains("placement"));
    }
}

#[test]
fn a_rule_and_its_settings_take_effect_together() {
    let scene = Scene::start();
    scene.set_prices();
    let rule = scene.file("rule.wasm", EMPTY_RULE);

    for (mode, is_live) in [("--live", true), ("--live", true), ("--shadow", false)] {
        let shown = scene.tiering(&["--policy", &rule, mode, "--risk", "1usd"]);

        assert_eq!(shown["live"], is_live);
        assert_eq!(scene.tiering(&[]), shown);
        assert!(scene.functions().contains("placement"));
    }
}

/// The command fails when it prints its result, and so after all its changes.
fn with_full_stdout(data_dir: &Path, line: &[&str]) -> CommandResult {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("a device");

    let mut command = vaultaire(line);
    command.arg("--data-dir").arg(data_dir).stdout(full);
    run(command)
}

#[test]
fn a_live_bucket_enters_shadow_mode_before_its_rule_changes() {
    let scene = Scene::start();
    scene.set_prices();
    scene.tiering(&["--live", "--risk", "1usd"]);
    let rule = scene.file("rule.wasm", EMPTY_RULE);

    let line = ["tier", "bucket", BUCKET, "--policy", &rule, "--live", "--risk", "2usd"];
    let ended = with_full_stdout(&scene.0.node(1).data_dir, &line);

    let steps = format!(
        "  applied: configure tiering for bucket {BUCKET} in shadow mode, with the requested tiers and budget\n  \
         applied: install function placement\n  \
         applied: configure tiering for bucket {BUCKET} in live mode, with the requested tiers and budget\n"
    );
    ended.refused(1, &[&steps]);
}

#[test]
fn an_error_after_a_change_names_the_change() {
    let server = Server::start(Options::default());

    let line = ["bucket", "compression", server.bucket(), "--on"];
    with_full_stdout(server.data_dir(), &line)
        .refused(1, &["applied: set bucket compression", "next: "]);

    let dry_run = ["bucket", "copies", server.bucket(), "1", "--dry-run"];
    let ended = with_full_stdout(server.data_dir(), &dry_run).refused(1, &["stdout"]);
    assert!(!ended.stderr.contains("applied:"), "{ended:?}");
}

#[test]
fn an_export_of_an_unknown_bucket_creates_no_directory() {
    let server = Server::start(Options::default());
    let parent = tempfile::tempdir().expect("a directory");
    let folder = parent.path().join("out");

    let line = ["export", "unknown", "--folder", folder.to_str().expect("a path")];
    on(&server, &line).refused(1, &["unknown"]);

    assert!(!folder.exists());
}

#[test]
fn a_corrupt_named_key_is_refused_before_any_key_is_imported() {
    let scene = Scene(Cluster::start(1));
    scene.0.run_cli(1, &["encryption", "key", "create", "payroll"]);
    let path = scene.path("keys.json");
    scene.0.run_cli(1, &["encryption", "export", &path]);

    let text = std::fs::read_to_string(&path).expect("an export");
    let mut export: Value = serde_json::from_str(&text).expect("JSON");
    export["named"][0]["sealed_key"] = json!("00");
    let corrupt = scene.file("corrupt.json", export.to_string().as_bytes());

    scene.refuses(&["encryption", "import", &corrupt], "no key was imported");
}

/// Sends these signals to a command that has created a bucket, and returns the one that ended it.
fn interrupt(scene: &Scene, mut program: Command, bucket: &str, signals: &[Signal]) -> Option<i32> {
    // A full socket that nobody reads blocks the command when it prints its result.
    let (stdout, _unread) = UnixStream::pair().expect("a socket pair");
    stdout.set_nonblocking(true).expect("a socket");
    while (&stdout).write(&[0; 4096]).is_ok() {}
    stdout.set_nonblocking(false).expect("a socket");

    program.args(["bucket", "create", bucket, "--data-dir"]).arg(&scene.0.node(1).data_dir);
    program.stdout(OwnedFd::from(stdout)).stderr(Stdio::piped());
    let child = program.spawn().expect("the program");

    let is_created = || scene.0.run_cli(1, &["bucket", "list"]).to_string().contains(bucket);
    assert!((0..1000).any(|_| is_created()));
    for signal in signals {
        kill_process(Pid::from_child(&child), *signal).expect("the process can be signalled");
    }

    let ended = child.wait_with_output().expect("the program");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(stderr.contains(": create bucket"), "{stderr}");
    ended.status.signal()
}

/// The disposition is set explicitly, because the tests may have inherited either.
fn with_sigint(disposition: &str) -> Command {
    let mut command = Command::new("env");
    command
        .env_clear()
        .arg(format!("--{disposition}-signal=INT"))
        .arg(vaultaire(&[]).get_program());
    command
}

#[test]
fn an_interrupted_command_names_its_changes_and_ends_by_the_signal() {
    let scene = Scene::start();

    let ending = interrupt(&scene, with_sigint("default"), "foreground", &[Signal::INT]);
    assert_eq!(ending, Some(Signal::INT.as_raw()));

    let ending =
        interrupt(&scene, with_sigint("ignore"), "background", &[Signal::INT, Signal::TERM]);
    assert_eq!(ending, Some(Signal::TERM.as_raw()));
}
