//! Scans that leap over gaps find what plain ones do, and stay cheap.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use proptest::prelude::*;
use vaultaire_proto::tables::is_empty_range;

use super::*;

/// Rows that keep deleted ones as fjall does, and count all that a range passes.
#[derive(Clone, Default)]
struct KeptRows {
    rows: BTreeMap<Vec<u8>, Option<Bytes>>,
    passed: Arc<AtomicUsize>,
}

impl Snapshot for KeptRows {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.rows.get(key).cloned().flatten()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> SnapshotRows {
        let rows = self.rows.range::<[u8], _>((from, to));
        let rows: Vec<_> = rows.map(|(key, value)| (key.clone(), value.clone())).collect();
        let passed = Arc::clone(&self.passed);
        Box::new(rows.into_iter().filter_map(move |(key, value)| {
            passed.fetch_add(1, Ordering::Relaxed);
            Some((Bytes::from(key), value?))
        }))
    }
}

type Meddling = Box<dyn FnOnce() + Send>;

/// A group for which every step is slow, so that it remembers all that it can.
#[derive(Clone)]
struct Group {
    kept: Arc<Mutex<KeptRows>>,
    gapped: Arc<GappedRows>,
    /// Runs right after the next snapshot was taken.
    meddling: Arc<Mutex<Option<Meddling>>>,
}

impl Group {
    fn new() -> Self {
        let kept = Arc::<Mutex<KeptRows>>::default();
        let meddling = Arc::<Mutex<Option<Meddling>>>::default();
        let (rows, once) = (Arc::clone(&kept), Arc::clone(&meddling));
        let newest = move || {
            let (snapshot, meddle) = (Arc::new(rows.lock().clone()), once.lock().take());
            meddle.into_iter().for_each(|meddle| meddle());
            snapshot as Arc<dyn Snapshot>
        };
        Self { kept, gapped: GappedRows::new(Box::new(newest), Duration::ZERO), meddling }
    }

    fn write(&self, key: &[u8], value: Option<Bytes>) {
        let _writing = self.gapped.begin_write(value.iter().map(|_| key));
        self.kept.lock().rows.insert(key.to_vec(), value);
    }

    /// How many rows are passed until the first one from a side is found.
    fn cost_of_first(&self, side: Side) -> usize {
        let passed = Arc::clone(&self.kept.lock().passed);
        passed.store(0, Ordering::Relaxed);
        let mut rows = self.gapped.snapshot().range(Bound::Unbounded, Bound::Unbounded);
        assert!(if side == Side::Front { rows.next() } else { rows.next_back() }.is_some());
        passed.load(Ordering::Relaxed)
    }
}

#[test]
fn deleted_rows_are_passed_by_one_reader_only() {
    let group = Group::new();
    for number in 0..1000_u16 {
        group.write(&number.to_be_bytes(), (number == 500).then(Bytes::new));
    }
    for side in [Side::Front, Side::Back] {
        assert!(group.cost_of_first(side) >= 500);
        assert!(group.cost_of_first(side) <= 1);
    }
    group.write(&250_u16.to_be_bytes(), Some(Bytes::new()));
    assert!(group.cost_of_first(Side::Front) <= 2, "what is left of a gap still holds");
}

#[test]
fn a_row_that_is_slow_to_pass_is_looked_up_instead() {
    for side in [Side::Front, Side::Back] {
        let group = Group::new();
        group.write(b"link", Some(Bytes::new()));
        assert!(group.cost_of_first(side) > 0);

        group.write(b"link", Some(Bytes::from_static(b"rewritten")));
        assert_eq!(group.cost_of_first(side), 0);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<u8>, Option<u8>),
    /// The write comes between the next snapshot and its use, which may be in a trial.
    Meddle(Vec<u8>, Option<u8>),
    View,
    /// With one of the views so far, from the sides in this order.
    Read(usize, (Bound<Vec<u8>>, Bound<Vec<u8>>), Vec<bool>),
}

fn step() -> impl Strategy<Value = Step> {
    let key = || prop::collection::vec(0_u8..3, 1..3);
    let bound = move || {
        prop_oneof![
            key().prop_map(Bound::Included),
            key().prop_map(Bound::Excluded),
            Just(Bound::Unbounded)
        ]
    };
    let sides = prop::collection::vec(any::<bool>(), 1..14);
    prop_oneof![
        3 => (key(), any::<Option<u8>>()).prop_map(|(key, value)| Step::Write(key, value)),
        1 => (key(), any::<Option<u8>>()).prop_map(|(key, value)| Step::Meddle(key, value)),
        2 => Just(Step::View),
        3 => (0_usize..4, (bound(), bound()), sides)
            .prop_map(|(age, bounds, sides)| Step::Read(age, bounds, sides)),
    ]
}

proptest! {
    #[test]
    fn every_view_has_the_rows_of_its_moment(steps in prop::collection::vec(step(), 0..120)) {
        let (group, mut views) = (Group::new(), Vec::new());
        let bytes = |value: Option<u8>| value.map(|value| Bytes::from(vec![value]));
        for step in steps {
            match step {
                Step::Write(key, value) => group.write(&key, bytes(value)),
                Step::Meddle(key, value) => {
                    let writer = group.clone();
                    *group.meddling.lock() = Some(Box::new(move || writer.write(&key, bytes(value))));
                }
                Step::View => {
                    let plain = group.kept.lock().clone();
                    views.push((plain, group.gapped.snapshot()));
                }
                Step::Read(age, (from, to), sides) => {
                    let (from, to) = (from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice));
                    let view = views.iter().rev().nth(age).filter(|_| !is_empty_range(from, to));
                    let Some((plain, gapped)) = view else { continue };
                    let (mut expected, mut found) = (plain.range(from, to), gapped.range(from, to));
                    for is_front in sides {
                        match is_front {
                            true => prop_assert_eq!(found.next(), expected.next()),
                            false => prop_assert_eq!(found.next_back(), expected.next_back()),
                        }
                    }
                }
            }
        }
    }
}
