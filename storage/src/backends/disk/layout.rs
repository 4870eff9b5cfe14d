//! Converts backend keys to paths and back. The path is the key itself, so the blobs of one write epoch (a
//! span of one node's uploads to one shard) share a folder. Listing or cleaning up an epoch reads only that
//! folder, and an emptied epoch leaves nothing behind.

use vaultaire_proto::BackendKey;

/// Marks files. Keys cannot contain it, so the blob `a` and the folder of `a/b` never collide.
const BLOB_MARK: char = '@';

/// Where a blob is below `blobs/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobLocation {
    /// The folder, empty for the top.
    pub folder: String,
    pub file: String,
}

impl BlobLocation {
    pub fn of(key: &BackendKey) -> Self {
        let (folder, last) = key.as_str().rsplit_once('/').unwrap_or(("", key.as_str()));
        Self { folder: folder.to_owned(), file: file_name(last) }
    }

    /// The path below `blobs/`.
    pub fn path(&self) -> String {
        join(&self.folder, &self.file)
    }
}

/// The name of the file for the last segment of a key.
pub fn file_name(last: impl std::fmt::Display) -> String {
    format!("{BLOB_MARK}{last}")
}

/// Appends a name to a folder's path, which is empty at the top.
pub fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// The last segment of the key that a file stands for, or `None` if the file is no blob.
pub fn blob_name(file: &str) -> Option<&str> {
    file.strip_prefix(BLOB_MARK).filter(|name| is_segment(name))
}

/// Whether this can be a segment of a key, and therefore the name of a folder.
pub fn is_segment(name: &str) -> bool {
    let plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'.');
    !matches!(name, "" | "." | "..") && name.bytes().all(plain)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_key_has_a_place_of_its_own(segments in proptest::collection::vec("[a-z0-9_-][a-z0-9._-]{0,5}", 1..6)) {
            let key = BackendKey::parse(&segments.join("/")).unwrap();
            let location = BlobLocation::of(&key);
            let name = blob_name(&location.file).unwrap();
            prop_assert_eq!(join(&location.folder, name), key.as_str());
            prop_assert!(!is_segment(&location.file), "a file is never taken for a folder");
        }
    }

    #[test]
    fn foreign_names_are_not_keys() {
        assert_eq!(blob_name("lost+found"), None);
        assert_eq!(blob_name("@"), None);
        assert_eq!(blob_name("@.."), None);
        assert!(!is_segment("lost+found"));
    }
}
