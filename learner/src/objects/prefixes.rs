//! Groups objects that are likely to have similar access patterns, for read forecasts: by bucket, file extension and
//! the first two folders of the key. Groups are nested: `jpg` in a bucket, `jpg` below `a/`, `jpg` below `a/b/`. Where
//! a small group has too little data, the next larger one can be used.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::logs::Names;
use crate::logs::names::next_number;

/// How many leading folders of a key form groups.
const FOLDERS_MAX: usize = 2;

/// Anything longer is taken for a part of the name.
const EXTENSION_BYTES_MAX: usize = 8;

/// The most groups besides the buckets. Further objects join the next larger group. Groups are
/// created in the order of the log, so later entries never change earlier groups.
const GROUPS_MAX: usize = 8_192;

/// The groups of a log. The lowest numbers are the buckets themselves.
#[derive(Debug)]
pub struct PrefixGroups {
    /// The enclosing group of each group that is not a bucket.
    parents: Vec<u32>,
    first: u32,
    /// A hash of each group, buckets included.
    hashes: Vec<u64>,
    numbers: HashMap<u64, u32>,
}

impl PrefixGroups {
    pub fn new(names: &Names) -> Self {
        let mut groups = Self::of_buckets(&names.buckets);
        for (bucket, key) in &names.objects {
            if groups.parents.len() >= GROUPS_MAX {
                break;
            }
            let hashes = nested(groups.group_hash(*bucket), key);
            hashes.fold(*bucket, |parent, hash| groups.add(parent, hash));
        }
        groups
    }

    fn of_buckets(buckets: &[String]) -> Self {
        let hashes: Vec<u64> = buckets.iter().map(|name| xxh3_64(name.as_bytes())).collect();
        let numbers = hashes.iter().copied().zip(0..).collect();
        Self { parents: Vec::new(), first: next_number(buckets), hashes, numbers }
    }

    /// Returns the number of a group, or that of the one around it if there is no room.
    fn add(&mut self, parent: u32, hash: u64) -> u32 {
        match self.numbers.entry(hash) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(_) if self.parents.len() >= GROUPS_MAX => parent,
            Entry::Vacant(new) => {
                let number = next_number(&self.hashes);
                self.hashes.push(hash);
                self.parents.push(parent);
                *new.insert(number)
            }
        }
    }

    /// The enclosing group. None: it is a bucket.
    pub fn parent(&self, group: u32) -> Option<u32> {
        self.parents.get(group.checked_sub(self.first)? as usize).copied()
    }

    /// The innermost group of an object.
    pub fn of(&self, bucket: u32, key: &str) -> u32 {
        let groups = nested(self.group_hash(bucket), key).map_while(|hash| self.numbers.get(&hash));
        groups.last().copied().unwrap_or(bucket)
    }

    /// A hash of the group's names. Unlike its number, it does not depend on other groups.
    pub fn group_hash(&self, group: u32) -> u64 {
        self.hashes[group as usize]
    }

    /// The group and all groups around it, up to the bucket.
    pub fn around(&self, group: u32) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(group), |group| self.parent(*group))
    }
}

/// Finds the oldest groups among objects that do not come in the order of the log.
#[derive(Debug)]
pub struct GroupCensus {
    buckets: PrefixGroups,
    candidates: HashMap<u64, Candidate>,
}

/// In this order, a group comes after the one around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    first_s: u64,
    depth: u8,
    hash: u64,
    parent_hash: u64,
}

impl GroupCensus {
    pub fn new(buckets: &[String]) -> Self {
        Self { buckets: PrefixGroups::of_buckets(buckets), candidates: HashMap::new() }
    }

    /// Counts an object that is known since some time.
    pub fn add(&mut self, bucket: u32, key: &str, first_s: u64) {
        let mut parent_hash = self.buckets.group_hash(bucket);
        for (depth, hash) in (0..).zip(nested(parent_hash, key)) {
            let found = Candidate { first_s, depth, hash, parent_hash };
            let known = self.candidates.entry(hash).or_insert(found);
            (*known, parent_hash) = (found.min(*known), hash);
        }
        // A group that is dropped here can only get in by an older object, which brings it back.
        if self.candidates.len() > 4 * GROUPS_MAX {
            self.candidates = self.oldest().into_iter().map(|group| (group.hash, group)).collect();
        }
    }

