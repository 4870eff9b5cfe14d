//! The files that a node has on its disk, and waiting until they change.

use std::fs::{File, Metadata};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use vaultaire_storage::backends::disk::pack;

/// A blob of this size has a file of its own.
pub const UNPACKED_BYTES: usize = 70_000;

const PATIENCE: Duration = Duration::from_secs(60);

/// All files below a folder, without those that are deleted meanwhile.
pub fn files_below(folder: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => folders.push(entry.path()),
                Ok(metadata) => files.push((entry.path(), metadata)),
                Err(_) => {}
            }
        }
    }
    files
}

/// A blob of an object, in a file of its own or in a pack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredBlob {
    pub file: PathBuf,
    pub member: Option<u64>,
    pub bytes: Vec<u8>,
}

pub fn blobs_below(folder: &Path) -> Vec<StoredBlob> {
    let files = files_below(folder).into_iter().map(|(file, _)| file);
    let files = files.filter(|file| file.ancestors().any(|folder| folder.ends_with("blobs/w")));
    files.flat_map(|file| blobs_in(&file).unwrap_or_default()).collect()
}

fn blobs_in(file: &Path) -> Option<Vec<StoredBlob>> {
    let blob = |member, bytes| StoredBlob { file: file.to_owned(), member, bytes };
    if !pack::is_name(file.file_name()?.to_str()?) {
        return Some(vec![blob(None, std::fs::read(file).ok()?)]);
    }
    let (members, _damaged) = pack::unpack(&File::open(file).ok()?).ok()?;
    Some(members.into_iter().map(|one| blob(Some(one.number), one.bytes.into())).collect())
}

/// Changes the first byte of the blob that has these bytes.
pub fn damage(folder: &Path, bytes: &[u8]) {
    let blob = blobs_below(folder).into_iter().find(|blob| blob.bytes == bytes).expect("a copy");
    let stored = std::fs::read(&blob.file).expect("a file");
    let place = stored.windows(bytes.len()).position(|window| window == bytes).expect("the bytes");
    let file = File::options().write(true).open(&blob.file).expect("a file");
    file.write_all_at(&[!bytes[0]], place as u64).expect("it can be written");
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "{what} took longer than {PATIENCE:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}
