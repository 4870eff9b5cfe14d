//! Merges the Object Lock retention and legal hold of a version between regions.
//!
//! Each change has an ID, and the latest one wins in all regions. The exception is COMPLIANCE
//! retention that was still active at the time of the latest change: the longest such retention
//! wins. Both rules compare only stored values, so the order of arrival does not matter.
//!
//! Sites that mirror a bucket also keep concurrent locks, by the rules of [`lock_changes`].

use crate::id::VersionId;
use crate::object::Version;
use crate::object::guards::{Retention, RetentionMode};
use crate::object::lock_changes::{self, LockChange};
use crate::object::replication_status::ReplicationStatus;
use crate::rejection::Rejection;
use crate::time::TimeMs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockHistory {
    /// None: it is unchanged, or was changed below command level 22.
    pub retention_changed: Option<VersionId>,
    pub hold_changed: Option<VersionId>,
    /// This region's default retention, which a replica without a retention received. It stays local.
    pub local_retention: Option<Retention>,
    /// The retention that other regions know. Only set together with `local_retention`.
    pub shared_retention: Option<Retention>,
    pub hold_changes: Vec<LockChange>,
    pub retention_changes: Vec<LockChange>,
}

impl LockHistory {
    /// Whether it has fields of command level 23.
    pub fn has_site_changes(&self) -> bool {
        !self.hold_changes.is_empty() || !self.retention_changes.is_empty()
    }

    /// The retentions that sites have set and not replaced. `None`: the latest change decides alone.
    fn site_retentions(&self) -> Option<Vec<Retention>> {
        let active = lock_changes::active(&self.retention_changes, self.retention_changed)?;
        Some(active.filter_map(|change| change.retention).collect())
    }
}

/// A lock and its last change.
type Changed<T> = (T, Option<VersionId>);

impl Version {
    pub fn lock_history(&self) -> LockHistory {
        self.replication.locks.as_deref().cloned().unwrap_or_default()
    }

    pub fn set_lock_history(&mut self, history: LockHistory) {
        self.replication.locks = (history != LockHistory::default()).then(|| Box::new(history));
    }

    /// The retention without this region's default.
    pub fn shared_retention(&self) -> Option<Retention> {
        let history = self.lock_history();
        match history.local_retention {
            Some(_) => history.shared_retention,
            None => self.attributes.guards.retention,
        }
    }

    /// Whether the version has a legal hold or an unexpired retention that its replicas get too.
    pub fn has_shared_lock(&self, now: TimeMs) -> bool {
        let is_retained = self.shared_retention().is_some_and(|retention| retention.until > now);
        is_retained || self.attributes.guards.legal_hold
    }

    /// All retentions that protect the version. Clients see only one of them.
    pub fn retentions(&self) -> impl Iterator<Item = Retention> + use<> {
        let history = self.lock_history();
        [self.attributes.guards.retention, history.local_retention, history.shared_retention]
            .into_iter()
            .flatten()
            .chain(history.site_retentions().unwrap_or_default())
    }

    /// The end of the longest retention that other regions know.
    pub fn shared_retention_end(&self) -> Option<TimeMs> {
        let of_sites = self.lock_history().site_retentions().unwrap_or_default();
        of_sites.into_iter().chain(self.shared_retention()).map(|one| one.until).max()
    }

    pub fn shared_compliance_end(&self) -> Option<TimeMs> {
        compliance_until(self.shared_retention())
    }

    /// Only a site may name the changes of sites.
    pub fn strip_site_changes(&mut self) {
        self.set_lock_history(LockHistory {
            hold_changes: Vec::new(),
            retention_changes: Vec::new(),
            ..self.lock_history()
        });
    }

    /// Whether a migrated version needs the legal hold that it has in the source bucket. If a client has released the
    /// hold here, it stays released.
    pub fn lacks_source_hold(&self, is_held_at_source: bool) -> bool {
        is_held_at_source
            && !self.attributes.guards.legal_hold
            && self.lock_history().hold_changed.is_none()
    }

    /// The same for a retention. No client can have shortened one in the mode COMPLIANCE.
    pub fn lacks_source_retention(&self, at_source: Retention, now: TimeMs) -> bool {
        let is_covered = self.attributes.guards.retention.is_some_and(|own| own.covers(at_source));
        let is_bypassed = at_source.mode == RetentionMode::Governance
            && self.lock_history().retention_changed.is_some();
        at_source.until > now && !is_covered && !is_bypassed
    }

    /// Removes this region's default retention, for another region.
    pub fn strip_local_retention(&mut self) {
        self.attributes.guards.retention = self.shared_retention();
        let history = self.lock_history();
        self.set_lock_history(LockHistory {
            local_retention: None,
            shared_retention: None,
            ..history
        });
    }

    /// Whether it lacks a legal hold or some active retention that `former` has.
    pub(crate) fn has_weaker_locks_than(&self, former: &Self, now: TimeMs) -> bool {
        let is_lifted = former.attributes.guards.legal_hold && !self.attributes.guards.legal_hold;
        is_lifted || self.has_shorter_retention_than(former, now)
    }

