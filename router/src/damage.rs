//! Copies that a read found damaged or missing. Requests report them, and the repair worker checks
//! and replaces them. A report is only a hint: whoever takes it looks at the rows and the bytes again.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use vaultaire_proto::object::Location;

/// The most copies that wait for the repair worker. A scrub finds what is beyond.
const REPORTS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct DamagedCopies {
    reported: Mutex<BTreeSet<Location>>,
    /// The reports that the catalog does not have yet. Repair may get to them much later.
    unrecorded: Mutex<BTreeSet<Location>>,
}

impl DamagedCopies {
    /// Reports a copy. Returns whether it is news.
    pub fn report(&self, copy: Location) -> bool {
        insert_bounded(&self.unrecorded, copy);
        self.request_repair(copy)
    }

    /// Like [`Self::report`], for a copy that garbage collection already distrusts.
    pub fn request_repair(&self, copy: Location) -> bool {
        insert_bounded(&self.reported, copy)
    }

    pub fn unrecorded(&self) -> BTreeSet<Location> {
        self.unrecorded.lock().clone()
    }

    pub fn is_unrecorded(&self, copy: Location) -> bool {
        self.unrecorded.lock().contains(&copy)
    }

    pub fn set_recorded(&self, copy: Location) {
        self.unrecorded.lock().remove(&copy);
    }

    /// Whether a copy was reported, and the repair worker has not taken it yet.
    pub fn is_reported(&self, copy: Location) -> bool {
        self.reported.lock().contains(&copy)
    }

    /// Takes all reports.
    pub fn take(&self) -> BTreeSet<Location> {
        std::mem::take(&mut self.reported.lock())
    }
}

fn insert_bounded(reports: &Mutex<BTreeSet<Location>>, copy: Location) -> bool {
    let mut reports = reports.lock();
    reports.len() < REPORTS_MAX && reports.insert(copy)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::{BackendId, BlobKey, EpochId, GroupId, NodeId};

    use super::*;

    fn copy(seq: u64) -> Location {
        let key = BlobKey {
            generation: 0,
            shard: GroupId(1),
            node: NodeId(1),
            epoch: EpochId(1),
            seq,
            form: BlobForm::Single,
        };
        Location { backend: BackendId(1), key }
    }

    #[test]
    fn a_copy_is_reported_once_until_it_is_taken_and_reports_are_bounded() {
        let damaged = DamagedCopies::default();
        assert!(damaged.report(copy(1)));
        assert!(!damaged.report(copy(1)));
        assert_eq!(damaged.take(), BTreeSet::from([copy(1)]));
        for seq in 0..REPORTS_MAX as u64 {
            assert!(damaged.report(copy(seq)));
        }
        assert!(!damaged.report(copy(u64::MAX)));
        assert_eq!(damaged.take().len(), REPORTS_MAX);
    }
}
