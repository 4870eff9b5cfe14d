//! Finds unknown blobs of versioned buckets whose content no version has.

use std::collections::BTreeMap;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::object::{Body, Version};
use vaultaire_proto::row::Versioning;
use vaultaire_proto::{BucketId, BucketName, Consistency, TimeMs, VersionId};
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::envelope::Envelope;

/// Further blobs count as not salvaged.
const MATCHES_MAX: usize = 4_000_000;

/// Equal for all copies and parts of one version.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ContentId {
    Upload(String),
    Checksum(u64),
    Created(TimeMs),
}

/// Salvage encrypts a content again, so only its size can be compared. Each version therefore accounts
/// for one content at most.
#[derive(Debug, Default)]
pub struct LostVersions {
    matches: BTreeMap<(BucketId, VersionId), ContentId>,
}

impl LostVersions {
    pub async fn is_unsalvaged(
        &mut self,
        proposer: &Proposer,
        label: &BlobAttributes,
    ) -> Result<bool, Error> {
        let Some(envelope) = label.envelope else { return Ok(false) };

        let catalog = proposer.catalog();
        let Ok(name) = BucketName::parse(&label.bucket) else { return Ok(false) };
        let Some(bucket) = queries::bucket(catalog, Consistency::Stale, name).await? else {
            return Ok(true);
        };

        if bucket.versioning != Versioning::Enabled && !is_locked(label, proposer.clock().now()) {
            return Ok(false);
        }

        // Salvaged versions are the newest ones, and a key sorts before all others that begin with it.
        let list = ListVersions {
            bucket: bucket.id,
            prefix: label.key.clone(),
            limit: queries::PAGE,
            ..ListVersions::default()
        };
        let page = queries::list_versions(catalog, Consistency::Linearizable, list).await?;
        let versions = page.items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) if listed.key.as_str() == label.key => listed.entry.object(),
            ListItem::Entry(_) | ListItem::Prefix(_) => None,
        });

        let content = ContentId::of(label, &envelope);
        let mut candidates = versions.filter(|version| may_contain(version, label, &envelope));
        Ok(!candidates.any(|version| self.assign((bucket.id, version.id), &content)))
    }

    /// Returns whether the version accounts for this content.
    fn assign(&mut self, version: (BucketId, VersionId), content: &ContentId) -> bool {
        if self.matches.len() < MATCHES_MAX {
            self.matches.entry(version).or_insert_with(|| content.clone());
        }
        self.matches.get(&version) == Some(content)
    }
}

impl ContentId {
    fn of(label: &BlobAttributes, envelope: &Envelope) -> Self {
        match (upload_of(label), envelope.crc64nvme) {
            (Some(upload), _) => Self::Upload(upload.to_owned()),
            (None, Some(checksum)) => Self::Checksum(checksum),
            (None, None) => Self::Created(envelope.created),
        }
    }
}

pub fn is_locked(label: &BlobAttributes, now: TimeMs) -> bool {
    let Some(envelope) = label.envelope else { return false };
    let guards = envelope.settings.to_attributes().guards;
    guards.legal_hold || guards.retention.is_some_and(|retention| retention.until > now)
}

fn may_contain(version: &Version, label: &BlobAttributes, envelope: &Envelope) -> bool {
    if version.modified < envelope.created {
        return false;
    }
    if upload_of(label).is_some() {
        return version.etag.parts > 0;
    }

    let is_plain = |envelope: &Envelope| !envelope.is_encrypted && !envelope.is_compressed;
    match (&version.body, envelope.crc64nvme) {
        (Body::Whole(blob), Some(checksum))
            if is_plain(envelope) && is_plain(&Envelope::of(blob, version.modified)) =>
        {
            blob.crc64nvme == checksum
        }
        _ => label.size_bytes.is_none_or(|size| size == version.size_bytes),
    }
}

/// The upload or version that a part belongs to.
fn upload_of(label: &BlobAttributes) -> Option<&str> {
    label.version.strip_prefix("part ")?.split_once(" of ").map(|(_, upload)| upload)
}
