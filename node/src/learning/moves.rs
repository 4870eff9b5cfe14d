//! The moves between tiers that a cluster has made, as its workers noted them. What they cost is
//! not worked out here.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};

use vaultaire_proto::{BucketId, TimeMs};

use super::stock::StoredObjects;
use crate::accesses::clock::LogClock;

/// By bucket and key: the second in the time of the log, and the new tier.
#[derive(Debug, Default)]
pub struct RecordedMoves(HashMap<(String, String), Vec<(u64, String)>>);

impl RecordedMoves {
    /// Adds lines of JSON, each with the second, bucket, key and tier. Others are passed over.
    pub fn add_lines(&mut self, text: &str) {
        for line in text.lines() {
            let Ok((at_s, bucket, key, tier)) = serde_json::from_str(line) else { continue };
            self.0.entry((bucket, key)).or_default().push((at_s, tier));
        }
    }

    /// Puts the moves in order, and adds the last one of an object where only the object tells it:
    /// notes are stored some minutes late, and a crash loses them.
    pub fn complete(
        &mut self,
        (stock, buckets): (&StoredObjects, &BTreeMap<BucketId, String>),
        hot: &str,
        clock: LogClock,
    ) {
        self.0.values_mut().for_each(|steps| steps.sort());
        let in_log = |seconds: u64| clock.of(TimeMs(seconds.saturating_mul(1000))).0 / 1000;
        for ((bucket, key), object) in stock {
            let (Some(bucket), Some((tier, _, since_s))) = (buckets.get(bucket), &object.sent)
            else {
                continue;
            };
            // An object on its way has not moved yet.
            if object.tier.as_ref() != Some(tier) {
                continue;
            }
            let steps = self.0.entry((bucket.clone(), key.as_str().to_owned())).or_default();
            // Moves of earlier versions do not count.
            let last = steps.last().filter(|(at_s, _)| *at_s >= in_log(object.written_s));
            if last.map_or(hot, |(_, tier)| tier) != tier {
                let at_s = steps.last().map_or(0, |(at_s, _)| *at_s).max(in_log(*since_s));
                steps.push((at_s, tier.clone()));
            }
        }
    }

    pub fn of(&self, bucket: &str, key: &str) -> &[(u64, String)] {
        self.0.get(&(bucket.to_owned(), key.to_owned())).map_or(&[], Vec::as_slice)
    }

    /// Every move: the second, the bucket and key, and the new tier.
    pub fn all(&self) -> impl Iterator<Item = (u64, (&str, &str), &str)> {
        self.0.iter().flat_map(|((bucket, key), steps)| {
            let name = (bucket.as_str(), key.as_str());
            steps.iter().map(move |(at_s, tier)| (*at_s, name, tier.as_str()))
        })
    }

    /// Writes what `add_lines` reads.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        self.all().try_for_each(|(at_s, (bucket, key), tier)| {
            writeln!(out, "{}", serde_json::json!([at_s, bucket, key, tier]))
        })
    }
}
