//! Adds the information that only an inventory has to an access log: object sizes, and objects that were never accessed
//! during the log. Most of the possible savings are in these objects.

use std::collections::HashMap;

use crate::logs::Names;
use crate::logs::access::{Access, LoggedOperation};
use crate::logs::classes::ClassNumber;
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::versions::LAG_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub object: u32,
    pub size_bytes: u64,
    /// When it was written. None: the inventory does not say.
    pub written_s: Option<u64>,
    pub class: ClassNumber,
}

#[derive(Debug, Default)]
pub struct InventoryObjects {
    /// The newest entry for each object. Empty: there is no inventory.
    known: Vec<Option<ListedObject>>,
    /// The last entry from before the log, of the objects that have a later one too.
    replaced: HashMap<u32, ListedObject>,
    /// When the log begins.
    first_s: u64,
    /// How many objects were added whose PUT is not in the log.
    pub added: u64,
}

impl ListedObject {
    fn is_from_before(self, at_s: u64) -> bool {
        self.written_s.is_some_and(|written_s| written_s < at_s)
    }
}

impl InventoryObjects {
    /// Objects written after the end of the log are left out and counted.
    pub fn new(
        listed: Vec<ListedObject>,
        names: &Names,
        (first_s, last_s): (u64, u64),
        stats: &mut InventoryStats,
    ) -> Self {
        if listed.is_empty() {
            return Self::default();
        }
        let mut known: Vec<Option<ListedObject>> = vec![None; names.objects.len()];
        let mut replaced = HashMap::new();

        for one in listed {
            if one.written_s > Some(last_s) {
                stats.count_later(one.size_bytes);
                continue;
            }
            let known = &mut known[one.object as usize];
            let older = if known.is_none_or(|known| known.written_s <= one.written_s) {
                known.replace(one)
            } else {
                Some(one)
            };

            let is_rewritten = known.is_some_and(|known| !known.is_from_before(first_s));
            if let Some(older) = older.filter(|older| is_rewritten && older.is_from_before(first_s))
            {
                let last: &mut ListedObject = replaced.entry(older.object).or_insert(older);
                if last.written_s < older.written_s {
                    *last = older;
                }
            }
        }
        Self { known, replaced, first_s, added: 0 }
    }

    pub fn size_bytes(&self, object: u32) -> Option<u64> {
        self.listed(object).map(|listed| listed.size_bytes)
    }

    /// Adds a first access for a listed object whose PUT is not in the log.
    pub fn add(&mut self, object: u32, accesses: &mut Vec<Access>) {
        let Some(ListedObject { size_bytes, written_s, .. }) = self.listed(object) else { return };
        self.added +=
            u64::from(add_listed(object, (size_bytes, written_s), self.first_s, accesses));
    }

    /// Adds the version that the first upload of an unversioned object replaces, if an inventory lists it.
    pub fn add_replaced(&mut self, object: u32, accesses: &mut Vec<Access>) {
        let first_version = accesses.iter().find(|access| access.operation.begins());
        let Some(upload) = first_version.filter(|access| access.operation == LoggedOperation::Put)
        else {
            return;
        };

        // An object has the time at which its upload began, which is earlier than its line in the log.
        let before_s = self.first_s.min(upload.at_s().saturating_sub(LAG_S));
        let listed = self.replaced.get(&object).copied().or(self.listed(object));
        let Some(listed) = listed.filter(|listed| listed.is_from_before(before_s)) else { return };

        let seen =
            Access::new(listed.written_s.unwrap_or_default(), object, LoggedOperation::Listed, 0);
        accesses.insert(0, seen.with_bytes(Some(listed.size_bytes), None));
        self.added += 1;
    }

    /// Whether an inventory from `listed_s` should have an object with these accesses, and does not.
    pub fn lacks(&self, object: u32, accesses: &[Access], listed_s: u64) -> bool {
        let last_change = accesses.iter().rfind(|access| access.operation != LoggedOperation::Get);
        let upload = last_change.filter(|access| access.operation == LoggedOperation::Put);

        upload.is_some_and(|upload| upload.at_s() + LAG_S < listed_s)
            && self.listed(object).is_none()
    }

    /// The storage class of each object.
    pub fn classes(&self) -> Vec<ClassNumber> {
        self.known.iter().map(|listed| listed.and_then(|listed| listed.class)).collect()
    }

    fn listed(&self, object: u32) -> Option<ListedObject> {
        self.known.get(object as usize).copied().flatten()
    }
}

/// Adds a first access unless a version of the object begins in them, and returns whether it did. The object has existed since it
/// was written, or since the log began at `first_s` if it was used before that time.
pub fn add_listed(
    object: u32,
    (size_bytes, written_s): (u64, Option<u64>),
    first_s: u64,
    accesses: &mut Vec<Access>,
) -> bool {
    if accesses.iter().any(|access| access.operation.begins()) {
        return false;
    }
    let first_access_s = accesses.first().map_or(u64::MAX, Access::at_s);
    let written_s = written_s.filter(|written_s| *written_s <= first_access_s);
    let seen = Access::new(written_s.unwrap_or(first_s), object, LoggedOperation::Listed, 0);
    accesses.insert(0, seen.with_bytes(Some(size_bytes), None));
    true
}
