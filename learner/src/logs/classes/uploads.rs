//! Finds the storage class to which clients upload under each prefix. No log has that class, and an inventory lacks the
//! objects that were deleted before it, so those are taken to be like the youngest listed objects beside them.

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::logs::classes::ClassNumber;
use crate::logs::listings::Listing;

/// Further groups are not recorded, and their unlisted objects count as hot.
const GROUPS_MAX: usize = 100_000;

/// A class counts as in use if its newest object is at most this much older than the newest of the group.
const RECENT_S: u64 = 7 * DAY_S;

/// Backup programs keep their small index files in the hot class.
const LARGE_BYTES: u64 = 128 << 10;

/// The depths of the prefixes by which objects are grouped, the most specific first.
const DEPTHS: [usize; 2] = [2, 1];

#[derive(Debug, Default)]
pub struct UploadClasses(BTreeMap<Group, Vec<UploadClass>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    bucket: u32,
    depth: usize,
    /// Without digits, so that prefixes with dates are alike.
    prefix: String,
    is_large: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct UploadClass {
    pub class: ClassNumber,
    /// When the newest listed object in the class was written.
    pub newest_s: u64,
    bytes: u64,
}

impl UploadClasses {
    pub fn add(&mut self, bucket: u32, listing: Listing<'_>, class: ClassNumber) {
        let Some(written_s) = listing.written_s.filter(|_| class.is_some()) else { return };

        for depth in DEPTHS {
            let group = Group::of(bucket, listing.key, listing.size_bytes, depth);
            if self.0.len() >= GROUPS_MAX && !self.0.contains_key(&group) {
                continue;
            }

            let classes = self.0.entry(group).or_default();
            match classes.iter_mut().find(|known| known.class == class) {
                Some(known) => {
                    known.newest_s = known.newest_s.max(written_s);
                    known.bytes = known.bytes.saturating_add(listing.size_bytes);
                }
                None => classes.push(UploadClass {
                    class,
                    newest_s: written_s,
                    bytes: listing.size_bytes,
                }),
            }
        }
    }

    /// Of the classes in use beside an object, the one with most bytes. None: no listed object is like it.
    pub fn of(&self, bucket: u32, key: &str, size_bytes: u64) -> Option<UploadClass> {
        if self.0.is_empty() {
            return None;
        }

        let mut groups = DEPTHS.into_iter().map(|depth| Group::of(bucket, key, size_bytes, depth));
        let classes = groups.find_map(|group| self.0.get(&group))?;

        let newest_s = classes.iter().map(|class| class.newest_s).max()?;
        let recent = classes.iter().filter(|class| class.newest_s + RECENT_S >= newest_s);
        recent.max_by_key(|class| class.bytes).copied()
    }
}

impl Group {
    fn of(bucket: u32, key: &str, size_bytes: u64, depth: usize) -> Self {
        let end = key.match_indices('/').take(depth).last().map_or(0, |(slash, _)| slash + 1);
        let prefix = key[..end].chars().filter(|letter| !letter.is_ascii_digit()).collect();

        Self { bucket, depth, prefix, is_large: size_bytes >= LARGE_BYTES }
    }
}
