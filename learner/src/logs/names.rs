//! Numbers buckets and objects while a log is read. Hashes are kept instead of a second copy of all
//! names, which saves memory.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;

use crate::logs::Names;

#[derive(Debug, Default)]
pub struct NameIndex {
    pub names: Names,
    buckets: HashMap<String, u32>,
    /// The newest object for each hash of a name.
    newest: HashMap<u64, u32>,
    /// For each object, the next older one with the same hash. The oldest refers to itself.
    older: Vec<u32>,
    hashes: RandomState,
}

impl NameIndex {
    pub fn bucket_number(&mut self, bucket: &str) -> u32 {
        match self.buckets.get(bucket) {
            Some(known) => *known,
            None => {
                let fresh = next_number(&self.names.buckets);
                self.names.buckets.push(bucket.to_owned());
                self.buckets.insert(bucket.to_owned(), fresh);
                fresh
            }
        }
    }

    pub fn object_number(&mut self, bucket: u32, key: &str) -> u32 {
        let hash = self.hashes.hash_one((bucket, key));
        let newest = self.newest.get(&hash).copied();
        if let Some(known) = newest.and_then(|newest| self.find_by_name(newest, (bucket, key))) {
            return known;
        }
        let fresh = next_number(&self.names.objects);
        self.names.objects.push((bucket, key.to_owned()));
        self.older.push(newest.unwrap_or(fresh));
        self.newest.insert(hash, fresh);
        fresh
    }

    /// The number of an object, if it has one.
    pub fn find(&self, bucket: u32, key: &str) -> Option<u32> {
        let newest = self.newest.get(&self.hashes.hash_one((bucket, key)));
        newest.and_then(|newest| self.find_by_name(*newest, (bucket, key)))
    }

    /// Finds a name among the objects with the same hash. There is hardly ever more than one.
    fn find_by_name(&self, newest: u32, name: (u32, &str)) -> Option<u32> {
        let mut object = newest;
        loop {
            let (bucket, key) = &self.names.objects[object as usize];
            if (*bucket, key.as_str()) == name {
                return Some(object);
            }
            let older = self.older[object as usize];
            if older == object {
                return None;
            }
            object = older;
        }
    }
}

/// Numbers have 32 bits: a log with four billion objects cannot be read at once anyway.
pub fn next_number<T>(items: &[T]) -> u32 {
    u32::try_from(items.len()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_one_hash_are_still_two() {
        let mut index = NameIndex::default();
        assert_eq!(index.object_number(0, "one"), 0);
        // Collisions of 64-bit hashes are too rare to wait for, so the test makes some.
        for key in ["two", "three"] {
            let hash = index.hashes.hash_one((0_u32, key));
            index.newest.insert(hash, index.names.objects.len() as u32 - 1);
        }
        assert_eq!(index.object_number(0, "two"), 1);
        let hash = index.hashes.hash_one((0_u32, "three"));
        index.newest.insert(hash, 1);
        assert_eq!(index.object_number(0, "three"), 2);
        for (key, object) in [("one", 0), ("two", 1), ("three", 2)] {
            index.newest.insert(index.hashes.hash_one((0_u32, key)), 2);
            assert_eq!(index.object_number(0, key), object);
        }
        assert_eq!(index.object_number(1, "one"), 3);
    }
}
