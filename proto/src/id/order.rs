//! Version ids that have the same order in every region.
//!
//! An ordinary id is a place in one shard's log, which means nothing in another cluster. A versioned
//! bucket puts a time in front of that place, in the same 16 bytes:
//!
//! | bits | 2 | 42 | 15 | 6 | 13 | 40 | 9 | 1 |
//! |---|---|---|---|---|---|---|---|---|
//! | | `11` | milliseconds | tag | shard | generation | log index | place in the entry | expiry |
//!
//! Ordinary ids begin with zeros, so the versions from before sort below all of these.
//!
//! A version that a migration has *imported* has the log index 0, which no command has. Its rank in the
//! history of its key follows the time, and a hash fills the remaining bits. Clients know such a version by
//! its *alias*, which is its id at the source.

use std::ops::RangeInclusive;

use super::{ClusterId, GroupId, VersionId};
use crate::time::TimeMs;

/// A field of an id: its lowest bit, and how many it has.
struct Bits(u32, u32);

const KIND: Bits = Bits(126, 2);
const TIME: Bits = Bits(84, 42);
const TAG: Bits = Bits(69, 15);
const SHARD: Bits = Bits(63, 6);
const GENERATION: Bits = Bits(50, 13);
const INDEX: Bits = Bits(10, 40);
const SUB: Bits = Bits(1, 9);
const RANK: Bits = Bits(70, 14);
const HASH: Bits = Bits(50, 20);

const TIMED: u64 = 0b11;
const HASHED: u64 = 0b10;

/// The highest rank of an imported version.
pub const RANK_MAX: u64 = (1 << RANK.1) - 1;

/// Stores use 31 characters or more. A much shorter text is a client's mistake.
const ALIAS_BYTES: RangeInclusive<usize> = 24..=256;

/// The first moment of 2100. Replicas with later ids are refused.
pub const TIME_MAX: TimeMs = TimeMs(4_102_444_800_000);
/// A later clock counts as this one, which leaves a year of milliseconds for the versions that follow.
pub const CLOCK_MAX: TimeMs = TimeMs(TIME_MAX.0 - 365 * 24 * 60 * 60 * 1000);

impl Bits {
    fn mask(&self) -> u64 {
        (1 << self.1) - 1
    }

    fn of(&self, value: u64) -> u128 {
        u128::from(value & self.mask()) << self.0
    }

    fn within(&self, id: VersionId) -> u64 {
        (u128::from_be_bytes(id.to_bytes()) >> self.0) as u64 & self.mask()
    }
}

/// The command that makes a version.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    pub cluster: ClusterId,
    pub shard: GroupId,
    pub position: VersionId,
    pub now: TimeMs,
}

impl Writer {
    /// The first ID from now on that is greater than `newest`. A write therefore sorts after every version of the key
    /// that its region has seen, however wrong the clocks are.
    pub fn id_after(self, newest: Option<VersionId>) -> VersionId {
        let seen = newest.and_then(VersionId::time).unwrap_or_default();
        let time = self.now.min(CLOCK_MAX).max(seen);
        // Within one shard and millisecond the log position decides, so a busy key does not run ahead of the clock.
        match self.id_at(time) {
            id if Some(id) > newest => id,
            _ => self.id_at(time.plus_ms(1)),
        }
    }

    /// The tag distinguishes clusters. It changes each second, since a cluster that was rolled back reaches the same
    /// log positions again. Two IDs of one key with the same tag collide only if time and position are equal too.
    fn id_at(self, time: TimeMs) -> VersionId {
        let VersionId { generation, index, sub } = self.position;
        let bits = KIND.of(TIMED)
            | TIME.of(time.0)
            | TAG.of(tag(self.cluster, self.now))
            | SHARD.of(self.shard.0.saturating_sub(1).into())
            | GENERATION.of(generation.saturating_sub(1).into())
            | INDEX.of(index)
            | SUB.of(sub.into());
        VersionId::from_bytes(bits.to_be_bytes())
    }
}

impl VersionId {
    /// None: it is an ordinary id.
    pub fn time(self) -> Option<TimeMs> {
        (KIND.within(self) == TIMED).then(|| TimeMs(TIME.within(self)))
    }

    /// Whether this cluster gave the ID to a version that was modified at this time. The tag is short, so about one in
    /// 10,000 IDs of other clusters passes too.
    pub fn is_written_by(self, cluster: ClusterId, modified: TimeMs) -> bool {
        let Some(time) = self.time() else { return false };

        // The ID's time is ahead of the writer's clock if it had to follow another ID.
        let clocks = [time, TimeMs(time.0.saturating_sub(1)), modified];
        clocks.into_iter().any(|now| tag(cluster, now) == TAG.within(self))
    }

    /// The greatest id that has this time.
    pub fn last_at(time: TimeMs) -> Self {
        let below_time = (1 << TIME.0) - 1;
        Self::from_bytes((KIND.of(TIMED) | TIME.of(time.0) | below_time).to_be_bytes())
    }

    /// The index of the entry that made it, in the log of its own shard.
    pub fn log_index(self) -> u64 {
        self.time().map_or(self.index, |_| INDEX.within(self))
    }

    /// The ID of the delete marker with which a lifecycle rule hides this version. It directly follows the version's
    /// ID, so that it hides no newer write that is still being replicated.
    pub fn of_expiry(self) -> Self {
        let bit = if self.time().is_some() { 1 } else { 1 << 31 };
        Self { sub: self.sub | bit, ..self }
    }

