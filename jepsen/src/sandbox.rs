//! Moves the run into its own network, mount and process namespaces, which end with it. Where users
//! may create namespaces, root is not needed.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use tokio::signal::unix::{SignalKind, signal};

/// Set in the environment of a run inside the namespaces.
const INSIDE: &str = "VAULTAIRE_JEPSEN_INSIDE";

/// Tests all that the harness needs: mounts, bridges, network namespaces and packet filters.
const PROBE: &str = "mount -t tmpfs tmpfs /run && ip link set lo up && ip link add probe type bridge && ip netns add probe \
    && nsenter --net=/run/netns/probe nft add table ip probe";

/// Prepares the namespaces for the run.
const SETTLE: &str = "mount -t tmpfs tmpfs /run && ip link set lo up";

/// The exit code of shells for a command that SIGINT ended.
const INTERRUPTED: i32 = 130;

/// Whether this process runs in its own namespaces.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Re-executes this program in new namespaces. Returns only if that fails, with the reason.
pub fn enter(binary: &Path) -> String {
    let own = match std::env::current_exe() {
        Ok(own) => own,
        Err(error) => return format!("this program cannot be found: {error}"),
    };
    let probed = unshare().args(["sh", "-ec", PROBE]).stdin(Stdio::null()).output();
    match probed {
        Ok(done) if done.status.success() => {}
        Ok(done) => return String::from_utf8_lossy(&done.stderr).trim().to_owned(),
        Err(error) => return format!("unshare cannot be run: {error}"),
    }
    let mut command = unshare();
    command.args(["sh", "-ec", &format!("{SETTLE}; exec \"$@\""), "sh"]).arg(own);
    command.args(std::env::args_os().skip(1)).env(INSIDE, "1").env("VAULTAIRE_BINARY", binary);
    format!("unshare cannot be run: {}", command.exec())
}

/// A command in new namespaces. All of its processes end with it.
fn unshare() -> Command {
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--"]);
    command.env("PATH", path());
    command
}

/// The tools may lie in folders that are not on an ordinary user's path.
fn path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin:/sbin");
    path
}

/// Tidies up and exits on SIGINT and SIGTERM. The first process of a namespace ignores signals without a
/// handler.
pub fn exit_on_signals(tidy_up: fn()) {
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let Ok(mut signals) = signal(kind) else { continue };
        tokio::spawn(async move {
            if signals.recv().await.is_some() {
                tidy_up();
                std::process::exit(INTERRUPTED);
            }
        });
    }
}
