//! Selects the object versions to move out of a tier that is above its watermark: the least-read ones, according to the
//! digest (the access log sorted by object). The candidates come from the stock, a list of versions sorted likewise.

use std::collections::BinaryHeap;

use vaultaire_learner::digest::Digest;
use vaultaire_learner::digest::events::{Event, EventKind};
use vaultaire_learner::error::Error;
use vaultaire_learner::logs::access::LoggedOperation;
use vaultaire_learner::objects::source::Handle;
use vaultaire_learner::spill::spool::Lookahead;
use vaultaire_learner::stock::{Stock, StockedObject};
use vaultaire_proto::prices::calendar::DAY_S;

/// Older reads do not count.
const WINDOW_S: u64 = 30 * DAY_S;

/// The maximum number of versions that one round moves.
pub const VERSIONS_MAX: usize = 100_000;

/// The order of the fields is the order in which versions leave.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RankedVersion {
    reads: u64,
    /// The last read, or else the write.
    used_s: u64,
    pub bucket: u32,
    pub key: String,
    pub handle: Handle,
    pub size_bytes: u64,
}

/// Returns the least-used versions that together have `wanted_bytes`, the least-used first. `buckets` maps the
/// bucket numbers in the stock to names. This function blocks.
pub fn least_used(
    stock: &Stock,
    digest: &Digest,
    buckets: &[String],
    now_s: u64,
    wanted_bytes: u64,
) -> Result<Vec<RankedVersion>, Error> {
    let mut selection = Selection::new(wanted_bytes);
    let mut stock = Lookahead::new(stock.records())?;

    // Stock and digest are both sorted by key.
    for (number, bucket) in (0..).zip(buckets) {
        let mut entries = Lookahead::new(digest.entries(bucket).records())?;

        while let Some(object) = stock.next_if(|object| object.bucket == number)? {
            while entries.next_if(|entry| *entry.key < *object.key)?.is_some() {}

            // The access log has no version IDs, so a key's reads are attributed to its newest version.
            let is_newest =
                stock.peek().is_none_or(|next| next.bucket != number || next.key != object.key);
            let entry = entries.next_if(|entry| is_newest && *entry.key == *object.key)?;
            let events = entry.map(|entry| entry.events()).transpose()?.unwrap_or_default();
            selection.add(rank(object, &events, now_s));
        }
    }
    Ok(selection.kept.into_sorted_vec())
}

fn rank(object: StockedObject, events: &[Event], now_s: u64) -> RankedVersion {
    let StockedObject { bucket, key, size_bytes, written_s, handle, .. } = object;
    let mut ranked = RankedVersion { reads: 0, used_s: written_s, bucket, key, handle, size_bytes };

    for event in events.iter().filter(|event| event.at_s >= now_s.saturating_sub(WINDOW_S)) {
        if let EventKind::Requests(requests) = event.kind
            && requests.operation == LoggedOperation::Get
        {
            ranked.reads = ranked.reads.saturating_add(requests.count);
            ranked.used_s = ranked.used_s.max(event.at_s);
        }
    }
    ranked
}

/// The least-used of the versions so far, and no more than are needed.
struct Selection {
    wanted_bytes: u64,
    kept: BinaryHeap<RankedVersion>,
    kept_bytes: u64,
}

impl Selection {
    fn new(wanted_bytes: u64) -> Self {
        Self { wanted_bytes, kept: BinaryHeap::new(), kept_bytes: 0 }
    }

    fn add(&mut self, version: RankedVersion) {
        self.kept_bytes += version.size_bytes;
        self.kept.push(version);

        while let Some(most_used) = self.kept.peek() {
            let rest_bytes = self.kept_bytes - most_used.size_bytes;
            if rest_bytes < self.wanted_bytes && self.kept.len() <= VERSIONS_MAX {
                break;
            }
            self.kept_bytes = rest_bytes;
            self.kept.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_learner::digest::events::Requests;

    use super::*;

    const NOW_S: u64 = 100 * DAY_S;

    fn version(key: &str, written_day: u64, reads: &[(u64, u64)]) -> RankedVersion {
        let read = |(day, count): &(u64, u64)| {
            let operation = LoggedOperation::Get;
            let requests =
                Requests { operation, count: *count, size_bytes: None, sent_bytes: None };
            Event { source: 0, at_s: day * DAY_S, kind: EventKind::Requests(requests) }
        };
        let object = StockedObject {
            key: key.to_owned(),
            size_bytes: 10,
            written_s: written_day * DAY_S,
            ..StockedObject::default()
        };
        rank(object, &reads.iter().map(read).collect::<Vec<_>>(), NOW_S)
    }

    #[test]
    fn the_least_read_leave_first_and_no_more_than_are_needed() {
        let versions = [
            version("popular", 1, &[(80, 9)]),
            version("read lately", 1, &[(99, 1)]),
            version("new", 98, &[]),
            version("read earlier", 2, &[(90, 1)]),
            version("forgotten", 3, &[(10, 500)]),
        ];
        let order = ["forgotten", "new", "read earlier", "read lately", "popular"];

        for (wanted_bytes, count) in [(1, 1), (20, 2), (21, 3), (1000, 5)] {
            let mut selection = Selection::new(wanted_bytes);
            versions.iter().for_each(|version| selection.add(version.clone()));

            let kept = selection.kept.into_sorted_vec();
            let keys: Vec<&str> = kept.iter().map(|version| version.key.as_str()).collect();
            assert_eq!(keys, order[..count]);
        }
    }
}
