//! `memory`: how much memory a node may use, and the size of the metadata cache that follows from it.

use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::limits::METADATA_CACHE_BYTES_MIN;

pub const VARIABLE: &str = "VAULTAIRE_MEMORY";

/// The memory that a busy node needs besides its caches: write buffers, the journal's cache and request bodies.
const RESERVED_BYTES: u64 = 384 << 20;

/// A smaller value is probably a size without its unit.
const CONFIGURED_BYTES_MIN: u64 = 64 << 20;

/// By default, a node uses the machine's memory divided by this number. The page cache needs the rest.
const MACHINE_PART: u64 = 4;

/// The configured amount, or a part of the machine's memory, within the limit of the node's cgroup.
/// `variable` is the value of [`VARIABLE`], which takes precedence.
pub fn settle(configured: Option<ByteSize>, variable: Option<&str>) -> Result<u64, Error> {
    let (name, size) = match (variable, configured) {
        (Some(text), _) => (VARIABLE, text.trim().parse().ok()),
        (None, Some(size)) => ("memory", Some(size)),
        (None, None) => return Ok(default_bytes()),
    };

    let bytes =
        size.map(|size: ByteSize| size.as_u64()).filter(|bytes| *bytes >= CONFIGURED_BYTES_MIN);
    let why = "must be a size of at least \"64MiB\", such as \"4GiB\"";
    Ok(within_cgroup(Path::new("/"), bytes.ok_or_else(|| Error::setting(name, why))?))
}

pub fn default_bytes() -> u64 {
    within_cgroup(Path::new("/"), machine_bytes() / MACHINE_PART)
}

/// Half of what is free. The other half is for nightly plans and for the overhead of the allocator.
pub fn metadata_cache_bytes(memory_bytes: u64, read_cache_bytes: u64) -> u64 {
    let free_bytes = memory_bytes.saturating_sub(RESERVED_BYTES).saturating_sub(read_cache_bytes);
    METADATA_CACHE_BYTES_MIN.max(free_bytes / 2)
}

/// `root` contains `proc` and `sys`.
fn within_cgroup(root: &Path, wanted_bytes: u64) -> u64 {
    wanted_bytes.min(cgroup_limit(root).unwrap_or(u64::MAX))
}

/// From a system call, because the systemd unit hides `/proc/meminfo`.
fn machine_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    machine.totalram.saturating_mul(machine.mem_unit.into())
}

/// The lowest limit of this process's cgroup and its parents. A container may see only its own cgroup,
/// at the top of the hierarchy.
fn cgroup_limit(root: &Path) -> Option<u64> {
    let memberships = std::fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let files = memberships.lines().flat_map(|line| limit_files(root, line));

    // A cgroup without a limit has "max" there.
    files.filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

/// A line of `/proc/self/cgroup` is `ID:CONTROLLERS:PATH`. Version 2 names no controllers.
fn limit_files(root: &Path, membership: &str) -> Vec<PathBuf> {
    let mut fields = membership.splitn(3, ':').skip(1);
    let Some((controllers, path)) = fields.next().zip(fields.next()) else { return Vec::new() };

    let (top, names): (&str, &[&str]) = match controllers {
        "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return Vec::new(),
    };

    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let files_of = |group: &Path| {
        let folder = root.join(top).join(group);
        names.iter().map(move |name| folder.join(name))
    };
    groups.flat_map(files_of).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const MIB: u64 = 1 << 20;

    /// In MiB, with these files below `/sys/fs/cgroup`.
    fn available(membership: &str, limits: &[(&str, &str)], wanted: u64) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let file = root.path().join(path);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, format!("{text}\n")).unwrap();
        };

        write("proc/self/cgroup", membership);
        for (path, limit) in limits {
            write(&format!("sys/fs/cgroup/{path}"), limit);
        }
        within_cgroup(root.path(), wanted * MIB) / MIB
    }

    #[test]
    fn a_cgroup_without_a_limit_changes_nothing() {
        assert_eq!(available("0::/", &[("memory.max", "max")], 4096), 4096);
        assert_eq!(available("0::/", &[], 12_000), 12_000);

        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712")];
        assert_eq!(available("4:memory:/", &unlimited, 4096), 4096);
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_parents_applies() {
        let unit = "0::/system.slice/vaultaire.service";
        let limits = [
            ("system.slice/vaultaire.service/memory.max", "2147483648"),
            ("system.slice/memory.high", "1073741824"),
            ("user.slice/memory.max", "4096"),
        ];
        assert_eq!(available(unit, &limits, 4096), 1024);
        assert_eq!(available(unit, &limits, 8192), 1024);
        assert_eq!(available(unit, &limits, 600), 600);

        let container = [("memory/memory.limit_in_bytes", "536870912")];
        assert_eq!(available("5:cpu:/docker/1\n4:memory:/docker/1", &container, 4096), 512);
    }

    #[test]
    fn the_metadata_cache_gets_half_of_what_is_free() {
        assert_eq!(metadata_cache_bytes(4096 * MIB, 64 * MIB), 1824 * MIB);
        assert_eq!(metadata_cache_bytes(512 * MIB, 1024 * MIB), METADATA_CACHE_BYTES_MIN);
    }

    #[test]
    fn the_variable_takes_precedence_and_errors_name_their_source() {
        let error = |configured, variable| settle(configured, variable).unwrap_err().to_string();

        assert_eq!(settle(Some(ByteSize::mib(200)), Some("104857600")).unwrap(), 100 * MIB);
        assert!(error(Some(ByteSize(4096)), None).contains("4GiB"));
        assert!(error(None, Some("plenty")).contains(VARIABLE));
    }

    #[test]
    fn the_machine_has_at_least_the_memory_that_its_processes_see() {
        let text = std::fs::read_to_string("/proc/meminfo").unwrap();
        let kibibytes: u64 = text.split_whitespace().nth(1).unwrap().parse().unwrap();
        assert!(machine_bytes() >= kibibytes * 1024);
    }
}
