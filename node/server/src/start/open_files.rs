//! The limit of open files, raised as far as the system allows and divided among the parts of a
//! node. Journal and tables stop the process when they cannot open a file, so connections must
//! never take the descriptors that those need.

use rustix::process::{Resource, getrlimit, setrlimit};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::{self, limits};
use vaultaire_router::limits::CONNECTIONS_MAX;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_storage::backends::disk::directories;

/// A node refuses to start with less.
const FILES_MIN: usize = 1024;

/// Journal segments, files that tables and disks write, listening sockets, and connections to the
/// admin and HTTP ports.
const OWN_FILES: usize = 192;

/// A connection is a socket, and the blob that its request reads or writes.
const FILES_PER_CONNECTION: usize = 2;

/// A node with fewer connections would be of no use.
const CONNECTIONS_MIN: usize = 64;

/// A limit that allows this many connections causes no warning.
const CONNECTIONS_AMPLE: usize = CONNECTIONS_MAX / 2;

/// Raises the limit, and returns how many S3 connections it leaves room for.
pub fn allocate(settings: &Settings) -> Result<usize, Error> {
    let files = raise_limit();
    let connections = connections_max(files, settings.backends.len())?;
    if connections < CONNECTIONS_AMPLE {
        tracing::warn!(
            files,
            connections,
            "S3 connections are capped to what the limit of open files allows; idle ones are closed for new ones. Raise the hard limit for {CONNECTIONS_MAX}"
        );
    } else {
        tracing::debug!(files, connections, "the open file limit is sufficient");
    }
    Ok(connections)
}

/// Raises the soft limit of this process to its hard one, and returns the limit that applies.
fn raise_limit() -> usize {
    let before = getrlimit(Resource::Nofile);
    let raised = rustix::process::Rlimit { current: before.maximum, maximum: before.maximum };
    if raised != before
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!(%error, "the limit of open files could not be raised to the hard limit");
    }
    limits::open_files_max()
}

fn connections_max(files: usize, disks: usize) -> Result<usize, Error> {
    let folders = disks.saturating_mul(directories::folders_open_max(files));
    let shared = OWN_FILES + tables::files_max(files) + directories::packs_open_max(files);
    let reserve = shared.saturating_add(folders);
    let connections = files.saturating_sub(reserve) / FILES_PER_CONNECTION;
    if files >= FILES_MIN && connections >= CONNECTIONS_MIN {
        return Ok(connections.min(CONNECTIONS_MAX));
    }
    let needed = FILES_MIN.max(reserve + CONNECTIONS_MIN * FILES_PER_CONNECTION);
    let why = format!(
        "is {files}, and a node with {disks} backend(s) needs at least {needed}: raise the hard limit, with `ulimit -Hn 65536` as root before the start or `LimitNOFILE=65536` in the systemd unit"
    );
    Err(Error::setting("the limit of open files", why))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn connections_get_what_is_left() {
        assert_eq!(connections_max(1_048_576, 3).unwrap(), CONNECTIONS_MAX);
        assert_eq!(connections_max(usize::MAX, 3).unwrap(), CONNECTIONS_MAX);
        for files in [1024, 4096, 16_384] {
            let connections = connections_max(files, 3).unwrap();
            let of_disks =
                3 * directories::folders_open_max(files) + directories::packs_open_max(files);
            let taken = OWN_FILES + tables::files_max(files) + of_disks;
            assert!(connections >= CONNECTIONS_MIN && taken + 2 * connections <= files, "{files}");
        }
    }

    #[test]
    fn too_few_files_are_refused_with_the_next_step() {
        for (files, disks) in [(256, 1), (1023, 1), (1024, 12)] {
            let error = connections_max(files, disks).unwrap_err().to_string();
            assert!(error.contains(&files.to_string()) && error.contains("ulimit -Hn"), "{error}");
        }
    }
}
