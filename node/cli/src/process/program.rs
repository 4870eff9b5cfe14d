//! Runs a program of the operating system, such as `systemctl`.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use vaultaire_cluster::error::Error;

/// Returns the standard output. The error of a failed program contains its own message.
pub fn run(
    program: &str,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Result<String, Error> {
    let ended = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let ended = ended.map_err(|error| Error::Unmet(format!("cannot run {program}: {error}")))?;

    if !ended.status.success() {
        let message = String::from_utf8_lossy(&ended.stderr);
        return Err(Error::Problem(format!("{program} failed: {}", message.trim())));
    }
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}
