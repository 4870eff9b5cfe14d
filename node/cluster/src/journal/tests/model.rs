//! Compares the journal with a small model, under random changes, power failures and kills. The
//! journal must return exactly a prefix of the changes over all groups, including everything that
//! was acknowledged.

use std::collections::BTreeMap;

use super::super::disk::simulated::{Faults, SimulatedDisk};
use super::*;

const GROUPS: u16 = 4;
const SEEDS: u64 = 2_000;
const LIVES: usize = 4;
const STEPS: usize = 40;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// One record's worth of change.
#[derive(Clone, Debug)]
enum Change {
    Entry(Entry),
    Vote(Bytes),
    Truncate(Option<Position>),
    Purge(Position),
    /// The end of a call, whose changes are acknowledged together.
    Done,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Model(BTreeMap<u16, GroupContents>);

impl Model {
    fn group(&mut self, group: u16) -> &mut GroupContents {
        self.0.entry(group).or_default()
    }

    fn apply(&mut self, group: u16, change: &Change) {
        let state = self.group(group);
        match change {
            Change::Entry(entry) => {
                state.last = Some(entry.position);
                state.entries.push(entry.clone());
            }
            Change::Vote(vote) => state.vote = Some(vote.clone()),
            Change::Truncate(kept) => {
                state.last = *kept;
                let next = kept.map_or(0, |kept| kept.index + 1);
                state.entries.retain(|entry| entry.position.index < next);
            }
            Change::Purge(upto) => {
                state.purged = Some(*upto);
                state.entries.retain(|entry| entry.position.index > upto.index);
                if state.last.is_none_or(|last| last.index <= upto.index) {
                    state.last = Some(*upto);
                }
            }
            Change::Done => {}
        }
    }
}

struct SeedRun {
    random: Random,
    disk: SimulatedDisk,
    /// All changes in order, on top of `base`.
    issued: Vec<(u16, Change)>,
    base: Model,
    now: Model,
    committed: BTreeMap<u16, Vec<Option<Position>>>,
    term: u64,
    seen: FaultCounts,
}

/// Counts the faults that occurred: a test that never cuts a tail proves little.
#[derive(Default)]
struct FaultCounts {
    acknowledged: u64,
    cuts: u64,
    interrupted: u64,
    killed: u64,
    rotations: u64,
    copied: u64,
}

impl SeedRun {
    fn new(seed: u64) -> SeedRun {
        SeedRun {
            random: Random(seed ^ 0x5eed),
            disk: SimulatedDisk::new(seed),
            issued: Vec::new(),
            base: Model::default(),
            now: Model::default(),
            committed: BTreeMap::new(),
            term: 1,
            seen: FaultCounts::default(),
        }
    }

    /// Ends the run with a power failure, or only with the death of the process.
    fn end(&mut self) {
        if self.random.below(3) == 0 {
            self.seen.killed += 1;
            return self.disk.kill();
        }
        let image = self.disk.image_after_power_failure();
        self.disk.restart(&image);
    }

    fn issue(&mut self, group: u16, changes: Vec<Change>) {
        for change in changes.into_iter().chain([Change::Done]) {
            self.now.apply(group, &change);
            self.issued.push((group, change));
        }
    }

    fn step(&mut self, journal: &Journal, outcomes: &Outcomes, id: usize) {
        let group = self.random.below(u64::from(GROUPS)) as u16;
        let state = self.now.group(group).clone();
        let next = state.last.map_or(0, |last| last.index + 1);
        let done = outcomes.completion(id);
        match self.random.below(10) {
            0 => {
                let vote = Bytes::from(format!("vote {} of {group}", self.random.below(1000)));
                journal.save_vote(group, vote.clone(), done);
                self.issue(group, vec![Change::Vote(vote)]);
            }
            1 => {
                let back = self.random.below(4) as usize;
                let kept = match state.entries.len().checked_sub(back + 1) {
                    Some(at) => Some(state.entries[at].position),
                    None => state.purged,
                };
                self.term += 1;
                journal.truncate_after(group, kept, done);
                self.issue(group, vec![Change::Truncate(kept)]);
            }
            2 => {
                let upto = match state.entries.get(self.random.below(12) as usize) {
                    Some(entry) => entry.position,
                    None => at(self.term, next + self.random.below(3)),
                };
                journal.purge(group, upto, done);
                self.issue(group, vec![Change::Purge(upto)]);
            }
            _ => {
                let count = 1 + self.random.below(4);
                let len = self.random.below(600) as usize;
                let entries = entries(self.term, next..next + count, len);
                journal.append(group, entries.clone(), done);
                self.issue(group, entries.into_iter().map(Change::Entry).collect());
                let committed = self.now.group(group).last;
                journal.save_committed(group, committed);
                self.committed.entry(group).or_default().push(committed);
            }
        }
        if self.random.below(3) == 0 {
            journal.turn();
        }
        if self.random.below(12) == 0 {
            journal.idle();
        }
    }

