//! The moves between tiers and the restores that a cluster has made, as its workers noted them. What
//! they cost is not worked out here.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};

use vaultaire_learner::logs::{Log, Renewal};
use vaultaire_proto::{BucketId, TimeMs};

use super::stock::StoredObjects;
use crate::accesses::clock::LogClock;

/// By bucket and key. Seconds are in the time of the log.
#[derive(Debug, Default)]
pub struct RecordedMoves {
    /// The second, and the new tier.
    steps: HashMap<(String, String), Vec<(u64, String)>>,
    renewals: HashMap<(String, String), Vec<Renewal>>,
    /// When the first copy came from another region.
    arrivals: HashMap<(String, String), u64>,
}

impl RecordedMoves {
    /// Adds lines of JSON, each with the second, bucket and key. Then comes the tier of a move, or the
    /// second at which a restored copy expires, or nothing if a first copy has arrived. Other lines are passed over.
    pub fn add_lines(&mut self, text: &str) {
        for line in text.lines() {
            if let Ok((at_s, bucket, key, tier)) = serde_json::from_str(line) {
                self.steps.entry((bucket, key)).or_default().push((at_s, tier));
            } else if let Ok((at_s, bucket, key, until_s)) = serde_json::from_str(line) {
                self.renewals.entry((bucket, key)).or_default().push(Renewal { at_s, until_s });
            } else if let Ok((at_s, bucket, key)) = serde_json::from_str(line) {
                let first_s = self.arrivals.entry((bucket, key)).or_insert(at_s);
                *first_s = at_s.min(*first_s);
            }
        }
    }

    /// Tells a log of the restores and the arrivals of its objects.
    pub fn add_to(&self, log: &mut Log) {
        if self.renewals.is_empty() && self.arrivals.is_empty() {
            return;
        }
        for object in (0_u32..).take(log.names.objects.len()) {
            let name = (log.names.bucket(object).to_owned(), log.names.key(object).to_owned());
            if let Some(mut renewals) = self.renewals.get(&name).cloned() {
                renewals.sort_unstable();
                log.renewals.insert(object, renewals);
            }
            log.arrivals.extend(self.arrivals.get(&name).map(|at_s| (object, *at_s)));
        }
    }

    /// Puts the moves in order, and adds the last move and restore of an object where only the object
    /// tells them: notes are stored some minutes late, and a crash loses them.
    pub fn complete(
        &mut self,
        (stock, buckets): (&StoredObjects, &BTreeMap<BucketId, String>),
        hot: &str,
        clock: LogClock,
    ) {
        self.steps.values_mut().for_each(|steps| steps.sort());
        let in_log = |seconds: u64| clock.of(TimeMs(seconds.saturating_mul(1000))).0 / 1000;
        for ((bucket, key), object) in stock {
            let Some(bucket) = buckets.get(bucket) else { continue };
            let name = || (bucket.clone(), key.as_str().to_owned());
            if let Some(restore) = object.restore.as_deref().filter(|restore| !restore.is_underway)
                && let Some(until) = restore.readable_until
            {
                let (noted, last) = (
                    self.renewals.entry(name()).or_default(),
                    clock.renewal(restore.requested..until),
                );
                if !noted.contains(&last) {
                    noted.push(last);
                }
            }
            let Some((tier, _, since_s)) = &object.sent else { continue };
            // An object on its way has not moved yet.
            if object.tier.as_ref() != Some(tier) {
                continue;
            }
            let steps = self.steps.entry(name()).or_default();
            // Moves of earlier versions do not count.
            let last = steps.last().filter(|(at_s, _)| *at_s >= in_log(object.written_s));
            if last.map_or(hot, |(_, tier)| tier) != tier {
                let at_s = steps.last().map_or(0, |(at_s, _)| *at_s).max(in_log(*since_s));
                steps.push((at_s, tier.clone()));
            }
        }
    }

    pub fn of(&self, bucket: &str, key: &str) -> &[(u64, String)] {
        self.steps.get(&(bucket.to_owned(), key.to_owned())).map_or(&[], Vec::as_slice)
    }

    /// Every move: the second, the bucket and key, and the new tier.
    pub fn all(&self) -> impl Iterator<Item = (u64, (&str, &str), &str)> {
        self.steps.iter().flat_map(|((bucket, key), steps)| {
            let name = (bucket.as_str(), key.as_str());
            steps.iter().map(move |(at_s, tier)| (*at_s, name, tier.as_str()))
        })
    }

    /// Writes what `add_lines` reads.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        self.all().try_for_each(|(at_s, (bucket, key), tier)| {
            writeln!(out, "{}", serde_json::json!([at_s, bucket, key, tier]))
        })?;
        for ((bucket, key), renewals) in &self.renewals {
            for Renewal { at_s, until_s } in renewals {
                writeln!(out, "{}", serde_json::json!([at_s, bucket, key, until_s]))?;
            }
        }
        for ((bucket, key), at_s) in &self.arrivals {
            writeln!(out, "{}", serde_json::json!([at_s, bucket, key]))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::object::archived::{Restore, RestoreSpeed};
    use vaultaire_proto::{GroupId, ObjectKey, VersionId};

    use super::*;
    use crate::learning::stock::StoredObject;

    #[test]
    fn a_restore_counts_once_whether_its_note_was_lost_or_not() {
        let restore = Restore {
            number: 1,
            requested: TimeMs(5_000),
            days: 1,
            speed: RestoreSpeed::Bulk,
            is_underway: false,
            readable_until: Some(TimeMs(90_000)),
        };
        let object = StoredObject {
            shard: GroupId(1),
            version: VersionId::default(),
            size_bytes: 1,
            written_s: 0,
            sent: None,
            tier: None,
            restore: Some(Box::new(restore)),
        };
        let stock = [((BucketId(1), ObjectKey::parse("k").unwrap()), object)].into();
        let buckets = [(BucketId(1), "photos".to_owned())].into();
        let line = "[5,\"photos\",\"k\",90]\n";
        for noted in ["", line] {
            let (mut moves, mut written) = (RecordedMoves::default(), Vec::new());
            moves.add_lines(noted);
            moves.complete((&stock, &buckets), "hot", LogClock::TRUE);
            moves.write(&mut written).unwrap();
            assert_eq!(String::from_utf8_lossy(&written), line);
        }
    }

    #[test]
    fn a_log_learns_when_the_first_version_of_a_key_arrived() {
        let (mut moves, mut written) = (RecordedMoves::default(), Vec::new());
        moves.add_lines("[9,\"photos\",\"k\"]\n[7,\"photos\",\"k\"]\n[8,\"photos\",\"k\"]\n");
        moves.write(&mut written).unwrap();
        assert_eq!(String::from_utf8_lossy(&written), "[7,\"photos\",\"k\"]\n");
        let mut log = Log::default();
        log.names.buckets.push("photos".to_owned());
        log.names.objects.extend(["other", "k"].map(|key| (0, key.to_owned())));
        moves.add_to(&mut log);
        assert_eq!(log.arrivals, [(1, 7)].into());
    }
}
