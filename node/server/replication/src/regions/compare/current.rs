//! Compares the current version of a key in two regions, which is what a GET without a version ID returns.

use vaultaire_cluster::error::Error;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::catalog::ListedVersion;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_runtime::admin::{
    CompareRegionsResponse, DifferenceCause, DifferenceKind, ReplicaDifference,
};

use super::{Comparison, difference, facts, is_archived, is_object, lost_key};
use crate::regions::listing::Entry;

/// The newest version or delete marker of one key in each region.
pub(super) struct Current {
    pub key: ObjectKey,
    own: Option<ListedVersion>,
    far: Option<ListedVersion>,
    is_archived_there: bool,
    lost_key: Option<ReplicaDifference>,
}

impl Current {
    pub fn new(key: ObjectKey) -> Self {
        Self { key, own: None, far: None, is_archived_there: false, lost_key: None }
    }

    /// Takes the next versions of the key. The newest come first.
    pub fn see(&mut self, own: Option<&Entry>, far: Option<&Entry>) {
        if self.own.is_none() {
            self.own = own.map(|own| own.listed.clone());
            self.lost_key = own.zip(far).and_then(|(own, far)| lost_key(own, far));
        }
        if self.far.is_none() {
            self.far = far.map(|far| far.listed.clone());
            self.is_archived_there = far.is_some_and(|far| far.is_archived_there);
        }
    }
}

impl Comparison<'_> {
    pub(super) async fn judge_current(
        &self,
        Current { own, far, is_archived_there, lost_key, .. }: Current,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        // Clients cannot tell a deleted key from one that never existed.
        if !own.iter().chain(&far).any(is_object) {
            return Ok(());
        }

        let unequal = match (own, far) {
            (Some(own), Some(far)) if own.entry.id() == far.entry.id() => {
                if facts(&own.entry) != facts(&far.entry) {
                    difference(&own, DifferenceKind::Unequal)
                } else if let Some(lost) = lost_key {
                    // The comparison of the version history reports a local loss, which must not prevent a switchover
                    // to the intact copy.
                    if lost.kind() == DifferenceKind::UndecryptableHere {
                        return Ok(());
                    }
                    lost
                } else if is_archived_there && !is_archived(&own.entry) {
                    let mut archived = difference(&own, DifferenceKind::ArchivedThere);
                    archived.set_cause(DifferenceCause::ArchivedThere);
                    archived
                } else {
                    found.equal_objects += 1;
                    return Ok(());
                }
            }
            (Some(own), Some(far)) if own.entry.id() > far.entry.id() => {
                self.behind(&own, is_object(&far)).await?
            }
            (Some(own), None) => self.behind(&own, false).await?,
            (own, Some(far)) => ahead(&far, own.as_ref().is_some_and(is_object)),
            (None, None) => return Ok(()),
        };
        found.objects.push(unequal);
        Ok(())
    }

    /// The difference if the destination lacks the newest version or delete marker of this region.
    pub(super) async fn behind(
        &self,
        own: &ListedVersion,
        exists_there: bool,
    ) -> Result<ReplicaDifference, Error> {
        let kind = match (is_object(own), exists_there) {
            (false, _) => DifferenceKind::DeletedHere,
            (true, true) => DifferenceKind::OlderThere,
            (true, false) => DifferenceKind::OnlyHere,
        };
        let mut behind = difference(own, kind);
        behind.set_cause(self.cause(own).await?);

        let is_replica = own.entry.replication() == ReplicationStatus::Replica;
        behind.replica_written_ms = is_replica.then(|| own.entry.modified().0);
        Ok(behind)
    }
}

/// The difference if this region lacks the newest version or delete marker of the destination.
fn ahead(far: &ListedVersion, exists_here: bool) -> ReplicaDifference {
    let kind = match (is_object(far), exists_here) {
        (false, _) => DifferenceKind::DeletedThere,
        (true, true) => DifferenceKind::NewerThere,
        (true, false) => DifferenceKind::OnlyThere,
    };
    let is_of_client = far.entry.replication() != ReplicationStatus::Local;
    let written_there_ms = is_of_client.then(|| far.entry.modified().0);
    ReplicaDifference { written_there_ms, ..difference(far, kind) }
}