    /// Whether delete markers with this ID are the same marker, whatever their times. Each region
    /// dates the markers that it adds for removals, and only ordinary IDs can collide.
    pub fn identifies_marker(self) -> bool {
        self.time().is_some() || self == self.of_expiry()
    }

    /// Whether a release of this kind can have given it to a version.
    pub fn is_of_version(self) -> bool {
        match self.time() {
            Some(time) => time <= TIME_MAX,
            None => KIND.within(self) == 0 && self != Self::default(),
        }
    }

    /// The id of an imported version. Within a millisecond, the rank decides the order.
    pub fn imported(time: TimeMs, rank: u64, hash: u64) -> Self {
        let order = KIND.of(TIMED) | TIME.of(time.0) | RANK.of(rank);
        Self::from_bytes((order | HASH.of(hash) | SUB.of(hash >> HASH.1)).to_be_bytes())
    }

    pub fn is_imported(self) -> bool {
        self.time().is_some() && INDEX.within(self) == 0 && self != self.of_expiry()
    }

    /// The id that selects the version which a client names by its id or its alias. None: the text is neither.
    pub fn of_name(text: &str) -> Option<Self> {
        if let Ok(id) = Self::parse(text) {
            return Some(id);
        }

        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
        let is_alias = ALIAS_BYTES.contains(&text.len()) && text.bytes().all(is_allowed);
        is_alias.then(|| Self::of_hash(xxhash_rust::xxh3::xxh3_128(text.as_bytes())))
    }

    /// An id that no log position and no version has.
    pub fn of_hash(hash: u128) -> Self {
        Self::from_bytes((KIND.of(HASHED) | hash >> KIND.1).to_be_bytes())
    }
}

fn tag(cluster: ClusterId, now: TimeMs) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&cluster.0, now.0 / 1000) & TAG.mask()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(cluster: u8, index: u64, now: u64) -> Writer {
        let position = VersionId { generation: 8192, index, sub: 511 };
        Writer { cluster: ClusterId([cluster; 16]), shard: GroupId(64), position, now: TimeMs(now) }
    }

    #[test]
    fn an_id_keeps_its_time_and_its_place_in_the_log() {
        let id = writer(1, (1 << 40) - 1, 1_800_000_000_000).id_after(None);
        assert_eq!((id.time(), id.log_index()), (Some(TimeMs(1_800_000_000_000)), (1 << 40) - 1));
        assert!(id.is_of_version() && id > VersionId { generation: 8192, index: u64::MAX, sub: 0 });
    }

    #[test]
    fn a_cluster_recognizes_its_own_ids() {
        let ahead = writer(2, 900, 1_000_000).id_after(None);

        for newest in [None, Some(ahead)] {
            let id = writer(1, 7, 5000).id_after(newest);
            assert!(id.is_written_by(ClusterId([1; 16]), TimeMs(5000)));
            assert!(!id.is_written_by(ClusterId([2; 16]), TimeMs(5000)));
        }
    }

    #[test]
    fn imported_ids_sort_by_time_and_rank_below_later_writes() {
        let ids = [(4, RANK_MAX, u64::MAX), (5, 1, u64::MAX), (5, 2, 0), (5, RANK_MAX, u64::MAX)];
        let ids = ids.map(|(time, rank, hash)| VersionId::imported(TimeMs(time), rank, hash));
        assert!(ids.is_sorted_by(|one, next| one < next));
        assert!(ids.iter().all(|id| id.is_imported() && id.is_of_version()));
        assert!(!ids[0].of_expiry().is_imported());

        let written = writer(1, 1, 6).id_after(None);
        assert!(written > ids[3] && !written.is_imported());
    }

    #[test]
    fn an_alias_selects_no_other_version() {
        let alias = VersionId::of_name("5687a876-08d1-4a1f-8310-53c74c9d8462");
        assert!(alias.is_some_and(|id| !id.is_of_version()));

        let own = writer(1, 1, 6).id_after(None);
        assert_eq!(VersionId::of_name(&own.to_string()), Some(own));
        for text in ["", "null", "invalid-version-id", "5687a876 08d1 4a1f 8310 53c74c9d8462"] {
            assert_eq!(VersionId::of_name(text), None, "{text}");
        }
    }

    #[test]
    fn a_busy_key_does_not_run_ahead_of_the_clock() {
        let ids = (1..2000).scan(None, |newest, index| {
            *newest = Some(writer(1, index, 5).id_after(*newest));
            *newest
        });
        let ids: Vec<VersionId> = ids.collect();
        assert!(ids.is_sorted_by(|one, next| one < next));
        assert_eq!(ids.last().and_then(|id| id.time()), Some(TimeMs(5)));
    }

    #[test]
    fn a_write_follows_what_it_has_seen_whatever_its_clock_says() {
        for (first, second) in [(1, 2), (2, 1)] {
            let seen = writer(first, 900, u64::MAX).id_after(None);
            let next = writer(second, 1, 0).id_after(Some(seen));
            assert!(next > seen.of_expiry() && seen.of_expiry() > seen && next.is_of_version());
        }
    }

    #[test]
    fn a_log_that_was_rollback_gives_no_id_twice() {
        let ahead = Some(writer(2, 900, 1_000_000).id_after(None));
        assert_ne!(writer(1, 7, 5000).id_after(ahead), writer(1, 7, 9000).id_after(ahead));
    }
}
