//! Rejects a configuration in which two backends overlap. The blobs of one would have no catalog rows in the
//! other, whose garbage collection would delete them. Identity files also prevent that when backends are
//! opened, but this check runs before anything starts, and names both backends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use super::BackendConfig;
use crate::error::Error;

/// A mount that hangs must not keep a node from starting.
const RESOLVE_MAX: Duration = Duration::from_secs(2);

/// Where a store has its blobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreLocation {
    /// Scheme, host and port in a comparable form.
    pub endpoint: String,
    /// The bucket, or the container.
    pub bucket: String,
    /// The prefix without slashes at its ends.
    pub prefix: String,
}

impl StoreLocation {
    pub fn new(endpoint: &str, bucket: &str, prefix: &str) -> Self {
        Self {
            endpoint: canonical_endpoint(endpoint),
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        }
    }
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { endpoint, bucket, prefix } = self;
        write!(formatter, "{endpoint}/{bucket}/{prefix}")
    }
}

/// Refuses backends if one is inside another.
pub fn ensure_apart(backends: &[(&str, &BackendConfig)]) -> Result<(), Error> {
    let resolved = resolve_disks(backends);

    for (index, (name, config)) in backends.iter().enumerate() {
        for (other_name, other) in backends.iter().take(index) {
            if let Some(place) = shared(config, other, &resolved) {
                return Err(Error::Config {
                    name: (*name).to_owned(),
                    reason: format!(
                        "it shares {place} with backend {other_name}, and each would delete the \
                         other's data; give each its own location"
                    ),
                });
            }
        }
    }
    Ok(())
}

/// The disks' paths with symbolic links resolved. Omits those whose file systems do not respond in time.
fn resolve_disks(backends: &[(&str, &BackendConfig)]) -> BTreeMap<PathBuf, PathBuf> {
    let (sender, receiver) = mpsc::channel();

    for (_, config) in backends {
        let BackendConfig::Disk(disk) = config else { continue };
        let path = disk.path.clone();
        let sender = sender.clone();

        // If the thread cannot start, the path is compared as it is written.
        let _spawned = thread::Builder::new().spawn(move || {
            let resolved = canonical(&path);
            sender.send((path, resolved))
        });
    }
    drop(sender);

    let deadline = Instant::now() + RESOLVE_MAX;
    let next = || receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok();
    std::iter::from_fn(next).collect()
}

fn shared(
    one: &BackendConfig,
    other: &BackendConfig,
    resolved: &BTreeMap<PathBuf, PathBuf>,
) -> Option<String> {
    if let (BackendConfig::Disk(one), BackendConfig::Disk(other)) = (one, other) {
        let [one, other] = [&one.path, &other.path].map(|path| resolved.get(path).unwrap_or(path));
        let is_shared = one.starts_with(other) || other.starts_with(one);
        return is_shared.then(|| one.display().to_string());
    }
    let (one, other) = (one.store()?.location, other.store()?.location);
    let same_bucket = (&one.endpoint, &one.bucket) == (&other.endpoint, &other.bucket);
    let nested = is_below(&one.prefix, &other.prefix) || is_below(&other.prefix, &one.prefix);
    (same_bucket && nested).then(|| one.to_string())
}

fn is_below(prefix: &str, above: &str) -> bool {
    above.is_empty()
        || prefix.strip_prefix(above).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Resolves symbolic links. A missing folder is resolved through its parent, which must exist.
fn canonical(path: &Path) -> PathBuf {
    if let Ok(found) = path.canonicalize() {
        return found;
    }
    let above = path
        .parent()
        .map(|above| if above.as_os_str().is_empty() { Path::new(".") } else { above });
    match (above.and_then(|above| above.canonicalize().ok()), path.file_name()) {
        (Some(above), Some(name)) => above.join(name),
        (Some(_) | None, _) => path.to_owned(),
    }
}

/// Host names ignore case, and the default port of a scheme can be left out.
fn canonical_endpoint(endpoint: &str) -> String {
    let endpoint = endpoint.trim_end_matches('/').to_ascii_lowercase();
    let bare = match endpoint.split_once("://") {
        Some(("http", host)) => host.strip_suffix(":80").map(|host| format!("http://{host}")),
        Some(("https", host)) => host.strip_suffix(":443").map(|host| format!("https://{host}")),
        Some(_) | None => None,
    };
    bare.unwrap_or(endpoint)
}

#[cfg(test)]
mod tests {
    use super::super::{DiskConfig, MemoryConfig, S3Config};
    use super::*;

    fn s3(endpoint: &str, bucket: &str, prefix: &str) -> BackendConfig {
        BackendConfig::S3(S3Config::of_test(endpoint, bucket, prefix))
    }

    fn check(one: &BackendConfig, other: &BackendConfig) -> Result<(), String> {
        let memory = BackendConfig::Memory(MemoryConfig {});
        ensure_apart(&[("left", one), ("m", &memory), ("n", &memory), ("right", other)])
            .map_err(|error| error.to_string())
    }

    #[test]
    fn two_sections_for_one_store_are_refused_with_both_names() {
        let first = s3("https://E.example/", "b", "a/b");
        for (endpoint, prefix) in [
            ("https://e.example", "a/b"),
            ("https://e.example:443", "/a/b/"),
            ("https://e.example", "a"),
            ("https://e.example", "a/b/c"),
            ("https://e.example", ""),
        ] {
            let error = check(&first, &s3(endpoint, "b", prefix)).unwrap_err();
            assert!(error.contains("left") && error.contains("right"), "{error}");
        }
        for apart in [
            s3("https://e.example", "b", "a/bc"),
            s3("https://e.example", "c", "a/b"),
            s3("https://e.example:444", "b", "a/b"),
            s3("http://e.example", "b", "c"),
        ] {
            check(&first, &apart).unwrap();
        }
    }

    #[test]
    fn two_disks_in_one_folder_are_refused_whatever_the_path() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("one")).unwrap();
        std::os::unix::fs::symlink(folder.path(), folder.path().join("link")).unwrap();
        let disk = |path: &str| BackendConfig::Disk(DiskConfig::new(folder.path().join(path)));
        for (one, other) in [
            ("one", "one"),
            ("one", "./one/"),
            ("one", "link/one"),
            ("new", "link/new"),
            ("one", "one/blobs"),
        ] {
            let error = check(&disk(one), &disk(other)).unwrap_err();
            assert!(error.contains("left") && error.contains("right"), "{one} {other}: {error}");
        }
        for (one, other) in [("one", "two"), ("one", "one-more"), ("new", "link/newer")] {
            check(&disk(one), &disk(other)).unwrap();
        }
    }
}