    pub fn has_shorter_retention_than(&self, former: &Self, now: TimeMs) -> bool {
        let active = former.shared_retention().filter(|retention| retention.until > now);
        active.is_some_and(|active| {
            self.shared_retention().is_none_or(|new| !is_stronger(new, active))
        })
    }

    /// Takes newer locks from another region's copy. Without `has_history`, the sender may have
    /// changed a lock without recording it, so the stronger lock wins.
    ///
    /// Fails if COMPLIANCE retention has ended by the sender's clock, but not by this region's.
    pub(super) fn merge_locks(
        &mut self,
        other: &Self,
        has_history: bool,
        now: TimeMs,
    ) -> Result<(), Rejection> {
        let mut history = self.lock_history();
        let theirs = other.lock_history();

        // A replica that an earlier release stored may have its region's default as its own retention.
        let is_original = other.replication.status != ReplicationStatus::Replica;
        let counts = |own: Option<VersionId>, sent: Option<VersionId>| {
            sent.is_some() || !has_history || own.is_none() && is_original
        };

        if counts(history.hold_changed, theirs.hold_changed) {
            let own = (self.attributes.guards.legal_hold, history.hold_changed);
            let sent = (other.attributes.guards.legal_hold, theirs.hold_changed);
            self.attributes.guards.legal_hold = merge_hold(own, sent);
            history.hold_changed = own.1.max(sent.1);

            lock_changes::merge(&mut history.hold_changes, &theirs.hold_changes);
            if let Some(mut active) =
                lock_changes::active(&history.hold_changes, history.hold_changed)
                && sent.1.is_some()
            {
                self.attributes.guards.legal_hold = active.next().is_some();
            }
        }

        if counts(history.retention_changed, theirs.retention_changed) {
            let own = (self.shared_retention(), history.retention_changed);
            let sent = (other.attributes.guards.retention, theirs.retention_changed);
            history.retention_changed = own.1.max(sent.1);
            lock_changes::merge(&mut history.retention_changes, &theirs.retention_changes);

            let shared = merge_retention(own, sent, history.site_retentions(), now);
            if compliance_until(shared) < compliance_until(own.0).filter(|until| *until > now) {
                return Err(Rejection::ObjectLocked);
            }

            if shared != own.0 {
                history.shared_retention = shared.filter(|_| history.local_retention.is_some());
                self.attributes.guards.retention = shown(history.local_retention, shared, now);
            }
        }

        self.set_lock_history(history);
        Ok(())
    }
}

/// Whether change IDs decide. Otherwise the stronger lock wins.
fn is_ordered(own: Option<VersionId>, sent: Option<VersionId>) -> bool {
    sent.is_some() && sent != own
}

fn merge_hold(own: Changed<bool>, sent: Changed<bool>) -> bool {
    if !is_ordered(own.1, sent.1) {
        return own.0 || sent.0;
    }
    if sent.1 > own.1 { sent.0 } else { own.0 }
}

fn merge_retention(
    own: Changed<Option<Retention>>,
    sent: Changed<Option<Retention>>,
    of_sites: Option<Vec<Retention>>,
    now: TimeMs,
) -> Option<Retention> {
    let changed_at = own.1.max(sent.1).and_then(VersionId::time).unwrap_or(now);
    let compliance = compliance_until(own.0).max(compliance_until(sent.0));
    let compliance = compliance.filter(|until| *until > changed_at);

    if sent.1.is_none() {
        // Without the time of the change, only a retention that is active here can be protected.
        let is_expired = own.0.is_none_or(|own| own.until <= now);
        let is_longer = sent.0.map(|one| one.until) > own.0.map(|one| one.until);
        let is_stronger = own.0.zip(sent.0).is_some_and(|(own, sent)| is_stronger(sent, own));
        return if is_stronger || is_expired && is_longer { sent.0 } else { own.0 };
    }

    if let Some(until) = compliance {
        return Some(Retention { mode: RetentionMode::Compliance, until });
    }
    if let Some(active) = of_sites {
        return active.into_iter().max_by_key(|one| one.until);
    }
    if !is_ordered(own.1, sent.1) {
        return [own.0, sent.0].into_iter().flatten().max_by_key(|one| one.until);
    }
    if sent.1 > own.1 { sent.0 } else { own.0 }
}

pub(super) fn is_stronger(new: Retention, former: Retention) -> bool {
    new.until >= former.until
        && (new.mode == RetentionMode::Compliance || former.mode == RetentionMode::Governance)
}

fn compliance_until(retention: Option<Retention>) -> Option<TimeMs> {
    retention.filter(|one| one.mode == RetentionMode::Compliance).map(|one| one.until)
}

/// The retention that clients see: active COMPLIANCE retention first, then the longer one.
fn shown(local: Option<Retention>, shared: Option<Retention>, now: TimeMs) -> Option<Retention> {
    let strength =
        |one: &Retention| (one.mode == RetentionMode::Compliance && one.until > now, one.until);
    [local, shared].into_iter().flatten().max_by_key(strength)
}