    pub fn finish(self) -> PrefixGroups {
        let (oldest, mut groups) = (self.oldest(), self.buckets);
        for Candidate { hash, parent_hash, .. } in oldest {
            if let Some(parent) = groups.numbers.get(&parent_hash) {
                groups.add(*parent, hash);
            }
        }
        groups
    }

    fn oldest(&self) -> Vec<Candidate> {
        let mut all: Vec<Candidate> = self.candidates.values().copied().collect();
        all.sort_unstable();
        all.truncate(GROUPS_MAX);
        all
    }
}

/// The hashes of the nested groups of a key, outermost first.
fn nested(bucket_hash: u64, key: &str) -> impl Iterator<Item = u64> {
    group_names(key).scan(bucket_hash, |hash, part| {
        *hash = xxh3_64_with_seed(part.as_bytes(), *hash);
        Some(*hash)
    })
}

/// The names of the nested groups of a key, outermost first: its extension, then its first folders.
fn group_names(key: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let ends = key.match_indices('/').take(FOLDERS_MAX).map(|(place, _)| place + 1);
    let folders = ends.scan(0, |begin, end| Some(&key[std::mem::replace(begin, end)..end]));
    [extension(key)].into_iter().chain(folders.map(Cow::Borrowed))
}

/// The extension in lower case: `jpg` for `a/b.JPG`. A number is not an extension.
fn extension(key: &str) -> Cow<'_, str> {
    let name = key.rsplit('/').next().unwrap_or(key);
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    let is_kind = extension.len() <= EXTENSION_BYTES_MAX
        && extension.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && extension.bytes().any(|byte| byte.is_ascii_alphabetic());
    match extension.bytes().any(|byte| byte.is_ascii_uppercase()) {
        _ if !is_kind => Cow::Borrowed(""),
        true => Cow::Owned(extension.to_ascii_lowercase()),
        false => Cow::Borrowed(extension),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_many_belongs_to_the_next_larger_group() {
        let key = |number: usize| ((number % 2) as u32, format!("{number}/a/b"));
        let names = Names {
            buckets: vec!["a".to_owned(), "b".to_owned()],
            objects: (0..2 * GROUPS_MAX).map(key).collect(),
        };
        let prefixes = PrefixGroups::new(&names);
        let of = |number: usize| prefixes.of(key(number).0, &key(number).1);
        let around = |number: usize| prefixes.around(of(number)).collect::<Vec<_>>();
        assert_ne!(of(0), of(2));
        assert_eq!(around(0).len(), 4);
        let last = 2 * GROUPS_MAX - 1;
        assert_eq!(of(last), of(last - 2));
        assert_eq!(around(last), [around(1)[2], 1]);
        assert_eq!(around(last - 1), [around(0)[2], 0]);
        assert_eq!(prefixes.parent(1), None);
    }

    #[test]
    fn the_oldest_groups_are_found_in_any_order() {
        let (buckets, count) = (["a".to_owned()], 10 * GROUPS_MAX as u64);
        let key = |number: u64| format!("{number}/k");
        let mut census = GroupCensus::new(&buckets);
        // The factor has no divisor in common with the count, so each number comes once.
        for number in (0..count).map(|place| place * 7_919 % count) {
            census.add(0, &key(number), number + 1);
        }
        census.add(0, &key(count - 1), 0);
        let groups = census.finish();
        let has_own = |number: &u64| groups.around(groups.of(0, &key(*number))).count() == 3;
        let expected = (0..GROUPS_MAX as u64 - 2).chain([count - 1]);
        assert!((0..count).filter(has_own).eq(expected));
    }

    #[test]
    fn an_ending_and_folders_make_groups() {
        let group_names = |key| group_names(key).collect::<Vec<_>>();
        assert_eq!(group_names("a/b/c/d.jpg"), ["jpg", "a/", "b/"]);
        assert_eq!(group_names("a/d.jpg"), ["jpg", "a/"]);
        assert_eq!(group_names("d.jpg"), ["jpg"]);
        assert_eq!(group_names("//x"), ["", "/", "/"]);
        assert_eq!(extension("a.b/c"), "");
        assert_eq!(extension("a/b.JPG"), "jpg");
        assert_eq!(extension("a/part.0001"), "");
        assert_eq!(extension("a/b.something-long"), "");
    }
}
