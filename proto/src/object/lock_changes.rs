//! Merges concurrent changes of a retention or a legal hold, made at different sites of a mirrored bucket.
//!
//! A change replaces only the changes that its site had received, so no client lifts a lock that it could
//! not have seen. A lock stays *active* until a change has replaced it, and all active locks protect the version.

use crate::id::{ClusterId, VersionId};
use crate::object::guards::Retention;

/// The most sites whose changes a replica may name. Removed sites keep their place.
pub const SITES_MAX: usize = 256;

/// The last change of a legal hold, or of a retention, at one site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockChange {
    pub site: ClusterId,
    pub id: VersionId,
    /// Whether it has set a lock that no later change has replaced.
    pub is_active: bool,
    pub retention: Option<Retention>,
}

/// A restored cluster may have forgotten its own changes, so each generation counts as another site.
pub(crate) fn site(cluster: ClusterId, generation: u32) -> ClusterId {
    ClusterId((u128::from_be_bytes(cluster.0) ^ u128::from(generation)).to_be_bytes())
}

/// Records a change at this site, which replaces all changes that the site has received.
pub(crate) fn record(changes: &mut Vec<LockChange>, new: LockChange) {
    for change in changes.iter_mut() {
        change.is_active = false;
        change.retention = None;
    }
    merge(changes, &[new]);
}

/// Keeps the last change of each site. The result does not depend on the order of merges.
pub(super) fn merge(changes: &mut Vec<LockChange>, others: &[LockChange]) {
    let age = |change: &LockChange| (change.id, !change.is_active);

    for other in others {
        match changes.iter_mut().find(|own| own.site == other.site) {
            Some(own) if age(other) > age(own) => *own = *other,
            Some(_) => {}
            None => changes.push(*other),
        }
    }
    changes.sort_by_key(|change| change.site.0);
}

/// The active changes. `None`: the `latest` change was made outside the sites, or before they mirrored
/// the bucket, and it decides alone.
pub(crate) fn active(
    changes: &[LockChange],
    latest: Option<VersionId>,
) -> Option<impl Iterator<Item = &LockChange>> {
    let has_latest = changes.iter().any(|change| Some(change.id) == latest);
    has_latest.then(|| changes.iter().filter(|change| change.is_active))
}

/// Whether a lock is active that a site with the `known` changes had not received.
pub(crate) fn has_unknown(
    changes: &[LockChange],
    latest: Option<VersionId>,
    known: &[LockChange],
    is_in_force: impl Fn(&LockChange) -> bool,
) -> bool {
    let is_known = |change: &LockChange| {
        known.iter().any(|one| one.site == change.site && one.id >= change.id)
    };

    active(changes, latest).into_iter().flatten().any(|one| is_in_force(one) && !is_known(one))
}
