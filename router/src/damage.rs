//! Collects the reports of blob copies that a read found damaged or missing, for the repair worker, which checks and
//! replaces them. A report is only a hint: the worker examines the catalog and the stored bytes again.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::Location;

/// The most copies that wait for the repair worker. The scrub finds any others.
const REPORTS_MAX: usize = 10_000;

/// A few refused copies are enough to tell whether a backend still refuses reads.
const REFUSED_PER_BACKEND_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct DamagedCopies {
    reported: Mutex<BTreeSet<Location>>,
    /// The reports that the catalog does not have yet. Repair may get to them much later.
    unrecorded: Mutex<BTreeSet<Location>>,
    /// Whether the repair worker has taken reports that it has not attempted yet.
    is_in_repair: AtomicBool,
    /// The backends with a report that their own node has not been told about.
    suspected: Mutex<BTreeSet<BackendId>>,
    /// The backends whose next scrub is due at once.
    to_scrub: Mutex<BTreeSet<BackendId>>,
    /// Copies that their backend has failed to return, although they may be intact.
    refused: Mutex<BTreeSet<Location>>,
}

impl DamagedCopies {
    /// Reports a copy. Returns whether the report is new.
    pub fn report(&self, copy: Location) -> bool {
        insert_bounded(&self.unrecorded, copy);
        self.suspect(copy.backend);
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

    /// Takes all reports. They stay open until [`Self::set_attempted`].
    pub fn take(&self) -> BTreeSet<Location> {
        let mut reported = self.reported.lock();
        self.is_in_repair.fetch_or(!reported.is_empty(), Ordering::SeqCst);
        std::mem::take(&mut reported)
    }

    /// Repair has made its first attempt for every report that it has taken.
    pub fn set_attempted(&self) {
        self.is_in_repair.store(false, Ordering::SeqCst);
    }

    /// One damaged copy may be the first sign of many.
    pub fn suspect(&self, backend: BackendId) {
        self.suspected.lock().insert(backend);
    }

    pub fn take_suspected(&self) -> BTreeSet<BackendId> {
        std::mem::take(&mut self.suspected.lock())
    }

    pub fn request_scrub(&self, backend: BackendId) {
        self.to_scrub.lock().insert(backend);
    }

    pub fn take_scrub_requests(&self) -> BTreeSet<BackendId> {
        std::mem::take(&mut self.to_scrub.lock())
    }

    pub fn report_refusal(&self, copy: Location) {
        let mut refused = self.refused.lock();
        let of_backend = refused.iter().filter(|one| one.backend == copy.backend).count();

        if of_backend < REFUSED_PER_BACKEND_MAX {
            refused.insert(copy);
        }
    }

    pub fn refused(&self) -> BTreeSet<Location> {
        self.refused.lock().clone()
    }

    pub fn forget_refusal(&self, copy: Location) {
        self.refused.lock().remove(&copy);
    }

    /// Whether a restart would lose a report.
    pub fn has_open_reports(&self) -> bool {
        let reported = self.reported.lock();
        !reported.is_empty() || self.is_in_repair.load(Ordering::SeqCst)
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

    #[test]
    fn a_report_is_open_until_repair_has_attempted_it() {
        let damaged = DamagedCopies::default();
        damaged.report(copy(1));
        assert!(damaged.has_open_reports());

        damaged.take();
        damaged.take();
        assert!(damaged.has_open_reports());

        damaged.set_attempted();
        assert!(!damaged.has_open_reports());
    }
}
