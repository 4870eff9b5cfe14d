//! Keeps the sizes of completed multipart uploads. Most logs record the size of each part, but not that of the object.

use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedUpload {
    /// See `name_hash`.
    pub name: u64,
    pub at_s: u64,
    /// The sum of the parts in the log.
    pub bytes: u64,
}

/// Ordered by name and time.
#[derive(Debug, Default)]
pub struct CompletedUploads(Vec<CompletedUpload>);

impl CompletedUploads {
    /// Uploads must be added in the order of their names and times.
    pub fn push(&mut self, upload: CompletedUpload) {
        self.0.push(upload);
    }

    /// The size of the upload to a key that was completed at `at_s`.
    pub fn bytes(&self, bucket: u32, key: &str, at_s: u64) -> Option<u64> {
        let wanted = (name_hash(bucket, key), at_s);
        let index = self.0.binary_search_by_key(&wanted, |upload| (upload.name, upload.at_s));

        Some(self.0[index.ok()?].bytes)
    }
}

/// Identifies the key of an upload without storing it.
pub fn name_hash(bucket: u32, key: &str) -> u64 {
    xxh3_64_with_seed(key.as_bytes(), bucket.into())
}

#[cfg(test)]
mod tests;
