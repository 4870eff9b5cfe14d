//! The shuffled scenario for synthetic logs: each read keeps its time but goes to a random object that exists then. The
//! prefix as a whole is read as before, but the past of an object says nothing about its future.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::num::NonZeroU64;

use crate::traces::draft::Draft;
use crate::traces::random::RandomStream;

/// The versions that can be read at the present time.
#[derive(Default)]
struct ReadableVersions {
    lives: Vec<u32>,
    /// The position of each version in `lives`.
    positions: Vec<usize>,
    /// Versions by the time at which they end.
    by_end: BinaryHeap<Reverse<(i64, u32)>>,
}

impl ReadableVersions {
    fn add(&mut self, life: u32, end_s: i64) {
        self.positions[life as usize] = self.lives.len();
        self.lives.push(life);
        self.by_end.push(Reverse((end_s, life)));
    }

    fn remove_ended(&mut self, now_s: i64) {
        while let Some(Reverse((end_s, life))) = self.by_end.peek().copied() {
            if end_s > now_s {
                return;
            }
            self.by_end.pop();
            let position = self.positions[life as usize];
            self.lives.swap_remove(position);
            if let Some(moved) = self.lives.get(position) {
                self.positions[*moved as usize] = position;
            }
        }
    }
}

pub fn shuffle_reads(draft: &mut Draft, stream: &mut RandomStream) {
    let mut begins: Vec<(i64, i64, u32)> = (0..draft.lives.len() as u32)
        .map(|life| (draft.readable(life), life))
        .filter(|((from_s, to_s), _)| from_s < to_s)
        .map(|((from_s, to_s), life)| (from_s, to_s, life))
        .collect();
    begins.sort_unstable();
    draft.reads.sort_unstable_by_key(|read| (read.at_s, read.life, read.sent_bytes));
    let mut readable =
        ReadableVersions { positions: vec![0; draft.lives.len()], ..ReadableVersions::default() };
    let mut next = begins.into_iter().peekable();
    for read in &mut draft.reads {
        while let Some((_, to_s, life)) = next.next_if(|(from_s, _, _)| *from_s <= read.at_s) {
            readable.add(life, to_s);
        }
        readable.remove_ended(read.at_s);
        // The version that was read originally still exists, so there is at least one.
        read.life = stream.pick(&readable.lives);
        let size_bytes = draft.lives[read.life as usize].size_bytes;
        let fits = |bytes: &NonZeroU64| bytes.get() < size_bytes;
        read.sent_bytes = read.sent_bytes.filter(fits);
    }
}
