//! A *draft* is the synthetic access log of one prefix while it is generated: object versions and their reads.
//! Impossible reads are ignored: before the version's PUT, after its end, or outside the log.

use std::num::NonZeroU64;

use crate::traces::calendar::Calendar;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionLife {
    /// An index into `Draft::names`.
    pub object: u32,
    pub size_bytes: u64,
    /// Seconds since the start of the log. Negative: it existed before.
    pub born_s: i64,
    /// The version no longer exists at this time. `NEVER`: it stays.
    pub end_s: i64,
    /// Whether a DELETE ended the version, not the PUT of the next one.
    pub is_deleted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRead {
    pub life: u32,
    pub at_s: i64,
    /// None: the whole object.
    pub sent_bytes: Option<NonZeroU64>,
}

/// The end of a version that stays.
pub const NEVER: i64 = i64::MAX;

#[derive(Debug)]
pub struct Draft {
    pub calendar: Calendar,
    /// The number from which each object's key is derived.
    pub names: Vec<u64>,
    pub lives: Vec<VersionLife>,
    pub reads: Vec<VersionRead>,
}

impl Draft {
    pub fn new(calendar: Calendar) -> Self {
        Self { calendar, names: Vec::new(), lives: Vec::new(), reads: Vec::new() }
    }

    /// Adds an object with a unique name. Returns the index of its first version.
    pub fn put(&mut self, name: u64, born_s: i64, size_bytes: u64) -> u32 {
        let object = self.names.len() as u32;
        self.names.push(name);
        self.begin(object, born_s, size_bytes)
    }

    /// Ends a version and starts the next one. Returns its index.
    pub fn overwrite(&mut self, life: u32, at_s: i64, size_bytes: u64) -> u32 {
        let last = &mut self.lives[life as usize];
        if at_s <= last.born_s {
            return life;
        }
        last.end_s = at_s;
        last.is_deleted = false;
        let object = last.object;
        self.begin(object, at_s, size_bytes)
    }

    pub fn delete(&mut self, life: u32, at_s: i64) {
        let last = &mut self.lives[life as usize];
        last.end_s = at_s.max(last.born_s + 1);
        last.is_deleted = true;
    }

    /// Adds a read of the whole object.
    pub fn read(&mut self, life: u32, at_s: i64) {
        self.add_read(life, at_s, None);
    }

    /// Reads the whole object, in the one of its versions that exists then.
    pub fn read_version(&mut self, versions: &[u32], at_s: i64) {
        let begun = versions.partition_point(|life| self.lives[*life as usize].born_s < at_s);
        if let Some(last) = begun.checked_sub(1) {
            self.read(versions[last], at_s);
        }
    }

    /// Adds a read of some bytes.
    pub fn read_range(&mut self, life: u32, at_s: i64, bytes: u64) {
        let size_bytes = self.lives[life as usize].size_bytes;
        let sent_bytes = NonZeroU64::new(bytes).filter(|_| bytes < size_bytes);
        self.add_read(life, at_s, sent_bytes);
    }

    fn add_read(&mut self, life: u32, at_s: i64, sent_bytes: Option<NonZeroU64>) {
        let VersionLife { born_s, end_s, .. } = self.lives[life as usize];
        if at_s > born_s && at_s < end_s && (0..self.calendar.length_s()).contains(&at_s) {
            self.reads.push(VersionRead { life, at_s, sent_bytes });
        }
    }

    fn begin(&mut self, object: u32, born_s: i64, size_bytes: u64) -> u32 {
        let life = self.lives.len() as u32;
        let size_bytes = size_bytes.max(1);
        let version = VersionLife { object, size_bytes, born_s, end_s: NEVER, is_deleted: false };
        self.lives.push(version);
        life
    }

    /// The period in which the version can be read. Its end is exclusive.
    pub fn readable(&self, life: u32) -> (i64, i64) {
        let VersionLife { born_s, end_s, .. } = self.lives[life as usize];
        ((born_s + 1).max(0), end_s.min(self.calendar.length_s()))
    }

    /// Removes reads after the end of their version, as the end may have been set later.
    pub fn finish(&mut self) {
        let lives = &self.lives;
        self.reads.retain(|read| read.at_s < lives[read.life as usize].end_s);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traces::calendar::DAY;

    #[test]
    fn what_cannot_be_does_not_get_in() {
        let mut draft = Draft::new(Calendar::new(0, 10));
        let old = draft.put(0, -5 * DAY, 100);
        draft.read(old, -1);
        draft.read(old, 0);
        draft.read(old, 10 * DAY);
        let first = draft.put(1, 100, 50);
        draft.read(first, 100);
        draft.read_range(first, 150, 20);
        draft.read_range(first, 160, 50);
        let second = draft.overwrite(first, 200, 60);
        draft.read(first, 200);
        draft.read(second, 250);
        draft.read(second, 299);
        draft.read(second, 300);
        draft.delete(second, 299);
        draft.finish();
        let reads: Vec<(u32, i64, Option<u64>)> = draft
            .reads
            .iter()
            .map(|read| (read.life, read.at_s, read.sent_bytes.map(NonZeroU64::get)))
            .collect();
        let expected =
            [(old, 0, None), (first, 150, Some(20)), (first, 160, None), (second, 250, None)];
        assert_eq!(reads, expected);
        assert_eq!(draft.names.len(), 2);
        assert_eq!(draft.readable(old), (0, 10 * DAY));
        assert_eq!(draft.readable(second), (201, 299));
    }
}
