//! The replication state of a version, and the merge of tags and locks from another region's copy of it.

use crate::id::VersionId;
use crate::object::Version;
use crate::object::guards::Encryption;
use crate::object::lock_history::{LockHistory, is_stronger};
use crate::object::replication_status::{MirrorState, ReplicationStatus};
use crate::rejection::Rejection;
use crate::time::TimeMs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationState {
    pub status: ReplicationStatus,
    /// The ID of the last tag change, which orders changes as IDs order versions. None: the tags were never changed.
    pub tags_changed: Option<VersionId>,
    /// The ID under which its manifest rows are stored, if not its own: one version ID can arrive twice in a shard.
    pub manifest: Option<VersionId>,
    /// Boxed, because few versions have one and every read copies the version.
    pub locks: Option<Box<LockHistory>>,
    pub mirror: MirrorState,
}

impl Version {
    /// The ID under which its manifest rows are stored.
    pub fn manifest_id(&self) -> VersionId {
        self.replication.manifest.unwrap_or(self.id)
    }

    /// Such a version may have an ETag that is no MD5, and yet no `Blob::content_md5`: a region below
    /// command level 23 cannot store that.
    pub fn is_kms_replica(&self) -> bool {
        self.replication.status == ReplicationStatus::Replica
            && matches!(self.attributes.guards.encryption, Some(Encryption::Named { .. }))
    }

    /// Whether another version of the same id is this one.
    pub fn is_same(&self, other: &Self) -> bool {
        let facts = |one: &Self| (one.id, one.null, one.etag, one.size_bytes, one.modified);
        facts(self) == facts(other)
    }

    /// This version with the newer tags and locks of another region's copy. None: that copy has nothing new.
    pub fn merged_with(
        &self,
        other: &Self,
        rule: LockRule,
        now: TimeMs,
    ) -> Result<Option<Self>, Rejection> {
        let mut merged = self.clone();
        let revivals = &mut merged.replication.mirror.revivals;
        *revivals = other.replication.mirror.revivals.max(*revivals);

        if other.replication.tags_changed > self.replication.tags_changed {
            merged.replication.tags_changed = other.replication.tags_changed;
            merged.attributes.tags.clone_from(&other.attributes.tags);
        }

        // No other region can have changed the locks of a version that was never replicated.
        let is_unreplicated = self.replication.status == ReplicationStatus::Unasked;
        let rule = if is_unreplicated { LockRule::Released } else { rule };
        match rule {
            LockRule::Released => merged.take_stronger_locks(other),
            LockRule::WithoutHistory => merged.merge_locks(other, false, now)?,
            LockRule::WithHistory => merged.merge_locks(other, true, now)?,
        }
        Ok((merged != *self).then_some(merged))
    }

    fn take_stronger_locks(&mut self, other: &Self) {
        let guards = &mut self.attributes.guards;
        let theirs = &other.attributes.guards;

        guards.legal_hold |= theirs.legal_hold;
        if let Some(new) = theirs.retention
            && guards.retention.is_none_or(|own| is_stronger(new, own))
        {
            guards.retention = Some(new);
        }
    }
}

/// How the locks of another region's copy are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockRule {
    /// Only stronger locks count, as below command level 22.
    Released,
    /// The sender may have changed a lock without a change ID.
    WithoutHistory,
    WithHistory,
}
