//! The writes of one disk hang while its reads work, as when a snapshot freezes its file system. That
//! needs root, since the disk moves onto a loop device for a while.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use super::{OBJECTS, Scene};
use crate::checker::Violation;
use crate::cluster::Cluster;
use crate::error::Error;

/// Both scripts get the folder of the disk, and a file for the image.
const ONTO_IMAGE: &str = r#"truncate -s 4G "$2"; mkfs.ext4 -q "$2"; mv "$1" "$1.aside"; mkdir "$1"
    mount -o loop "$2" "$1"; cp -a "$1.aside/." "$1"; rmdir "$1/lost+found"; rm -r "$1.aside""#;
const OFF_IMAGE: &str =
    r#"cp -a "$1" "$1.aside"; umount "$1"; rmdir "$1"; mv "$1.aside" "$1"; rm "$2""#;

/// The disk that is frozen. A process that writes to it cannot even be killed, so whatever ends the run
/// has to thaw it first.
static FROZEN: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Whether this machine can freeze a disk.
pub fn is_possible() -> bool {
    rustix::process::geteuid().is_root() && shell("losetup --find", &[]).is_ok()
}

/// Every write of a client must be acknowledged meanwhile, and the node must start with such a disk.
pub(super) async fn freeze_disk(
    Scene { cluster, bucket, node }: Scene<'_>,
) -> Result<Vec<Violation>, Error> {
    let (disk, image) = (cluster.site.disk(node), cluster.site.scratch_file("disk.img"));
    restart_after(cluster, node, || shell(ONTO_IMAGE, &[&disk, &image])).await?;
    freeze(&disk)?;
    let written = bucket.put_all(0..OBJECTS).await;
    thaw()?;
    written?;
    let started = restart_after(cluster, node, || freeze(&disk)).await;
    let written = bucket.put_all(OBJECTS..2 * OBJECTS).await;
    let violations = bucket.lost(0..2 * OBJECTS, "while a disk hangs").await;
    thaw()?;
    started.and(written)?;
    restart_after(cluster, node, || shell(OFF_IMAGE, &[&disk, &image])).await?;
    Ok(violations)
}

/// Lets the writes of the frozen disk go on, if there is one.
pub fn thaw() -> Result<(), Error> {
    let frozen = FROZEN.lock().unwrap_or_else(PoisonError::into_inner).take();
    frozen.map_or(Ok(()), |disk| shell(r#"fsfreeze --unfreeze "$1""#, &[&disk]))
}

fn freeze(disk: &Path) -> Result<(), Error> {
    *FROZEN.lock().unwrap_or_else(PoisonError::into_inner) = Some(disk.to_owned());
    shell(r#"fsfreeze --freeze "$1""#, &[disk])
}

async fn restart_after(
    cluster: &mut Cluster,
    node: u32,
    change: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    cluster.stop(node).await.map_err(|why| Error::command(format!("stopping node {node}"), why))?;
    change()?;
    cluster.start_node(node, None).await
}

fn shell(script: &str, paths: &[&Path]) -> Result<(), Error> {
    let ran =
        Command::new("sh").args(["-ec", script, "sh"]).args(paths).stdin(Stdio::null()).output();
    match ran.map_err(|error| Error::command(script, error))? {
        ran if ran.status.success() => Ok(()),
        ran => Err(Error::command(script, String::from_utf8_lossy(&ran.stderr).trim())),
    }
}
