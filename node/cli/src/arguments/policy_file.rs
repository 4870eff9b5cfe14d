//! Reads a policy from a file or from standard input.

use std::io::Read;
use std::path::Path;

use vaultaire_cluster::error::Error;
use vaultaire_proto::policy::Policy;

use crate::output::print_note;

/// A policy of 20 KiB is the largest there can be.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Reads the policy of a user, group, role or key, and warns of entries without effect. Errors in it are
/// left to the cluster, whose release may differ.
pub fn read(path: &Path) -> Result<String, Error> {
    let text = read_text(path)?;
    if let Ok(policy) = Policy::parse_of_user(&text) {
        print_warnings(&policy);
    }
    Ok(text)
}

pub fn print_warnings(policy: &Policy) {
    for warning in policy.warnings() {
        print_note(&format!("warning: {warning}"));
    }
}

/// Reads a file, or the standard input if it is called `-`.
pub fn read_text(path: &Path) -> Result<String, Error> {
    let fail = |source| Error::file("read", path, source);
    let mut text = String::new();
    if path == Path::new("-") {
        std::io::stdin().take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(fail)?;
    } else {
        let file = std::fs::File::open(path).map_err(fail)?;
        file.take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(fail)?;
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Reads the file of `--policy`, if one is named. An empty one must not pass for "no limits".
pub fn read_optional(path: Option<&Path>) -> Result<String, Error> {
    let Some(path) = path else { return Ok(String::new()) };
    let text = read(path)?;
    if text.is_empty() {
        return Err(Error::Usage(format!("{}: the policy is empty", path.display())));
    }
    Ok(text)
}

/// A failed template or pipe gives an empty file, which must not remove the Deny statements of a policy.
pub fn refuse_empty(path: &Path) -> Error {
    Error::Usage(format!(
        "{}: the policy is empty; to remove a policy, use --delete",
        path.display()
    ))
}