    /// Lets the power fail during recovery, which writes too.
    fn interrupt_recovery(&mut self, context: &str) -> bool {
        let power_off_after = Some(self.random.below(6));
        self.disk.set_faults(Faults { power_off_after, ..Faults::default() });
        let interrupted = match open(&self.disk, WriterMode::Manual, SEGMENT_BYTES) {
            Ok((_, report)) => {
                self.seen.cuts += u64::from(report.cut.is_some());
                false
            }
            Err(Error::Io { .. }) => true,
            Err(error) => panic!("{context}: {error}"),
        };
        self.end();
        interrupted
    }

    /// Finds the prefix of the issued changes that the journal holds. It must include everything
    /// that was acknowledged.
    fn match_recovered(&mut self, journal: &Journal, acknowledged: usize, context: &str) {
        let found =
            Model((0..GROUPS).map(|group| (group, group_contents(journal, group))).collect());
        let mut model = self.base.clone();
        (0..GROUPS).for_each(|group| _ = model.group(group));
        let mut calls = 0;
        let mut matched = (acknowledged == 0 && model == found).then(|| model.clone());
        for (group, change) in &self.issued {
            model.apply(*group, change);
            calls += usize::from(matches!(change, Change::Done));
            if calls >= acknowledged && model == found {
                matched = Some(model.clone());
            }
        }
        let matched = matched.unwrap_or_else(|| {
            panic!("{context}: {acknowledged} calls were acknowledged, found {found:#?}")
        });
        for group in 0..GROUPS {
            let committed = journal.state(group).committed;
            let known = self.committed.entry(group).or_default();
            assert!(
                committed.is_none() || known.contains(&committed),
                "{context}: committed {committed:?}"
            );
        }
        self.base = matched.clone();
        self.now = matched;
        self.issued.clear();
    }

    fn live(&mut self, seed: u64, life: usize) {
        let outcomes = Outcomes::default();
        let options =
            Options { cache_bytes: 4096, ..options(WriterMode::Manual, SEGMENT_BYTES, &outcomes) };
        let (journal, _) = open_with(&self.disk, options)
            .unwrap_or_else(|error| panic!("seed {seed} life {life}: {error}"));
        let power_off_after = Some(self.random.below(60));
        self.disk.set_faults(Faults { power_off_after, ..Faults::default() });
        for id in 0..STEPS {
            self.step(&journal, &outcomes, id);
            if !outcomes.fatal.lock().is_empty() {
                break;
            }
        }
        let stats = journal.stats();
        self.seen.copied += stats.copied;
        self.seen.rotations += u64::from(stats.segments > 1);
        let clean = outcomes.fatal.lock().is_empty() && self.random.below(2) == 0;
        let context = format!("seed {seed} life {life} power off after {power_off_after:?}");
        if clean {
            self.disk.set_faults(Faults::default());
            drop(journal);
        }
        self.seen.acknowledged += outcomes.acknowledged() as u64;
        let done = outcomes.done.lock().clone();
        assert!(
            done.is_sorted_by_key(|(id, _)| *id),
            "{context}: completed out of order: {done:?}"
        );
        self.end();
        let interrupted = !clean && self.interrupt_recovery(&context);
        let (journal, report) = open(&self.disk, WriterMode::Manual, SEGMENT_BYTES)
            .unwrap_or_else(|error| panic!("{context}: {error}"));
        assert!(!clean || (report.clean && report.cut.is_none()), "{context}: {report:?}");
        self.seen.cuts += u64::from(report.cut.is_some());
        self.seen.interrupted += u64::from(interrupted);
        self.match_recovered(&journal, outcomes.acknowledged(), &context);
        // The process ends here without a close.
        self.end();
    }
}

fn run_seeds(seeds: std::ops::Range<u64>) -> FaultCounts {
    let mut seen = FaultCounts::default();
    for seed in seeds {
        let mut run = SeedRun { seen, ..SeedRun::new(seed) };
        for life in 0..LIVES {
            run.live(seed, life);
        }
        seen = run.seen;
    }
    seen
}

#[test]
fn what_was_acknowledged_survives_power_failures() {
    let half = vaultaire_cases::count(SEEDS / 2);
    let halves = std::thread::scope(|scope| {
        let first = scope.spawn(move || run_seeds(0..half));
        let second = scope.spawn(move || run_seeds(half..2 * half));
        [first.join().unwrap(), second.join().unwrap()]
    });

    // A few seeds need not reach every kind of fault.
    if !vaultaire_cases::is_full() {
        return;
    }
    for seen in halves {
        assert!(seen.acknowledged > 10 * half, "{} calls were acknowledged", seen.acknowledged);
        assert!(seen.cuts > half / 10, "{} tails were cut", seen.cuts);
        assert!(seen.interrupted > half / 10, "{} recoveries were interrupted", seen.interrupted);
        assert!(seen.killed > half, "{} processes were killed", seen.killed);
        assert!(seen.rotations > half / 10, "{} lives had several segments", seen.rotations);
        assert!(seen.copied > 0, "nothing was copied forward");
    }
}
