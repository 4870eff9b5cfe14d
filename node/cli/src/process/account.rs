//! The user that a node runs as. Commands that run as root create files for this user, and check what it can read.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::error::Error;

use crate::output::print_note;
use crate::process::program;

/// The user of the systemd unit.
pub const SERVICE_USER: &str = "vaultaire";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
}

impl Account {
    /// The user of the systemd unit. `None`: it does not exist.
    pub fn of_service() -> Option<Self> {
        let ids = |option: &str| -> Option<Vec<u32>> {
            let printed = program::run("id", [option, SERVICE_USER]).ok()?;
            printed.split_whitespace().map(|id| id.parse().ok()).collect()
        };

        Some(Self { uid: *ids("-u")?.first()?, gid: *ids("-g")?.first()?, groups: ids("-G")? })
    }

    /// Creates the user of the systemd unit, as the Debian package does.
    pub fn create_for_service() -> Result<Self, Error> {
        let options = ["--system", "--user-group", "--no-create-home", "--shell=/usr/sbin/nologin"];
        program::run("useradd", options.into_iter().chain([SERVICE_USER]))?;

        Self::of_service()
            .ok_or_else(|| Error::Problem(format!("the new user {SERVICE_USER} cannot be found")))
    }

    /// The owner of a directory, unless that is root.
    pub fn owner_of(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok().filter(|found| found.uid() != 0)?;
        let owner = Self { uid: metadata.uid(), gid: metadata.gid(), groups: Vec::new() };

        Some(Self::of_service().filter(|service| service.uid == owner.uid).unwrap_or(owner))
    }

    pub fn owns(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|found| found.uid() == self.uid)
    }

    /// Makes this user the owner of a file, or of a directory and its contents. The directory itself changes last, so
    /// [`Self::owns`] is false after an interruption.
    pub fn take(&self, path: &Path) -> Result<(), Error> {
        let path = path.canonicalize().map_err(|source| Error::file("resolve", path, source))?;
        let owner = format!("{}:{}", self.uid, self.gid);

        let arguments = [OsStr::new("-hR"), OsStr::new(&owner), path.as_os_str()];
        program::run("chown", arguments).map(drop)
    }

    /// Whether this user is denied the reading of a file. Only root can find that out.
    pub fn cannot_read(&self, path: &Path) -> bool {
        self.is_denied(|| File::open(path).map(drop))
    }

    /// Whether this user is denied the way into a directory. Only root can find that out.
    pub fn cannot_enter(&self, path: &Path) -> bool {
        self.is_denied(|| path.join(".").metadata().map(drop))
    }

    /// The kernel decides, so that groups and ACLs count. Linux keeps the user for each thread.
    fn is_denied(&self, access: impl FnOnce() -> io::Result<()> + Send) -> bool {
        let attempt = || {
            self.switch_thread().is_ok()
                && access().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        };

        std::thread::scope(|scope| scope.spawn(attempt).join().unwrap_or(false))
    }

    fn switch_thread(&self) -> io::Result<()> {
        let uid = Uid::from_raw(self.uid);
        let gid = Gid::from_raw(self.gid);

        thread::set_thread_groups(&Vec::from_iter(self.groups.iter().copied().map(Gid::from_raw)))?;
        thread::set_thread_res_gid(gid, gid, gid)?;
        Ok(thread::set_thread_res_uid(uid, uid, uid)?)
    }

    /// Keeps the access of root to files, because the command may have to read a secret that only root can.
    fn switch_thread_with_file_access(&self) -> io::Result<()> {
        let file_access =
            CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH | CapabilitySet::FOWNER;
        let kept = thread::capabilities(None)?.permitted & file_access;

        thread::set_keep_capabilities(true)?;
        self.switch_thread()?;

        let inheritable = CapabilitySet::empty();
        let sets = CapabilitySets { effective: kept, permitted: kept, inheritable };
        Ok(thread::set_capabilities(None, sets)?)
    }
}

/// Makes a command that runs as root create its files as the node's user, who could not open the files of root. That
/// user is the owner of the data directory or of a disk, or else `fallback`.
///
/// This affects the calling thread and those that it starts later, so call it before any asynchronous work.
pub fn act_as_owner(
    data_dir: &Path,
    disks: &[PathBuf],
    fallback: impl FnOnce() -> Option<Account>,
) -> Result<(), Error> {
    if !geteuid().is_root() {
        return Ok(());
    }

    let is_unused = matches!(identity::state(data_dir), Ok(DataDirState::Unused));
    let of_disks = || disks.iter().find_map(|disk| Account::owner_of(&disk.join("blobs")));
    let owner = Account::owner_of(data_dir).or_else(of_disks);
    let Some(owner) = owner.or_else(|| is_unused.then(fallback).flatten()) else { return Ok(()) };

    // The mount point of a new metadata disk belongs to root.
    if is_unused && data_dir.exists() && !owner.owns(data_dir) {
        chown(data_dir, Some(owner.uid), Some(owner.gid))
            .map_err(|source| Error::file("change the owner of", data_dir, source))?;
    }

    // A container may forbid the change of the user.
    if let Err(error) = owner.switch_thread_with_file_access() {
        print_note(&format!(
            "warning: new files will belong to root instead of user {}: {error}",
            owner.uid
        ));
    }
    Ok(())
}
