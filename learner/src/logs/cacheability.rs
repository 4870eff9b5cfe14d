//! Records which objects of a log a cluster's read cache could hold. It holds none that needs KMS or a customer's key,
//! and serves no request with a part number.

use std::collections::{BTreeMap, BTreeSet};

use crate::logs::{Names, ObjectName};

#[derive(Debug, Default)]
pub struct Cacheability {
    /// By object, whether an inventory shows that it needs such a key.
    objects: Vec<Option<bool>>,
    /// By bucket, whether any listed object does.
    buckets: BTreeMap<u32, bool>,
    read_by_part: BTreeSet<u32>,
}

impl Cacheability {
    /// `status` is the `EncryptionStatus` of an S3 Inventory. `object` is None if the row has no number.
    pub fn add_encryption(&mut self, bucket: u32, object: Option<u32>, status: &str) {
        let needs_key = !matches!(status, "NOT-SSE" | "SSE-S3");
        *self.buckets.entry(bucket).or_default() |= needs_key;

        if let Some(index) = object.map(|object| object as usize) {
            self.objects.resize(self.objects.len().max(index + 1), None);
            *self.objects[index].get_or_insert_default() |= needs_key;
        }
    }

    pub fn add_read_by_part(&mut self, object: u32) {
        self.read_by_part.insert(object);
    }

    /// An object that no inventory lists is taken to need a key if any other in its bucket does.
    pub fn is_cacheable(&self, object: ObjectName<'_>) -> bool {
        let listed = self.objects.get(object.number as usize).copied().flatten();
        let needs_key = listed.or_else(|| self.buckets.get(&object.bucket).copied());

        needs_key != Some(true) && !self.read_by_part.contains(&object.number)
    }

    /// Whether no inventory shows the encryption of some bucket.
    pub fn lacks_a_bucket(&self, names: &Names) -> bool {
        self.buckets.len() < names.buckets.len()
    }

    /// False only if inventories show that no object in any of the buckets needs a key.
    pub fn may_need_keys(&self, names: &Names) -> bool {
        self.lacks_a_bucket(names) || self.buckets.values().any(|needs_key| *needs_key)
    }

    pub fn has_reads_by_part(&self) -> bool {
        !self.read_by_part.is_empty()
    }
}
