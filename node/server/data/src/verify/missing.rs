//! Describes a referenced copy that is missing or unusable, and decides whether a blob without a row is identical to
//! it.
//!
//! Anybody can craft an object with the size and the checksum of another, so those prove nothing for an unencrypted
//! blob. Valid proofs are the version in the blob's stored label, the MD5, and for an encrypted blob its salt or its
//! checksum, which no client knows.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_proto::{Catalog, Consistency, TimeMs};
use vaultaire_router::salvage::examination::Examination;
use vaultaire_storage::backend::BlobAttributes;

use crate::backends::blob_check::CopyStatus;
use crate::backends::blob_copy;
use crate::backends::blob_label::{md5_in, version_label, version_of};

const FRESH: Consistency = Consistency::Linearizable;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// Its backend does not have it.
    Absent,
    /// An operator has declared its backend lost or removed it.
    WithBackend,
    /// It is corrupt or unreadable. Only a copy whose bytes were verified may replace it.
    Doubtful,
}

impl Loss {
    pub fn of(status: &CopyStatus, is_backend_lost: bool) -> Option<Self> {
        match status {
            CopyStatus::Missing => Some(Self::Absent),
            _ if is_backend_lost => Some(Self::WithBackend),
            CopyStatus::Intact { .. } => None,
            CopyStatus::WrongSize { .. }
            | CopyStatus::WrongChecksum { .. }
            | CopyStatus::Unreadable { .. }
            | CopyStatus::NoAnswer { .. }
            | CopyStatus::NotAsked { .. } => Some(Self::Doubtful),
        }
    }
}

pub(super) struct MissingCopy {
    pub copy: Location,
    pub loss: Loss,
    pub blob: Blob,
    /// The MD5 of the client's bytes, unless they are encrypted.
    pub md5: Option<[u8; 16]>,
    /// The version in the label of a moved copy.
    label: Option<String>,
    /// The time in the envelope of a moved copy.
    created: Option<TimeMs>,
    bucket: String,
    key: String,
}

impl MissingCopy {
    /// Returns `None` if nothing needs the copy any more.
    pub async fn describe(
        catalog: &dyn Catalog,
        copy: Location,
        loss: Loss,
    ) -> Result<Option<Self>, Error> {
        let Some(row) = queries::blob_row(catalog, FRESH, copy).await? else { return Ok(None) };
        let BlobState::Live(owner) = row.state else { return Ok(None) };
        let Some(blob) = queries::blob_of(catalog, FRESH, copy.key.shard, copy).await? else {
            return Ok(None);
        };

        let version = version_of(catalog, FRESH, &owner).await?;
        let label = version.as_ref().map(|version| version_label(version, copy));
        let created = version.as_ref().map(|version| version.modified);
        let bucket = queries::bucket_by_id(catalog, Consistency::Stale, owner.bucket()).await?;
        let BlobAttributes { bucket, key, .. } = blob_copy::attributes(&owner, bucket.as_ref());

        let md5 = match owner {
            BlobOwner::Version { .. } => version.and_then(|version| md5_in(&version, copy)),
            BlobOwner::Part { bucket, key, upload, number } => {
                let after = number.saturating_sub(1);
                let found = queries::parts(catalog, FRESH, bucket, key, upload, after, 1).await?;
                found.and_then(|(_, parts)| Some(parts.first()?.part.md5))
            }
        };

        let md5 = md5.filter(|_| blob.blob_encryption.is_none());
        Ok(Some(Self { copy, loss, blob, md5, label, created, bucket, key }))
    }

    /// Whether an examined blob of the same size is this one. `None`: its bytes must be read to decide.
    pub fn is(&self, found: &Examination) -> Option<bool> {
        if found.crc64nvme().is_some_and(|checksum| checksum != self.blob.crc64nvme) {
            return Some(false);
        }
        if self.label.as_ref() == Some(&found.attributes.version) {
            return Some(true);
        }
        if self.is_other_object(&found.attributes) {
            return Some(false);
        }

        let blob_encryption = self.blob.blob_encryption.as_ref()?;
        match (&found.header, found.attributes.envelope) {
            (Some(header), _) => Some(header.salt == blob_encryption.salt),
            (None, Some(envelope)) if envelope.crc64nvme.is_some() => Some(envelope.is_encrypted),
            (None, _) => found.obstacle.is_none().then_some(false),
        }
    }

    /// The result of a rename has the same bytes, and must be salvaged under its own name.
    fn is_other_object(&self, found: &BlobAttributes) -> bool {
        let has_other_name = found.bucket != self.bucket || found.key != self.key;
        let has_other_time = found.envelope.is_some_and(|own| Some(own.created) != self.created);
        !found.key.is_empty() && has_other_name && has_other_time
    }
}
