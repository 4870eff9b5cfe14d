//! After a recovery, finds the lost versions of versioned buckets: blobs without a catalog row whose content matches no
//! existing version.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::{Body, Version};
use vaultaire_proto::row::{BlobOwner, Versioning};
use vaultaire_proto::{BucketId, BucketName, Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_router::salvage;
use vaultaire_router::salvage::examination::Examination;
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::envelope::{Envelope, WriteKind};

use crate::backends::blob_label;
use crate::data::versions::blobs_of;
use crate::verify::Verifier;
use crate::verify::unknown_blob::UnknownBlob;

const FRESH: Consistency = Consistency::Linearizable;

/// The most matches that are remembered. Further blobs count as not salvaged.
const MATCHES_MAX: usize = 4_000_000;

/// The upload that each recovered multipart version accounts for. Several uploads can have parts in common.
#[derive(Debug, Default)]
pub struct SalvagedVersions(BTreeMap<(BucketId, ObjectKey, VersionId), String>);

impl Verifier {
    pub(super) async fn is_lost_version(
        &mut self,
        unknown: &UnknownBlob,
        examined: &Examination,
    ) -> Result<bool, Error> {
        let label = &examined.attributes;
        let (Some(envelope), Ok(name)) = (label.envelope, BucketName::parse(&label.bucket)) else {
            return Ok(false);
        };
        let Some(bucket) =
            queries::bucket(self.proposer.catalog(), Consistency::Stale, name).await?
        else {
            return Ok(true);
        };

        // An object from before versioning was enabled may have remained as the null version.
        let is_versioned = bucket.versioning == Versioning::Enabled
            || envelope.bucket.is_some_and(|then| then.is_versioned);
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

        let now = self.proposer.clock().now();
        if versions.iter().any(|(_, version)| is_copy_of(version, label, &envelope, now)) {
            return Ok(false);
        }

        let mut md5 = None;
        for (key, listed) in versions {
            if !may_contain(&listed, label, &envelope) || !keeps_lock(&listed, &envelope, now) {
                continue;
            }

            // A listing omits the parts of a large object.
            let owner =
                BlobOwner::Version { bucket: bucket.id, key: key.clone(), version: listed.id };
            let Some(version) =
                blob_label::version_of(self.proposer.catalog(), FRESH, &owner).await?
            else {
                continue;
            };

            let id = (bucket.id, key, version.id);
            let upload = upload_of(label);
            if let Some(upload) = upload
                && !self.may_assign(&id, &version, upload).await
            {
                continue;
            }

            if md5.is_none() {
                md5 = self.content_md5(unknown, examined).await?;
            }
            if md5.is_some_and(|md5| has_md5(&version, md5)) {
                self.salvaged.0.extend(upload.map(|upload| (id, upload.to_owned())));
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the version is from a salvage or another region, and accounts for no other upload.
    async fn may_assign(
        &self,
        id: &(BucketId, ObjectKey, VersionId),
        version: &Version,
        upload: &str,
    ) -> bool {
        if let Some(assigned) = self.salvaged.0.get(id) {
            return assigned == upload;
        }

        let is_replica = version.replication.status == ReplicationStatus::Replica;
        self.salvaged.0.len() < MATCHES_MAX && (is_replica || self.is_from_salvage(version).await)
    }

    /// `None`: the blob cannot be read, and so counts as not salvaged.
    async fn content_md5(
        &self,
        unknown: &UnknownBlob,
        examined: &Examination,
    ) -> Result<Option<[u8; 16]>, Error> {
        let (backend, key) = self.place(unknown.location)?;
        let read = salvage::content_md5(&*backend, &key, unknown.size_bytes, examined).await;
        Ok(read.ok().flatten())
    }

    /// Only the blob's label distinguishes a salvaged version from a client's later upload, and only until the blob
    /// moves.
    async fn is_from_salvage(&self, version: &Version) -> bool {
        let Some(blob) = blobs_of(version).into_iter().next() else { return false };

        for &location in &blob.copies {
            let copy = UnknownBlob { location, size_bytes: blob.size_bytes, awaits_sweep: false };
            if let Ok(examined) = self.examine(&copy).await
                && examined.attributes.envelope.is_some_and(|own| own.write == WriteKind::Salvage)
            {
                return true;
            }
        }
        false
    }
}

pub fn is_locked(label: &BlobAttributes, now: TimeMs) -> bool {
    let Some(envelope) = label.envelope else { return false };
    let guards = envelope.settings.to_attributes().guards;
    guards.legal_hold || guards.retention.is_some_and(|retention| retention.until > now)
}

/// Whether the blob has the stored bytes of the version, or a move has labelled it with that version.
fn is_copy_of(version: &Version, label: &BlobAttributes, envelope: &Envelope, now: TimeMs) -> bool {
    let named = upload_of(label)
        .and_then(|upload| upload.strip_prefix("version "))
        .unwrap_or(&label.version);

    is_equal(version, envelope, now)
        || (version.modified >= envelope.created && named == version.id.to_string())
}

/// The same bytes under a weaker lock do not replace a locked version.
fn keeps_lock(version: &Version, envelope: &Envelope, now: TimeMs) -> bool {
    let wanted = envelope.settings.to_attributes().guards;
    let guards = &version.attributes.guards;

    let keeps_retention = wanted.retention.is_none_or(|wanted| {
        wanted.until <= now || guards.retention.is_some_and(|own| own.covers(wanted))
    });
    keeps_retention && (guards.legal_hold || !wanted.legal_hold)
}

fn may_contain(version: &Version, label: &BlobAttributes, envelope: &Envelope) -> bool {
    if version.modified < envelope.created {
        return false;
    }
    if upload_of(label).is_some() {
        return version.etag.parts > 0;
    }

    label.size_bytes.is_none_or(|size| size == version.size_bytes)
}

/// Whether the version has the blob's stored bytes. Salvage encrypts anew, so this never holds for encrypted content.
pub fn is_equal(version: &Version, envelope: &Envelope, now: TimeMs) -> bool {
    matches!(&version.body, Body::Whole(blob) if envelope.crc64nvme == Some(blob.crc64nvme))
        && keeps_lock(version, envelope, now)
}

/// Whether the version, or one of its parts, has this content.
fn has_md5(version: &Version, md5: [u8; 16]) -> bool {
    match &version.body {
        Body::Whole(blob) => blob.content_md5().unwrap_or(version.etag.md5) == md5,
        Body::Parts(parts) => parts.iter().any(|part| part.content_md5() == md5),
        Body::Manifest { .. } | Body::Original { .. } => false,
    }
}

/// The upload or version that a part belongs to.
fn upload_of(label: &BlobAttributes) -> Option<&str> {
    label.version.strip_prefix("part ")?.split_once(" of ").map(|(_, upload)| upload)
}
