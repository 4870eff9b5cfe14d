//! Finds unknown blobs of versioned buckets whose content no version has.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::object::{Body, Version};
use vaultaire_proto::row::{BlobOwner, Versioning};
use vaultaire_proto::{BucketId, BucketName, Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::envelope::{Envelope, WriteKind};

use crate::backends::blob_label;
use crate::verify::Verifier;
use crate::verify::orphans::UnknownBlob;

const FRESH: Consistency = Consistency::Linearizable;

/// Further blobs count as not salvaged.
const MATCHES_MAX: usize = 4_000_000;

/// Equal for all copies and parts of one version.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ContentId {
    Upload(String),
    Checksum(u64),
    Created(TimeMs),
}

/// Salvage encrypts a content again, so only its size can be compared. Each salvaged version therefore
/// accounts for one content at most.
#[derive(Debug, Default)]
pub struct SalvagedVersions(BTreeMap<(BucketId, ObjectKey, VersionId), ContentId>);

impl Verifier {
    pub(super) async fn is_lost_version(&mut self, label: &BlobAttributes) -> Result<bool, Error> {
        let (Some(envelope), Ok(name)) = (label.envelope, BucketName::parse(&label.bucket)) else {
            return Ok(false);
        };
        let Some(bucket) =
            queries::bucket(self.proposer.catalog(), Consistency::Stale, name).await?
        else {
            return Ok(true);
        };

        let is_versioned = envelope
            .bucket
            .map_or(bucket.versioning == Versioning::Enabled, |then| then.is_versioned);
        if !is_versioned && !is_locked(label, self.proposer.clock().now()) {
            return Ok(false);
        }

        // Salvaged versions are the newest ones, and a key sorts before all others that begin with it.
        let list = ListVersions {
            bucket: bucket.id,
            prefix: label.key.clone(),
            limit: queries::PAGE,
            ..ListVersions::default()
        };
        let page = queries::list_versions(self.proposer.catalog(), FRESH, list).await?;
        let versions = Vec::from_iter(page.items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) if listed.key.as_str() == label.key => {
                Some((listed.key, listed.entry.object()?))
            }
            ListItem::Entry(_) | ListItem::Prefix(_) => None,
        }));
        if versions.iter().any(|(_, version)| is_copy_of(version, label, &envelope)) {
            return Ok(false);
        }

        let content = ContentId::of(label, &envelope);
        for (key, version) in versions {
            if may_contain(&version, label, &envelope)
                && self.assign((bucket.id, key, version.id), &content).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the version accounts for this content.
    async fn assign(
        &mut self,
        id: (BucketId, ObjectKey, VersionId),
        content: &ContentId,
    ) -> Result<bool, Error> {
        if let Some(assigned) = self.salvaged.0.get(&id) {
            return Ok(assigned == content);
        }

        let (bucket, key, version) = id.clone();
        let owner = BlobOwner::Version { bucket, key, version };
        if self.salvaged.0.len() >= MATCHES_MAX || !self.is_from_salvage(&owner).await? {
            return Ok(false);
        }
        self.salvaged.0.insert(id, content.clone());
        Ok(true)
    }

    /// Only a label tells a salvaged version from a client's later upload, and only until its blob moves.
    async fn is_from_salvage(&self, owner: &BlobOwner) -> Result<bool, Error> {
        let version = blob_label::version_of(self.proposer.catalog(), FRESH, owner).await?;
        let first = version.and_then(|version| match version.body {
            Body::Whole(blob) => Some(blob),
            Body::Parts(parts) => parts.first().map(|part| part.blob.clone()),
            Body::Manifest { .. } | Body::Original { .. } => None,
        });
        let Some(blob) = first else { return Ok(false) };

        for location in blob.copies {
            let copy = UnknownBlob { location, size_bytes: blob.size_bytes, awaits_sweep: false };
            if let Ok(examined) = self.examine(&copy).await
                && examined.attributes.envelope.is_some_and(|own| own.write == WriteKind::Salvage)
            {
                return Ok(true);
            }
        }
        Ok(false)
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

/// Whether the blob has the stored bytes of the version, or a move has labelled it with that version.
fn is_copy_of(version: &Version, label: &BlobAttributes, envelope: &Envelope) -> bool {
    let named = upload_of(label)
        .and_then(|upload| upload.strip_prefix("version "))
        .unwrap_or(&label.version);
    let has_checksum =
        matches!(&version.body, Body::Whole(blob) if envelope.crc64nvme == Some(blob.crc64nvme));

    version.modified >= envelope.created && (has_checksum || named == version.id.to_string())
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
