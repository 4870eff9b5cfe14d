//! `memory`: how much memory a node may use, and the size of the metadata cache that follows from it.

use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::machine::METADATA_CACHE_BYTES_MIN;

/// What a busy node needs besides its caches: write buffers, the journal's cache and request bodies.
const RESERVED_BYTES: u64 = 384 << 20;

/// A smaller value is probably a size without its unit.
const CONFIGURED_BYTES_MIN: u64 = 64 << 20;

/// By default, a node takes one in this many bytes of the machine. The page cache needs the others.
const MACHINE_PART: u64 = 4;

/// The configured amount, or a part of the machine's memory, within the limit of the node's cgroup.
pub fn settle(configured: Option<ByteSize>) -> Result<u64, Error> {
    let configured = configured.map(|size| size.as_u64());
    if configured.is_some_and(|bytes| bytes < CONFIGURED_BYTES_MIN) {
        return Err(Error::setting("memory", "must be at least \"64MiB\", such as \"4GiB\""));
    }

    Ok(available_bytes(Path::new("/"), configured))
}

pub fn default_bytes() -> u64 {
    available_bytes(Path::new("/"), None)
}

/// Half of what is free. The other half is for nightly plans and for the overhead of the allocator.
pub fn metadata_cache_bytes(memory_bytes: u64, read_cache_bytes: u64) -> u64 {
    let free_bytes = memory_bytes.saturating_sub(RESERVED_BYTES).saturating_sub(read_cache_bytes);
    METADATA_CACHE_BYTES_MIN.max(free_bytes / 2)
}

/// `root` contains `proc` and `sys`. If nothing is known, caches get their smallest size.
fn available_bytes(root: &Path, configured: Option<u64>) -> u64 {
    let wanted = configured.or_else(|| Some(machine_bytes(root)? / MACHINE_PART));
    wanted.unwrap_or(0).min(cgroup_limit(root).unwrap_or(u64::MAX))
}

fn machine_bytes(root: &Path) -> Option<u64> {
    let text = std::fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let field = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = field.trim().strip_suffix(" kB")?.parse().ok()?;

    kibibytes.checked_mul(1024)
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

    /// In MiB, on a machine of 16 GiB with these files below `/sys/fs/cgroup`.
    fn available(membership: &str, limits: &[(&str, &str)], configured: Option<u64>) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let file = root.path().join(path);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, format!("{text}\n")).unwrap();
        };

        write("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:  12 kB");
        write("proc/self/cgroup", membership);
        for (path, limit) in limits {
            write(&format!("sys/fs/cgroup/{path}"), limit);
        }
        available_bytes(root.path(), configured.map(|mebibytes| mebibytes * MIB)) / MIB
    }

    #[test]
    fn without_a_limit_the_default_is_a_quarter_of_the_machine() {
        assert_eq!(available("0::/", &[("memory.max", "max")], None), 4096);
        assert_eq!(available("0::/", &[], Some(12_000)), 12_000);

        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712")];
        assert_eq!(available("4:memory:/", &unlimited, None), 4096);
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_parents_applies() {
        let unit = "0::/system.slice/vaultaire.service";
        let limits = [
            ("system.slice/vaultaire.service/memory.max", "2147483648"),
            ("system.slice/memory.high", "1073741824"),
            ("user.slice/memory.max", "4096"),
        ];
        assert_eq!(available(unit, &limits, None), 1024);
        assert_eq!(available(unit, &limits, Some(8192)), 1024);
        assert_eq!(available(unit, &limits, Some(600)), 600);

        let container = [("memory/memory.limit_in_bytes", "536870912")];
        assert_eq!(available("5:cpu:/docker/1\n4:memory:/docker/1", &container, None), 512);
    }

    #[test]
    fn the_metadata_cache_gets_half_of_what_is_free() {
        assert_eq!(metadata_cache_bytes(4096 * MIB, 64 * MIB), 1824 * MIB);
        assert_eq!(metadata_cache_bytes(512 * MIB, 1024 * MIB), METADATA_CACHE_BYTES_MIN);
        assert!(settle(Some(ByteSize(4096))).unwrap_err().to_string().contains("4GiB"));
    }
}
