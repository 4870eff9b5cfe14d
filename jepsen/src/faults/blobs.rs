//! Damages blobs on disks, and never the last good copy. It knows nothing of how the server names
//! copies: two with the same bytes, on the disks of two nodes, are copies of one blob.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use sha2::{Digest, Sha256};

use crate::checker::{Violation, ViolationKind};
use crate::cluster::site::Site;
use crate::error::Error;
use crate::stored::{self, StoredBlob};

/// The least age of a file that is damaged. Younger ones may belong to a request in progress.
const AGE_MIN: Duration = Duration::from_secs(1);

/// How long the server may take to replace damaged copies after the load has ended. It looks at some 64
/// copies a second on each disk.
const REPLACED_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_secs(1);

/// The hash of a blob's bytes.
type BlobHash = [u8; 32];

/// A good copy, with the number of its node.
type GoodCopy = (u32, StoredBlob);

/// All files with object data of some nodes, by their bytes.
#[derive(Debug, Default)]
pub struct StoredBlobs(BTreeMap<BlobHash, Vec<GoodCopy>>);

/// Blobs of which a copy was damaged.
#[derive(Debug, Default)]
pub struct DamagedBlobs(pub BTreeSet<BlobHash>);

impl DamagedBlobs {
    /// Waits until each has two good copies again, or none because clients deleted it. Nobody asks the
    /// server to do anything about it.
    pub async fn wait_until_whole(&self, site: &Arc<Site>) -> Result<Option<Violation>, Error> {
        let began = Instant::now();
        while !self.0.is_empty() {
            let stored = StoredBlobs::of(site).await?;
            let left = self.0.iter().filter(|blob| stored.copies(blob) == 1).count();
            if left == 0 {
                break;
            }
            if began.elapsed() > REPLACED_MAX {
                if are_leftovers(site).await? {
                    break;
                }
                let all = self.0.len();
                let detail = format!(
                    "{left} of {all} damaged blobs have a single good copy {REPLACED_MAX:?} after all faults"
                );
                return Ok(Some(Violation::new(ViolationKind::Catalog, "", detail)));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(None)
    }
}

/// Whether the single files belong to uploads that were never committed, and wait for a sweep: every blob of
/// the server has two good copies. It is asked only once, since it repairs what it finds then.
async fn are_leftovers(site: &Site) -> Result<bool, Error> {
    let verified = site.run_cli_on_any(&["verify"]).await?;
    Ok(verified["findings"].as_array().is_some_and(Vec::is_empty) && site.sole_copies().await? == 0)
}

impl StoredBlobs {
    /// Reads the disks of all storage nodes.
    pub async fn of(site: &Arc<Site>) -> Result<Self, Error> {
        let site = site.clone();
        let read = move || Self::read((0..site.storage_nodes).map(|node| (node, site.home(node))));
        tokio::task::spawn_blocking(read).await?
    }

    /// Reads all files with object data below these folders, each of which belongs to a node.
    fn read<'a>(homes: impl Iterator<Item = (u32, &'a Path)>) -> Result<Self, Error> {
        let mut found: BTreeMap<BlobHash, Vec<GoodCopy>> = BTreeMap::new();
        for (node, home) in homes {
            for copy in stored::all(home)? {
                // Files that are gone by now were garbage.
                let Ok(bytes) = copy.read() else { continue };
                found.entry(Sha256::digest(bytes).into()).or_default().push((node, copy));
            }
        }
        Ok(Self(found))
    }

    /// How many good copies a blob has.
    fn copies(&self, blob: &BlobHash) -> usize {
        self.0.get(blob).map_or(0, Vec::len)
    }

    /// Damages one copy of some blobs that have exactly two, and returns these blobs. While every
    /// blob has two copies, as [`Site::sole_copies`](crate::cluster::site::Site::sole_copies) says,
    /// the other file is a copy that counts, unless neither does.
    ///
    /// The good copy is never one of `doomed`, whose disk another fault may take.
    pub fn damage(&self, doomed: u32, rng: &mut StdRng) -> Result<Vec<BlobHash>, Error> {
        let mut damaged = Vec::new();
        for (blob, copies) in &self.0 {
            let [(first_node, first), (second_node, second)] = copies.as_slice() else { continue };
            if first_node == second_node || !rng.random::<bool>() {
                continue;
            }
            let is_first = match (*first_node == doomed, *second_node == doomed) {
                (true, _) => true,
                (_, true) => false,
                (false, false) => rng.random::<bool>(),
            };
            if is_old(first) && is_old(second) {
                damage(if is_first { first } else { second }, rng)?;
                damaged.push(*blob);
            }
        }
        Ok(damaged)
    }
}

fn is_old(copy: &StoredBlob) -> bool {
    copy.written.elapsed().is_ok_and(|age| age >= AGE_MIN)
}

/// Deletes a copy, or flips one of its bits.
fn damage(copy: &StoredBlob, rng: &mut StdRng) -> Result<(), Error> {
    let done = match rng.random::<bool>() {
        true => copy.lose(),
        false => copy.flip(|bits| rng.random_range(0..bits)),
    };
    match done {
        // The object was deleted meanwhile, and its bytes with it.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done.map_err(Error::file("damage", &copy.path)),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::path::PathBuf;
    use std::time::SystemTime;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_good_copy_is_left_where_no_other_fault_takes_it() {
        let directory = tempfile::tempdir().unwrap();
        let homes: Vec<PathBuf> =
            (0..3).map(|node| directory.path().join(node.to_string())).collect();
        let write = |node: usize, name: &str, bytes: &[u8]| {
            let path = homes[node].join("disk/blobs").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, bytes).unwrap();
            let old = SystemTime::now() - 2 * AGE_MIN;
            File::options().write(true).open(&path).unwrap().set_modified(old).unwrap();
        };
        for number in 0..60_usize {
            let bytes = vec![u8::try_from(number).unwrap(); 100];
            // Copies need not have the same name. One in four blobs has a single copy.
            write(number % 3, &format!("a{number}"), &bytes);
            if number % 4 > 0 {
                write((number + 1) % 3, &format!("b{number}"), &bytes);
            }
        }
        let read = || {
            let homes = (0..).zip(homes.iter().map(PathBuf::as_path));
            StoredBlobs::read(homes).unwrap()
        };
        let before = read();
        let damaged = before.damage(1, &mut StdRng::seed_from_u64(1)).unwrap();
        let after = read();
        assert!((10..40).contains(&damaged.len()), "{}", damaged.len());
        for (blob, copies) in &before.0 {
            let is_damaged = damaged.contains(blob);
            assert_eq!(after.copies(blob), copies.len() - usize::from(is_damaged));
            assert!(!is_damaged || after.0[blob][0].0 != 1);
        }
        assert!(
            after
                .damage(1, &mut StdRng::seed_from_u64(2))
                .unwrap()
                .iter()
                .all(|blob| { !damaged.contains(blob) })
        );
    }
}
