//! Distinguishes a role from a deleted one of the same name, in the owners, grants and policies of buckets that sites
//! share. The *epoch* of a name counts its creations and deletions.
//!
//! A role that is created from level 23 on is *distinct*: references to it carry its epoch, and no earlier
//! reference means it. Any other role has kept the grants of its predecessors, as it did at its own site.

use crate::level::EVALUATOR_LEVEL;
use crate::row::role;
use crate::site::entry::SiteEntry;
use crate::site::field;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::rows::site::Referent;
use crate::state::{cluster_status, rows};
use crate::tables::Reader;

/// Also the epoch of every reference to a role that is deleted or not distinct.
pub(super) const FIRST_EPOCH: u64 = 1;

/// Whether all nodes of this site tell roles apart.
pub(super) fn is_enabled(reader: &dyn Reader) -> bool {
    cluster_status::get(reader).command_level >= EVALUATOR_LEVEL
}

/// The role that a user stands for, if this site tells roles apart.
pub(super) fn of_user(reader: &dyn Reader, name: &str) -> Option<Subject> {
    role::of_user(name).filter(|_| is_enabled(reader)).map(|role| SubjectKind::Role.named(role))
}

pub(super) fn is_distinct(entry: &SiteEntry) -> bool {
    let mut creations = entry.register(field::CREATED).into_iter().flat_map(|one| &one.values);
    creations.any(|one| !one.value.is_empty())
}

/// The epoch for a new reference to the local role.
pub(super) fn epoch_of(reader: &dyn Reader, role: &Subject) -> u64 {
    let entry = rows::site::get(reader, role).filter(is_distinct);
    entry.map_or(0, |entry| entry.local.epoch).max(FIRST_EPOCH)
}

/// The user of a deleted role can own buckets, so it is present until a distinct role replaces it.
pub(super) fn referent(reader: &dyn Reader, role: &Subject, epoch: u64) -> Referent {
    let entry = rows::site::get_or_new(reader, role);
    if is_distinct(&entry) || epoch > entry.epoch.max(FIRST_EPOCH) {
        return rows::site::referent(reader, role, epoch);
    }
    Referent::Present
}
