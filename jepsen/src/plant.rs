//! Damages the data of a stopped node on purpose, to test that the harness finds it.

use std::path::Path;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::error::Error;
use crate::files::copy;
use crate::stored::{self, StoredBlob};

/// How many files are damaged at most. Several, because some are replaced before anybody reads them.
const DAMAGED_MAX: usize = 30;

/// Damage as a faulty server or disk would cause it. `--planted` knows these names too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Damage {
    /// The data returns to its state at the previous kill, so acknowledged writes are gone.
    Rollback,
    /// Files with object data are deleted.
    LostFiles,
    /// One byte changes in each of several objects.
    FlippedBytes,
}

/// How long clients work between the kill before the damage and the damage itself.
const DAMAGE_AFTER: Duration = Duration::from_secs(2);

/// Kills the only node under load, damages its data, and starts it again.
pub async fn damage(cluster: &mut Cluster, damage: Damage) -> Result<(), Error> {
    let fail = |why| Error::Command { what: format!("planting {damage:?}"), why };
    let site = cluster.site.clone();
    let (home, saved) = (site.home(0), site.home(0).with_extension("saved"));
    cluster.kill(0).await.map_err(fail)?;
    if damage == Damage::Rollback {
        copy(home, &saved)?;
    }
    cluster.start_node(0, None).await?;
    tokio::time::sleep(DAMAGE_AFTER).await;
    cluster.kill(0).await.map_err(fail)?;
    match damage {
        Damage::Rollback => {
            site.wipe(0)?;
            copy(&saved, home)?;
        }
        Damage::LostFiles => lose_files(home)?,
        Damage::FlippedBytes => flip_bytes(home)?,
    }
    eprintln!("planted {damage:?}");
    cluster.start_node(0, None).await
}

fn lose_files(data: &Path) -> Result<(), Error> {
    some_blobs(data)?
        .iter()
        .try_for_each(|blob| blob.lose().map_err(Error::file("remove", &blob.path)))
}

/// Changes one byte in the middle of blobs.
fn flip_bytes(data: &Path) -> Result<(), Error> {
    let middle = |bits| bits / 16 * 8;
    some_blobs(data)?
        .iter()
        .try_for_each(|blob| blob.flip(middle).map_err(Error::file("damage", &blob.path)))
}

/// Some of the files, taken evenly from all, since the newest are the likeliest to be replaced.
fn some_blobs(data: &Path) -> Result<Vec<StoredBlob>, Error> {
    let found = stored::all(data)?;
    if found.is_empty() {
        let why = "no file with bytes lies below a folder `blobs`";
        return Err(Error::History { path: data.to_owned(), why });
    }
    let every = found.len().div_ceil(DAMAGED_MAX);
    Ok(found.into_iter().step_by(every).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::files::blobs;

    #[test]
    fn damage_hits_blobs_and_copies_are_whole() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let (blob, other) = (data.join("b/blobs/x/@1"), data.join("journal/1"));
        for path in [&blob, &other] {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, b"abc").unwrap();
        }
        let saved = directory.path().join("saved");
        copy(&data, &saved).unwrap();
        assert_eq!(blobs(&data).unwrap(), std::slice::from_ref(&blob));
        flip_bytes(&data).unwrap();
        assert_eq!(fs::read(&blob).unwrap(), b"acc");
        lose_files(&data).unwrap();
        assert!(!blob.exists() && lose_files(&data).is_err());
        copy(&saved, &data).unwrap();
        assert_eq!(fs::read(&blob).unwrap(), b"abc");
        assert_eq!(fs::read(&other).unwrap(), b"abc");
    }
}
