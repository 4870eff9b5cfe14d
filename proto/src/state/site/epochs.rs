//! Ends the epoch of a bucket's replicated entry, when the bucket is deleted or excluded from site replication. An
//! *epoch* is one lifetime of a name. The entry keeps the last state of the ended epoch as its *predecessor*.

use crate::site::entry::{LocalState, SiteEntry};
use crate::site::field;
use crate::site::problem::Problem;
use crate::site::register::Stamp;
use crate::state::context::Context;
use crate::state::rows;
use crate::stored::Stored;

/// Begins the next epoch in which the bucket does not exist.
pub(super) fn end_epoch(entry: &mut SiteEntry, stamp: Stamp) {
    if entry.exists() {
        let last = encoded(entry);
        entry.write(field::PREDECESSOR, stamp, last);
    }
    entry.delete();
}

pub(super) fn encoded(entry: &SiteEntry) -> Vec<u8> {
    let mut last = SiteEntry { local: LocalState::default(), ..entry.clone() };
    last.registers.retain(|register| !field::outlasts_epoch(&register.field));
    last.encode()
}

/// There are several if sites have ended the epoch, or changed the bucket, concurrently.
pub(super) fn predecessors(entry: &SiteEntry) -> Vec<SiteEntry> {
    let values = entry.register(field::PREDECESSOR).into_iter().flat_map(|one| &one.values);
    values.filter_map(|one| SiteEntry::decode(&one.value).ok()).collect()
}

pub(super) fn has_predecessor(entry: &SiteEntry, epoch: u64) -> bool {
    predecessors(entry).iter().any(|last| last.epoch == epoch)
}

/// Records that no local subject belongs to the entry.
pub(super) fn detach(entry: &mut SiteEntry) {
    entry.local.epoch = 0;
    entry.local.is_kept = false;
    entry.local.digests.clear();
}

/// An exclusion advances the epoch to the next multiple of this, which no number of concurrent deletions
/// and creations reaches.
pub(super) const EXCLUSION_STEP: u64 = 1 << 32;

/// Buckets of different owners never share an entry, so no write at one site can affect the other's
/// bucket. The name is excluded, and only an inclusion combines the buckets again.
pub(super) fn separate_owners(context: &Context<'_>, entry: &mut SiteEntry) {
    if entry.exists() && entry.has_conflict(field::OWNER) {
        begin_exclusion(context, entry);
        entry.write(field::OWNERS_DIFFERED, rows::site::stamp(context), field::flag(true));
        detach(entry);
        entry.local.problem = Some(Problem::DifferentOwners);
    }
}

/// The versions of a migrated bucket would sort below those of any bucket that another site has with its
/// name. Only an inclusion compares the two.
pub(super) fn separate_migrated(context: &Context<'_>, entry: &mut SiteEntry) {
    begin_exclusion(context, entry);
    entry.write(field::WAS_MIGRATED, rows::site::stamp(context), field::flag(true));
    detach(entry);
    entry.local.problem = Some(Problem::MigratedName);
}

/// Whether the name was excluded because the sites' buckets have nothing else in common.
pub(super) fn has_unrelated_buckets(entry: &SiteEntry) -> bool {
    entry.is_set(field::OWNERS_DIFFERED) || entry.is_set(field::WAS_MIGRATED)
}

/// An exclusion begins an epoch, so it wins over concurrent changes as a deletion does.
pub(super) fn begin_exclusion(context: &Context<'_>, entry: &mut SiteEntry) {
    end_epoch(entry, rows::site::stamp(context));
    entry.epoch = (entry.epoch / EXCLUSION_STEP).saturating_add(1).saturating_mul(EXCLUSION_STEP);
    entry.write(field::EXCLUDED, rows::site::stamp(context), field::flag(true));
}

pub(super) fn has_missed_exclusion(own: &SiteEntry, incoming: &SiteEntry) -> bool {
    incoming.epoch / EXCLUSION_STEP > own.epoch / EXCLUSION_STEP
}
