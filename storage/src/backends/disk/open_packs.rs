//! Caches open pack files (files of many small blobs), because opening one takes as long as two reads.
//! All disks of the process share one cache, so that any number of disks fits the limit of open files.

use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use quick_cache::sync::Cache;

use crate::backends::disk::directories::{open_files_limit, packs_open_max};

/// Keyed by the number of an [`OpenPacks`] and the pack's path.
static FILES: LazyLock<Cache<(u64, String), Arc<File>>> =
    LazyLock::new(|| Cache::new(packs_open_max(open_files_limit())));

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The open packs of one disk. Dropping it closes them, so that the disk can be unmounted.
#[derive(Debug)]
pub struct OpenPacks {
    number: u64,
}

impl Default for OpenPacks {
    fn default() -> Self {
        Self { number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed) }
    }
}

impl OpenPacks {
    pub fn get(&self, path: &str) -> Option<Arc<File>> {
        FILES.get(&(self.number, path.to_owned()))
    }

    pub fn insert(&self, path: String, file: Arc<File>) {
        FILES.insert((self.number, path), file);
    }

    pub fn remove(&self, path: &str) {
        FILES.remove(&(self.number, path.to_owned()));
    }
}

impl Drop for OpenPacks {
    fn drop(&mut self) {
        FILES.retain(|(number, _), _| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_sees_and_closes_only_its_own_packs() {
        let one = OpenPacks::default();
        let other = OpenPacks::default();
        let file = Arc::new(tempfile::tempfile().unwrap());

        one.insert("w/%0".to_owned(), Arc::clone(&file));
        assert!(other.get("w/%0").is_none());

        drop(other);
        assert!(one.get("w/%0").is_some());

        drop(one);
        assert_eq!(Arc::strong_count(&file), 1);
    }
}
