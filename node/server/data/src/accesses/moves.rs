//! Reads and writes the records of tier moves and archive restores that workers add to the access log. Their cost is
//! computed elsewhere.

use std::collections::HashMap;
use std::io::{self, Write};

use vaultaire_learner::digest::events::Note;
use vaultaire_learner::digest::own::MoveNotes;
use vaultaire_learner::logs::{Log, Renewal};
use vaultaire_learner::stock::StockedObject;

/// Parses a JSON line that begins with a time in seconds, a bucket and a key. These are followed by the tier of a move,
/// by the expiry time of a restored copy, or by nothing for the arrival of an object's first copy. A move that a plan
/// inferred ends with `true`, so that earlier releases skip it. Returns `None` for any other line.
pub fn parse(line: &str) -> Option<(u64, String, String, Note)> {
    let moved = || {
        serde_json::from_str(line)
            .map(|(at_s, bucket, key, tier)| (at_s, bucket, key, Note::Moved(tier)))
    };
    let restored = |_| {
        serde_json::from_str(line)
            .map(|(at_s, bucket, key, until_s)| (at_s, bucket, key, Note::Restored(until_s)))
    };
    let arrived = |_| {
        serde_json::from_str(line).map(|(at_s, bucket, key)| (at_s, bucket, key, Note::Arrived))
    };
    let inferred = |_| {
        serde_json::from_str(line).map(|(at_s, bucket, key, tier, _): (_, _, _, _, bool)| {
            (at_s, bucket, key, Note::Inferred(tier))
        })
    };
    moved().or_else(restored).or_else(arrived).or_else(inferred).ok()
}

/// All recorded moves and restores in memory, by bucket and key, for `simulate --cluster`.
#[derive(Debug, Default)]
pub struct RecordedMoves(HashMap<(String, String), MoveNotes>);

impl RecordedMoves {
    pub fn add_lines(&mut self, text: &str) {
        for (at_s, bucket, key, note) in text.lines().filter_map(parse) {
            self.0.entry((bucket, key)).or_default().add(at_s, &note);
        }
    }

    /// Adds the recorded restore and arrival times to the objects of `log`.
    pub fn add_to(&self, log: &mut Log) {
        for object in (0_u32..).take(log.names.objects.len()) {
            let name = (log.names.bucket(object).to_owned(), log.names.key(object).to_owned());
            let Some(MoveNotes { renewals, arrived_s, .. }) = self.0.get(&name) else { continue };
            log.renewals.extend((!renewals.is_empty()).then(|| (object, renewals.clone())));
            log.arrivals.extend(arrived_s.map(|at_s| (object, at_s)));
        }
    }

    /// Adds an object's last move and restore from its own metadata, if the records lack them.
    pub fn complete(&mut self, bucket: &str, object: &StockedObject, hot: &str) {
        if object.sent.is_some() || object.restored.is_some() {
            self.0
                .entry((bucket.to_owned(), object.key.clone()))
                .or_default()
                .complete(Some(object), hot);
        }
    }

    pub fn of(&self, bucket: &str, key: &str) -> &[(u64, String)] {
        self.0.get(&(bucket.to_owned(), key.to_owned())).map_or(&[], |notes| &notes.steps)
    }

    /// Every move, as its time in seconds, its bucket and key, and its new tier.
    pub fn all(&self) -> impl Iterator<Item = (u64, (&str, &str), &str)> {
        self.0.iter().flat_map(|((bucket, key), notes)| {
            let name = (bucket.as_str(), key.as_str());
            notes.steps.iter().map(move |(at_s, tier)| (*at_s, name, tier.as_str()))
        })
    }

    /// Writes what `add_lines` reads, in the order of time for each object.
    pub fn write(self, out: &mut impl Write) -> io::Result<()> {
        for ((bucket, key), mut notes) in self.0 {
            notes.sort();
            for (at_s, tier) in notes.steps {
                writeln!(out, "{}", serde_json::json!([at_s, bucket, key, tier]))?;
            }
            for Renewal { at_s, until_s } in notes.renewals {
                writeln!(out, "{}", serde_json::json!([at_s, bucket, key, until_s]))?;
            }
            if let Some(at_s) = notes.arrived_s {
                writeln!(out, "{}", serde_json::json!([at_s, bucket, key]))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_runtime::access_buffer::AccessLogBuffer;
    use vaultaire_runtime::log_clock::LogClock;

    use super::*;

    #[test]
    fn a_restore_counts_once_whether_its_note_was_lost_or_not() {
        let restored = Some(Renewal { at_s: 5, until_s: 90 });
        let object = StockedObject { key: "k".to_owned(), restored, ..StockedObject::default() };
        let line = "[5,\"photos\",\"k\",90]\n";
        for noted in ["", line] {
            let (mut moves, mut written) = (RecordedMoves::default(), Vec::new());
            moves.add_lines(noted);
            moves.complete("photos", &object, "hot");
            moves.write(&mut written).unwrap();
            assert_eq!(String::from_utf8_lossy(&written), line);
        }
    }

    #[test]
    fn the_note_of_an_inferred_move_is_read_back() {
        let notes = AccessLogBuffer::new(LogClock::TRUE);
        notes.inferred(7, "photos", "k", "hot");

        let line = String::from_utf8(notes.take_moves()).unwrap();
        let note = Note::Inferred("hot".to_owned());
        assert_eq!(parse(line.trim()), Some((7, "photos".to_owned(), "k".to_owned(), note)));
    }

    #[test]
    fn a_log_learns_when_the_first_version_of_a_key_arrived() {
        let (mut moves, mut written) = (RecordedMoves::default(), Vec::new());
        moves.add_lines("[9,\"photos\",\"k\"]\n[7,\"photos\",\"k\"]\n[8,\"photos\",\"k\"]\n");
        let mut log = Log::default();
        log.names.buckets.push("photos".to_owned());
        log.names.objects.extend(["other", "k"].map(|key| (0, key.to_owned())));
        moves.add_to(&mut log);
        assert_eq!(log.arrivals, [(1, 7)].into());
        moves.write(&mut written).unwrap();
        assert_eq!(String::from_utf8_lossy(&written), "[7,\"photos\",\"k\"]\n");
    }
}
