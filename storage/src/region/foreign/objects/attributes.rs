//! Changes the tags and the lock of an object at a third-party S3 service. A lock only ever gets stronger.

use bytes::Bytes;
use http::{HeaderMap, Method};
use quick_xml::escape::escape;
use vaultaire_proto::TimeMs;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::{Retention, RetentionMode};

use super::{RemoteKey, document};
use crate::region::RegionError;
use crate::region::foreign::Call;
use crate::region::foreign::description::{RemoteObject, mode_text, set, time_text};

const BYPASS: &str = "x-amz-bypass-governance-retention";
/// The error codes with which AWS and MinIO protect a retention.
const RETAINED: [&str; 2] = ["AccessDenied", "InvalidRequest"];

impl RemoteKey<'_> {
    /// Updates a replica to the version's current tags, and to its Object Lock settings where those are stronger.
    pub async fn update(
        &self,
        far: &RemoteObject,
        version: &Version,
        now: TimeMs,
    ) -> Result<(), RegionError> {
        let locked = self.lock(far, version, now).await;
        let tagged = self.tag(far, version).await;
        locked.and(tagged)
    }

    /// Each part needs its own permission and protects the data by itself, so a failure of one does not skip the other.
    pub async fn lock(
        &self,
        far: &RemoteObject,
        version: &Version,
        now: TimeMs,
    ) -> Result<(), RegionError> {
        let held = self.hold(far, version).await;
        let retained = self.retain(far, version, now).await;
        held.and(retained)
    }

    async fn tag(&self, far: &RemoteObject, version: &Version) -> Result<(), RegionError> {
        if !self.store.needs_tags_of(version) {
            return Ok(());
        }

        let tag = |(key, value): &(String, String)| {
            format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value))
        };
        let tags: String = version.attributes.tags.iter().map(tag).collect();
        let request = document("Tagging", &format!("<TagSet>{tags}</TagSet>"))?;
        self.put_document(far, "tagging", request).await
    }

    async fn hold(&self, far: &RemoteObject, version: &Version) -> Result<(), RegionError> {
        if far.legal_hold || !version.attributes.guards.legal_hold {
            return Ok(());
        }

        self.put_document(far, "legal-hold", document("LegalHold", "<Status>ON</Status>")?).await
    }

    async fn retain(
        &self,
        far: &RemoteObject,
        version: &Version,
        now: TimeMs,
    ) -> Result<(), RegionError> {
        let is_active = |retention: &Retention| retention.until > now;
        let Some(ours) = version.shared_retention().filter(is_active) else { return Ok(()) };
        let theirs = far.retention.filter(is_active);
        let wanted = theirs.map_or(ours, |theirs| strongest(ours, theirs));
        if Some(wanted) == theirs {
            return Ok(());
        }

        let mode = mode_text(wanted.mode);
        let until = time_text(wanted.until);
        let inner = format!("<Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate>");
        let (mut headers, body) = document("Retention", &inner)?;
        let plain = self.put_document(far, "retention", (headers.clone(), body.clone())).await;

        // Some stores want the bypass header for any change of mode, even from GOVERNANCE to COMPLIANCE.
        let raises_mode = theirs.is_some_and(|theirs| theirs.mode != wanted.mode);
        let is_refused = matches!(&plain, Err(RegionError::Refused { code, .. }) if RETAINED.contains(&code.as_str()));
        if !raises_mode || !is_refused || !self.has_same_retention(far).await? {
            return plain;
        }

        set(&mut headers, BYPASS, "true")?;
        self.put_document(far, "retention", (headers, body)).await
    }

    /// A refusal may also mean that another client has extended the retention, which a bypass would undo.
    async fn has_same_retention(&self, far: &RemoteObject) -> Result<bool, RegionError> {
        let fresh = match &far.version {
            Some(id) => self.head_version(id.clone()).await?,
            None => self.head().await?,
        };
        Ok(fresh.is_some_and(|fresh| fresh.retention == far.retention))
    }

    /// The store's version ID keeps a delayed request from changing a newer version.
    async fn put_document(
        &self,
        far: &RemoteObject,
        resource: &str,
        (headers, document): (HeaderMap, Bytes),
    ) -> Result<(), RegionError> {
        let version = far.version.as_deref().map(|id| ("versionId", id));
        let query: Vec<_> = std::iter::once((resource, "")).chain(version).collect();
        self.call(Call { method: Method::PUT, query: &query, headers, document, payload: None })
            .await
            .map(drop)
    }
}

/// The later date with the stricter mode.
fn strongest(ours: Retention, theirs: Retention) -> Retention {
    let mode = match theirs.mode {
        RetentionMode::Compliance => theirs.mode,
        RetentionMode::Governance => ours.mode,
    };
    Retention { mode, until: ours.until.max(theirs.until) }
}
