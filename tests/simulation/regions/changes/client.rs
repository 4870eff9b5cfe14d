//! The steps of clients. Locks are set by commands, since they need headers that `s3` does not sign.

use vaultaire_proto::command::changes::{Guard, SetGuard};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::{Operation, Rejection, Response, VersionId};

use super::Script;
use super::journal::Change;
use crate::regions::NAMES;
use crate::s3;

/// COMPLIANCE retention is short, so that it also ends during a run.
pub const COMPLIANCE_MAX_MS: u64 = 3_000;
const GOVERNANCE_MAX_MS: u64 = 3_600_000;

impl Script {
    pub(super) async fn request(&mut self, at: usize) {
        self.steps += 1;
        let key = self.key();
        let versions = self.regions[at].versions(&key).await.remove(&key).unwrap_or_default();
        let has_data = versions.iter().any(|entry| matches!(entry, VersionEntry::Object(_)));

        let change = match (versions.first(), self.dice.below(10)) {
            (None, _) | (_, 0..2) => self.write(at, &key, "PUT").await.map(Change::Put),
            (Some(VersionEntry::Object(_)), 2..6) | (Some(VersionEntry::DeleteMarker(_)), 2) => {
                self.write(at, &key, "DELETE").await.map(Change::Delete)
            }
            (Some(VersionEntry::DeleteMarker(marker)), _) if has_data => {
                self.undelete(at, &key, marker.id).await
            }
            (Some(VersionEntry::DeleteMarker(_)), _) => None,
            (Some(VersionEntry::Object(current)), 6) => self.tag(at, &key, current.id).await,
            (Some(VersionEntry::Object(current)), 7) => {
                let is_on = !current.attributes.guards.legal_hold;
                let is_set = self.guard(at, &key, current.id, Guard::LegalHold(is_on)).await;
                is_set.then_some(Change::Hold(current.id, is_on))
            }
            (Some(VersionEntry::Object(current)), _) => self.retain(at, &key, current.id).await,
        };

        if let Some(change) = change {
            self.record(at, &key, change);
        }
    }

    pub(super) fn record(&mut self, at: usize, key: &str, change: Change) {
        self.world.trace.add(format_args!("{} {key}: {change:?}", NAMES[at]));
        self.journal.record(at, key, self.world.sites[at].now(), change);
    }

    async fn write(&self, at: usize, key: &str, method: &str) -> Option<VersionId> {
        let body = if method == "PUT" { self.steps.to_string() } else { String::new() };
        let id = self.send(at, method, key, "", body).await?;

        Some(VersionId::parse(&id).expect("the answer to a write has a version ID"))
    }

    async fn undelete(&self, at: usize, key: &str, marker: VersionId) -> Option<Change> {
        self.send(at, "DELETE", key, &format!("versionId={marker}"), String::new()).await?;

        Some(Change::Undelete(marker))
    }

    async fn tag(&self, at: usize, key: &str, version: VersionId) -> Option<Change> {
        let tag = format!("<Tag><Key>step</Key><Value>{}</Value></Tag>", self.steps);
        let tags = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");
        self.send(at, "PUT", key, &format!("tagging=&versionId={version}"), tags).await?;

        Some(Change::Tag(version, self.steps.to_string()))
    }

    async fn retain(&self, at: usize, key: &str, version: VersionId) -> Option<Change> {
        let (mode, max_ms) = *self.dice.pick(&[
            (RetentionMode::Compliance, COMPLIANCE_MAX_MS),
            (RetentionMode::Governance, GOVERNANCE_MAX_MS),
        ]);
        let until = self.world.sites[at].now().plus_ms(self.dice.between(100, max_ms));
        let retention = Retention { mode, until };

        let is_set = self.guard(at, key, version, Guard::Retention(Some(retention))).await;
        is_set.then_some(Change::Retain(version, retention))
    }

    /// Returns whether the lock was changed. Active COMPLIANCE retention may prevent that.
    pub(super) async fn guard(&self, at: usize, key: &str, id: VersionId, guard: Guard) -> bool {
        let version = Some(VersionSelector::Id(id));
        let set = |target| {
            Operation::SetGuard(SetGuard { target, version, bypasses_governance: true, guard })
        };

        match self.regions[at].commit(key, set).await {
            Response::Done => true,
            Response::Rejected(Rejection::ObjectLocked) => false,
            other => {
                self.world.fail(format!("{} does not lock {key} {id}: {other:?}", NAMES[at]));
                false
            }
        }
    }

    /// Returns the version ID in the answer. None: the request has failed, and the run with it.
    async fn send(
        &self,
        at: usize,
        method: &str,
        key: &str,
        query: &str,
        body: String,
    ) -> Option<String> {
        let answer = self.regions[at].life().ask(method, key, query, body).await;
        if !answer.status().is_success() {
            self.world.fail(format!("{} refuses {method} {key}?{query}: {answer:?}", NAMES[at]));
            return None;
        }

        Some(s3::header(&answer, "x-amz-version-id").unwrap_or_default().to_owned())
    }
}
