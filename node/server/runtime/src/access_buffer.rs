//! Buffers lines of the access log, the input of tiering decisions, until they are stored. A request appends a line
//! to one of a few buffers. If that buffer is full, the line is dropped and counted. All lines about one object go
//! to the same buffer, so they stay in order.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use vaultaire_learner::logs::Renewal;
use vaultaire_proto::TimeMs;
use vaultaire_router::accesses::{Access, AccessKind, AccessLog, Arrival};

use crate::log_clock::LogClock;

/// Enough buffers for threads to seldom wait for each other.
const BUFFERS: usize = 8;

/// Size limit of one buffer. Together they hold some hundred thousand requests, which is what
/// arrives between two steps of the writer at full speed.
const BUFFER_BYTES_MAX: usize = 8 << 20;

#[derive(Debug)]
pub struct AccessLogBuffer {
    pub clock: LogClock,
    moves: Mutex<Vec<u8>>,
    buffers: [Mutex<Vec<u8>>; BUFFERS],
    dropped: AtomicUsize,
}

impl AccessLogBuffer {
    pub fn new(clock: LogClock) -> Self {
        let (moves, buffers) = (Mutex::default(), Default::default());
        Self { clock, moves, buffers, dropped: AtomicUsize::new(0) }
    }

    /// Records that an object has moved to another tier, so that the savings ledger can price the move.
    pub fn moved(&self, at: TimeMs, bucket: &str, key: &str, tier: &str) {
        self.add_move(&serde_json::json!([self.clock.of(at).0 / 1000, bucket, key, tier]));
    }

    /// Records a move that the tiering planner found missing from the log. `at_s` is on the access log's clock.
    pub fn inferred(&self, at_s: u64, bucket: &str, key: &str, tier: &str) {
        self.add_move(&serde_json::json!([at_s, bucket, key, tier, true]));
    }

    /// Records that an archived object was restored or its copy renewed, which the ledger prices too.
    pub fn restored(&self, time: Range<TimeMs>, bucket: &str, key: &str) {
        let Renewal { at_s, until_s } = self.clock.renewal(time);
        self.add_move(&serde_json::json!([at_s, bucket, key, until_s]));
    }

    fn add_move(&self, line: &serde_json::Value) {
        let mut moves = self.moves.lock();
        match moves.len() < BUFFER_BYTES_MAX {
            true => _ = writeln!(moves, "{line}"),
            false => _ = self.dropped.fetch_add(1, Ordering::Relaxed),
        }
    }

    pub fn take_moves(&self) -> Vec<u8> {
        std::mem::take(&mut self.moves.lock())
    }

    /// Takes all lines, and the number of lines dropped since the last call.
    pub fn take(&self) -> (Vec<u8>, usize) {
        let mut lines = Vec::new();
        for buffer in &self.buffers {
            lines.append(&mut buffer.lock());
        }
        (lines, self.dropped.swap(0, Ordering::Relaxed))
    }

    pub fn is_empty(&self) -> bool {
        self.moves.lock().is_empty() && self.buffers.iter().all(|buffer| buffer.lock().is_empty())
    }

    /// Whether a buffer is so full that the lines should be stored early.
    pub fn is_half_full(&self) -> bool {
        self.buffers
            .iter()
            .chain([&self.moves])
            .any(|buffer| buffer.lock().len() > BUFFER_BYTES_MAX / 2)
    }
}

impl AccessLog for AccessLogBuffer {
    fn note(&self, access: Access<'_>) {
        let mut hasher = DefaultHasher::new();
        access.key.as_str().hash(&mut hasher);
        let index = usize::try_from(hasher.finish() % BUFFERS as u64).unwrap_or(0);
        let Some(buffer) = self.buffers.get(index) else { return };
        let mut lines = buffer.lock();
        if lines.len() >= BUFFER_BYTES_MAX {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        write_line(&mut lines, Access { at: self.clock.of(access.at), ..access });
    }

    fn note_arrival(&self, Arrival { at, bucket, key, is_first_copy, tier }: Arrival<'_>) {
        let (bucket, key) = (bucket.as_str(), key.as_str());
        if is_first_copy {
            self.add_move(&serde_json::json!([self.clock.of(at).0 / 1000, bucket, key]));
        }
        if let Some(tier) = tier {
            self.moved(at, bucket, key, tier);
        }
    }
}

/// Appends a line of `timestamp,bucket,key,operation,size,bytes`.
fn write_line(lines: &mut Vec<u8>, access: Access<'_>) {
    let Access { at, bucket, key, kind } = access;
    // Writing to a vector cannot fail.
    let _ = write!(lines, "{},{bucket},\"", at.0 / 1000);
    for byte in key.as_str().bytes() {
        if byte == b'"' {
            lines.push(byte);
        }
        lines.push(byte);
    }
    let _ = match kind {
        AccessKind::Put { size_bytes } => writeln!(lines, "\",PUT,{size_bytes},"),
        AccessKind::Get { size_bytes, sent_bytes } => {
            writeln!(lines, "\",GET,{size_bytes},{sent_bytes}")
        }
        AccessKind::Delete => writeln!(lines, "\",DELETE,,"),
    };
}

#[cfg(test)]
mod tests {
    use vaultaire_learner::logs::csv::HEADER;
    use vaultaire_learner::logs::files;
    use vaultaire_proto::{BucketName, ObjectKey};

    use super::*;

    #[test]
    fn lines_are_a_table_that_a_simulation_reads() {
        let notes = AccessLogBuffer::new(LogClock::TRUE);
        let bucket = BucketName::parse("photos").unwrap();
        let odd = ObjectKey::parse("a \"b\",\nc.jpg ").unwrap();
        let kinds = [
            AccessKind::Put { size_bytes: 7 },
            AccessKind::Get { size_bytes: 7, sent_bytes: 3 },
            AccessKind::Delete,
        ];
        for (at, kind) in (1_700_000_000_u64..).zip(kinds) {
            notes.note(Access { at: TimeMs(at * 1000), bucket: &bucket, key: &odd, kind });
        }
        let (lines, dropped) = notes.take();
        assert_eq!((notes.take().0.len(), dropped), (0, 0));
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log.csv");
        std::fs::write(&path, [HEADER.as_bytes(), b"\n", &lines].concat()).unwrap();
        let log = files::read(&path, None, |_| {}).unwrap();
        assert_eq!(log.accesses.len(), 3);
        assert_eq!((log.names.bucket(0), log.names.key(0)), ("photos", odd.as_str()));
    }

    #[test]
    fn what_finds_no_room_is_counted() {
        let notes = AccessLogBuffer::new(LogClock::TRUE);
        let (bucket, key) =
            (BucketName::parse("photos").unwrap(), ObjectKey::parse(&"k".repeat(1000)).unwrap());
        let count = BUFFERS * BUFFER_BYTES_MAX / 1000 + 100;
        for _ in 0..count {
            let (at, bucket, key) = (TimeMs(0), &bucket, &key);
            notes.note(Access { at, bucket, key, kind: AccessKind::Delete });
        }
        assert!(notes.is_half_full());
        let (lines, dropped) = notes.take();
        let kept = lines.iter().filter(|byte| **byte == b'\n').count();
        assert!(dropped > 0 && kept + dropped == count, "{kept} kept, {dropped} dropped");
    }
}
