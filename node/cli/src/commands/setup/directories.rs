//! Checks the directories that the node will write to, and finds those that the service's user must get.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::Settings;

use super::options::Options;
use crate::process::account::{Account, SERVICE_USER};
use crate::process::{preflight, program, systemd};

/// The directories that must be created, or given to the service's user.
pub fn to_give(
    options: &Options,
    settings: &Settings,
    state: DataDirState,
    account: Option<&Account>,
    warnings: &mut Vec<String>,
) -> Result<Vec<PathBuf>, Error> {
    let all = preflight::written_directories(settings);
    check_directories(&all, account)?;

    let unmounted = unmounted_in_fstab();
    for given in options.disks.iter().chain([&settings.data_dir]) {
        ensure_mounted(given, &unmounted)?;
    }
    warnings.extend(shared_file_systems(options));

    let is_given = |directory: &Path| {
        options.disks.iter().any(|disk| disk.canonicalize().ok().as_deref() == directory.parent())
    };

    let mut needed = Vec::new();
    for directory in all {
        let is_owned = account.is_some_and(|account| account.owns(&directory));
        let above = directory.parent().unwrap_or(&directory);

        if directory == settings.data_dir {
            needed.extend((!is_owned || state != DataDirState::Started).then_some(directory));
        } else if directory.exists() || settings.data_dir.starts_with(above) {
            needed.extend((!is_owned).then_some(directory));
        } else if is_given(&directory) {
            ensure_own_file_system(&directory, above)?;
            needed.push(directory);
        } else if state == DataDirState::Started
            && (!above.exists() || device(above) == device(Path::new("/")))
        {
            // The node starts without a disk that is not mounted.
            warnings.push(format!(
                "{} is missing: mount its disk. To use the root file system, create the directory \
                 and repeat the command",
                directory.display()
            ));
        } else {
            ensure_mounted(&directory, &unmounted)?;
            needed.push(directory);
        }
    }

    needed.iter().try_for_each(|directory| ensure_writable(directory))?;
    Ok(needed)
}

/// If the disk were mounted later, it would hide the objects that were stored meanwhile.
fn ensure_own_file_system(directory: &Path, mount_point: &Path) -> Result<(), Error> {
    if device(mount_point) != device(Path::new("/")) {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "{} is on the root file system: mount its disk. To use the root file system, create {} and \
         repeat the command",
        mount_point.display(),
        directory.display()
    )))
}

fn ensure_writable(directory: &Path) -> Result<(), Error> {
    let Some(nearest) = directory.ancestors().find(|above| above.exists()) else { return Ok(()) };

    access(nearest, Access::WRITE_OK)
        .map_err(|error| Error::file("write to", nearest, error.into()))
}

fn check_directories(directories: &[PathBuf], account: Option<&Account>) -> Result<(), Error> {
    for directory in directories {
        systemd::ensure_usable(directory)?;
        ensure_empty_or_ours(directory)?;

        let above = directory.ancestors().skip(1).find(|above| above.exists());
        let is_closed = |above: &&Path| {
            !above.starts_with(systemd::STATE_DIRECTORY)
                && account.is_some_and(|account| account.cannot_enter(above))
        };
        if let Some(above) = above.filter(is_closed) {
            return Err(Error::Unmet(format!(
                "the user {SERVICE_USER} cannot enter {}: allow that with `chmod o+x` on it and on \
                 the directories above it",
                above.display()
            )));
        }
    }
    Ok(())
}

/// The directory gets a new owner, which must not happen to the files of another program.
fn ensure_empty_or_ours(directory: &Path) -> Result<(), Error> {
    let is_ours =
        ["identity.json", identity::LOCK].iter().any(|name| directory.join(name).exists())
            || Account::of_service().is_some_and(|account| account.owns(directory));
    let Ok(entries) = std::fs::read_dir(directory) else { return Ok(()) };

    match entries.flatten().find(|entry| entry.file_name() != "lost+found") {
        Some(entry) if !is_ours => Err(Error::Usage(format!(
            "{} contains {:?}, which does not belong to a node: choose an empty directory",
            directory.display(),
            entry.file_name()
        ))),
        Some(_) | None => Ok(()),
    }
}

/// The mount points in /etc/fstab on which nothing is mounted.
fn unmounted_in_fstab() -> Vec<PathBuf> {
    let list = |table: &str| {
        program::run("findmnt", [table, "--list", "--noheadings", "--output=TARGET"])
            .unwrap_or_default()
    };
    let mounted = list("--kernel");
    let is_unmounted = |target: &&Path| {
        target.is_absolute()
            && !mounted.is_empty()
            && !mounted.lines().any(|one| Path::new(one) == *target)
    };

    list("--fstab").lines().map(Path::new).filter(is_unmounted).map(Path::to_owned).collect()
}

fn ensure_mounted(directory: &Path, unmounted: &[PathBuf]) -> Result<(), Error> {
    match unmounted.iter().find(|mount_point| directory.starts_with(mount_point)) {
        Some(mount_point) => Err(Error::Unmet(format!(
            "{} is in /etc/fstab, but is not mounted: mount it, and repeat the command",
            mount_point.display()
        ))),
        None => Ok(()),
    }
}

/// Warns about disks that are probably not mounted.
fn shared_file_systems(options: &Options) -> Vec<String> {
    let describe = |path: &Path, other: &Path| {
        format!(
            "{} is on the same file system as {}; check that its disk is mounted",
            path.display(),
            other.display()
        )
    };

    let root = Path::new("/");
    let data_dir =
        options.data_dir.as_deref().filter(|path| !path.starts_with(systemd::STATE_DIRECTORY));
    let on_root = data_dir.filter(|path| path.ancestors().find_map(device) == device(root));
    let mut warnings = Vec::from_iter(on_root.map(|path| describe(path, root)));

    let mut seen = vec![root];
    for disk in &options.disks {
        let other = seen.iter().find(|other| device(other) == device(disk));
        warnings.extend(other.map(|other| describe(disk, other)));
        seen.push(disk);
    }
    warnings
}

fn device(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|found| found.dev())
}
