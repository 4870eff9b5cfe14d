//! Inspects a configured disk directory at startup, without changing it: reads its identity file and finds its device.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tokio::time::timeout;
use vaultaire_proto::{BackendId, ClusterId};
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::backends::disk::opening::OPENS_WITHIN;

pub const OF_ANOTHER_CLUSTER: &str = "it belongs to another cluster";

#[derive(Clone, Debug)]
pub struct Directory {
    pub tier: String,
    pub path: String,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// It has the identity of a backend of this cluster.
    Backend(BackendId, Device),
    /// It is empty, or can be created.
    Empty(Device),
    /// It is neither, for the given reason.
    Unusable(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device {
    /// The kernel's number, which is valid until the next boot.
    pub number: u64,
    /// Whether it holds the root file system, as does a mount point without its disk.
    pub is_root: bool,
}

pub async fn examine(tier: &str, path: &Path, cluster: ClusterId) -> Directory {
    let examined = path.to_owned();
    let read = tokio::task::spawn_blocking(move || content(&examined, cluster));

    let content = match timeout(OPENS_WITHIN, read).await {
        Ok(Ok(Ok(content))) => content,
        Ok(Ok(Err(error))) => Content::Unusable(error.to_string()),
        Ok(Err(stopped)) => Content::Unusable(stopped.to_string()),
        Err(_) => Content::Unusable("the disk does not respond".to_owned()),
    };
    Directory { tier: tier.to_owned(), path: recorded_path(path), content }
}

/// The path to record in the catalog, independent of the working directory. Symbolic links are not followed, since the
/// disk may be gone.
pub fn recorded_path(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.components().as_path().display().to_string()
}

fn content(path: &Path, cluster: ClusterId) -> io::Result<Content> {
    let path = std::path::absolute(path)?;
    if !path.try_exists()? {
        return empty(path.parent().unwrap_or(&path));
    }

    Ok(match identity::found_at(&path)? {
        Some(found) if found.cluster() == cluster.to_string() => {
            Content::Backend(found.backend(), device_of(&path)?)
        }
        Some(_) => Content::Unusable(OF_ANOTHER_CLUSTER.to_owned()),
        None if identity::is_empty(&path)? => empty(&path)?,
        None => Content::Unusable("the directory is not empty".to_owned()),
    })
}

/// A disk is registered before it is opened, so one that cannot be written must not count as new.
fn empty(directory: &Path) -> io::Result<Content> {
    rustix::fs::access(directory, rustix::fs::Access::WRITE_OK)?;
    Ok(Content::Empty(device_of(directory)?))
}

fn device_of(path: &Path) -> io::Result<Device> {
    let number = path.metadata()?.dev();
    Ok(Device { number, is_root: number == Path::new("/").metadata()?.dev() })
}
