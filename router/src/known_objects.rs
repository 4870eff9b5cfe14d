//! Remembers, for the read cache of adopted buckets, the source bucket's last response about each object, and which
//! cache misses are waiting for a response. This only predicts whether a cached object will turn out to be unchanged.
//! No response relies on it being current.

pub mod confirmation;

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use http::HeaderMap;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, UnitWeighter};
use tokio::sync::watch;
use tokio::time::timeout;
use vaultaire_proto::BucketId;
use vaultaire_proto::cache_limits::{BYTES_PER_OBJECT, OBJECTS_MAX, PROTECTED_SHARE};
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_storage::cache::piece::Content;
use vaultaire_storage::cache::{JOIN_WAIT_MAX, ReadCache};

use crate::field_hasher::FieldHasher;
use crate::known_objects::confirmation::UnconfirmedRanges;

/// So many objects are remembered even for the smallest cache.
const OBJECTS_MIN: u64 = 16 * 1024;

/// A digest of bucket, key and requested version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectName(pub [u8; 16]);

impl ObjectName {
    pub fn new(
        bucket: BucketId,
        source_bucket: &SourceBucket,
        key: &str,
        version: Option<&str>,
    ) -> Self {
        let mut fields = FieldHasher::default();
        fields.number(bucket.0);
        fields.text(&source_bucket.url);
        fields.text(&source_bucket.name);
        fields.text(key);
        fields.text(version.unwrap_or_default());
        Self(fields.digest())
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Knowledge {
    Cacheable {
        content: Content,
        /// `None`: no client has asked for them yet.
        checksums: Option<HeaderMap>,
        unconfirmed: UnconfirmedRanges,
    },
    Uncacheable,
    /// This content has once arrived with a wrong digest, and is not cached again.
    Mismatched(Content),
}

#[derive(Debug)]
pub struct KnownObjects {
    objects: Cache<ObjectName, Knowledge>,
    /// By a digest of object and range. The channel closes when the source bucket has responded.
    misses: Mutex<HashMap<[u8; 16], watch::Receiver<()>>>,
}

/// Held by the request that other misses are waiting for.
pub(super) struct Turn<'a> {
    known: &'a KnownObjects,
    miss: [u8; 16],
    _waiters: watch::Sender<()>,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.known.misses.lock().remove(&self.miss);
    }
}

impl KnownObjects {
    pub fn new(cache: Option<&ReadCache>) -> Self {
        let objects = cache.map_or(0, ReadCache::capacity_bytes) / BYTES_PER_OBJECT;

        // With the library's default share, a new object would be forgotten long before its bytes are evicted.
        let options = OptionsBuilder::new()
            .weight_capacity(objects.clamp(OBJECTS_MIN, OBJECTS_MAX))
            .hot_allocation(PROTECTED_SHARE)
            .build()
            .expect("the capacity is set");

        let objects =
            Cache::with_options(options, UnitWeighter, Default::default(), Default::default());
        Self { objects, misses: Mutex::default() }
    }

    pub(super) fn get(&self, name: ObjectName) -> Option<Knowledge> {
        self.objects.get(&name)
    }

    /// Does not count as a use.
    pub(super) fn peek(&self, name: ObjectName) -> Option<Knowledge> {
        self.objects.peek(&name)
    }

    /// Returns `None` if the content must not be cached after all.
    pub(super) fn note_cacheable(
        &self,
        name: ObjectName,
        content: Content,
        checksums: Option<HeaderMap>,
    ) -> Option<UnconfirmedRanges> {
        let (former, unconfirmed) = match self.peek(name) {
            Some(Knowledge::Mismatched(same)) if same == content => return None,
            Some(Knowledge::Cacheable { content: same, checksums, unconfirmed })
                if same == content =>
            {
                (checksums, unconfirmed)
            }
            Some(_) | None => Default::default(),
        };
        let checksums = checksums.or(former);
        self.objects.insert(
            name,
            Knowledge::Cacheable { content, checksums, unconfirmed: unconfirmed.clone() },
        );
        Some(unconfirmed)
    }

    pub(super) fn note_mismatch(&self, name: ObjectName, content: Content) {
        self.objects.insert(name, Knowledge::Mismatched(content));
    }

    pub(super) fn note_uncacheable(&self, name: ObjectName) {
        self.objects.insert(name, Knowledge::Uncacheable);
    }

    /// Forgets an object, unless another request has already seen its new content.
    pub(super) fn forget(&self, name: ObjectName, stale: Content) {
        self.objects.remove_if(
            &name,
            |known| matches!(known, Knowledge::Cacheable { content, .. } if *content == stale),
        );
    }

    /// Returns a `Turn` at once if no other request is fetching this range, or else `None` after waiting for that one.
    pub(super) async fn take_turn(
        &self,
        name: ObjectName,
        range: Option<&str>,
    ) -> Option<Turn<'_>> {
        let mut fields = FieldHasher::default();
        fields.bytes(&name.0);
        fields.text(range.unwrap_or_default());

        match self.try_turn(fields.digest()) {
            Ok(turn) => Some(turn),
            Err(mut holder) => {
                _ = timeout(JOIN_WAIT_MAX, holder.changed()).await;
                None
            }
        }
    }

    fn try_turn(&self, miss: [u8; 16]) -> Result<Turn<'_>, watch::Receiver<()>> {
        let mut misses = self.misses.lock();
        match misses.entry(miss) {
            Entry::Occupied(taken) => Err(taken.get().clone()),
            Entry::Vacant(free) => {
                let (waiters, receiver) = watch::channel(());
                free.insert(receiver);
                Ok(Turn { known: self, miss, _waiters: waiters })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_keeps_room_for_new_objects() {
        let known = KnownObjects::new(None);
        let name = |number: u64| ObjectName(u128::from(number).to_le_bytes());

        let count = 2 * OBJECTS_MIN;
        for number in 0..count {
            known.note_uncacheable(name(number));
        }

        // These are 6 % of the table. Its shards fill unevenly, so a few may be gone.
        let kept = (count - 1_000..count).filter(|number| known.peek(name(*number)).is_some());
        assert!(kept.count() >= 900);
    }
}
