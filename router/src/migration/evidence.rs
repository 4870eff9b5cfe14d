//! Checks the cluster's copy of a migrated object before its *original* in the source bucket is deleted, and reverts
//! to the original if that copy is damaged. The move verified the bytes only on their way in, days earlier.

use futures::TryStreamExt;
use futures::future::BoxFuture;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{OriginalChange, REVERT_LEVEL, VersionsChange};
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Blob, Body, Location, Version, VersionEntry};
use vaultaire_proto::row::history::SourceVersion;
use vaultaire_proto::row::migration::Fingerprint;
use vaultaire_storage::error::Class;

use super::{FRESH, MigratingBucket, Observation};
use crate::body::outgoing;
use crate::body::outgoing::excerpt::Excerpt;
use crate::error::Error;
use crate::lookup::PinnedVersion;

/// The outcome of [`MigratingBucket::check_copy`]. A copy that cannot be examined is an error.
#[derive(Debug)]
pub enum CopyCheck {
    Passed(DeletionEvidence),
    Damaged(DamagedCopy),
    /// The copy exists with its recorded size, but cannot be read without a restore.
    Archived,
    /// A client changed the key during the check.
    Changed,
}

/// Proof that the source bucket's object is not needed: the cluster's copy was just read and matched its
/// checksums, or a client has deleted or replaced the object. Only this module creates it.
#[derive(Debug)]
pub struct DeletionEvidence {
    key: ObjectKey,
    revision: u64,
}

/// Proof that the cluster's copy is missing or corrupt, and not merely unreachable.
#[derive(Debug)]
pub struct DamagedCopy {
    key: ObjectKey,
    revision: u64,
}

impl DeletionEvidence {
    pub(super) fn key(&self) -> &ObjectKey {
        &self.key
    }

    /// Whether the key is unchanged since the check.
    pub(super) fn covers(&self, seen: &Observation) -> bool {
        seen.pending_write_back.as_ref().is_some_and(|row| row.revision == self.revision)
    }
}

impl MigratingBucket {
    /// Reads the whole current object of a key, if the source bucket may hold the same content.
    pub fn check_copy<'a>(&'a self, key: &'a ObjectKey) -> BoxFuture<'a, Result<CopyCheck, Error>> {
        Box::pin(async move {
            let Observation { key, head, pending_write_back, .. } = self.beside(key, None).await?;
            let Some(row) = pending_write_back else { return Ok(CopyCheck::Changed) };
            let revision = row.revision;

            // An object that was copied onto itself counts as replaced, and only its size shows the relation.
            let stale_object_bytes = row.stale_object.map(|stale_object| stale_object.size_bytes);
            let head = head.filter(|head| {
                stale_object_bytes == Some(head.size_bytes) && !has_customer_key(head)
            });
            let Some(head) = head else {
                return Ok(CopyCheck::Passed(DeletionEvidence { key, revision }));
            };

            let version = PinnedVersion::new(self.row.id, &key, &head).find(&self.ctx).await?;
            let Some(version) = version.filter(|version| !version.is_original()) else {
                return Ok(CopyCheck::Changed);
            };

            let now = self.ctx.clock.now();
            if version.archived.as_ref().is_some_and(|archived| !archived.is_readable(now)) {
                return Ok(if self.is_present(&version).await? {
                    CopyCheck::Archived
                } else {
                    CopyCheck::Damaged(DamagedCopy { key, revision })
                });
            }

            if self.is_intact(&key, &version).await? {
                Ok(CopyCheck::Passed(DeletionEvidence { key, revision }))
            } else {
                Ok(CopyCheck::Damaged(DamagedCopy { key, revision }))
            }
        })
    }

    /// The original that a damaged object can revert to. Fails unless it is exactly what was moved.
    pub async fn find_original(&self, damaged: &DamagedCopy) -> Result<Fingerprint, Error> {
        if !queries::knows(&*self.ctx.catalog, REVERT_LEVEL).await? {
            return Err(not_reverted("it can revert to its original once all nodes are upgraded"));
        }

        let seen = self.look(&damaged.key).await?;
        let is_moved =
            seen.is_explained() && seen.pending_write_back.is_some_and(|row| row.is_moved);
        seen.found.filter(|_| is_moved).ok_or_else(|| {
            not_reverted(
                "the source bucket may not have the same content; put it again, or delete it",
            )
        })
    }

    /// Makes the object an original again.
    pub fn revert(&self, damaged: DamagedCopy) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let found = self.find_original(&damaged).await?;
            let DamagedCopy { key, revision } = damaged;
            if !self.change(&key, OriginalChange::Revert { revision, found }).await? {
                return Err(not_reverted("the key is busy"));
            }

            tracing::warn!(bucket = %self.row.name, %key, "a moved object is corrupt and was reverted to its original; move it again");
            Ok(())
        })
    }

    /// Whether the cluster's copy of a moved version is missing or corrupt. An archived one is checked by size.
    pub fn is_damaged<'a>(
        &'a self,
        key: &'a ObjectKey,
        moved: &'a Version,
    ) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let version = PinnedVersion::new(self.row.id, key, moved).find(&self.ctx).await?;
            let Some(version) = version.filter(|version| !version.is_original()) else {
                return Ok(false);
            };

            let now = self.ctx.clock.now();
            if version.archived.as_ref().is_some_and(|archived| !archived.is_readable(now)) {
                return Ok(!self.is_present(&version).await?);
            }
            Ok(!self.is_intact(key, &version).await?)
        })
    }

    /// Fails unless the source bucket still has what a version was moved from.
    pub async fn check_revertible(&self, key: &ObjectKey, moved: &Version) -> Result<(), Error> {
        if self.has_original_of(key, moved).await? {
            return Ok(());
        }
        Err(not_reverted("the source bucket no longer has that version; delete it"))
    }

    /// Whether the source bucket still has what a version was moved from.
    pub async fn has_original_of(&self, key: &ObjectKey, moved: &Version) -> Result<bool, Error> {
        let Some(expected) = SourceVersion::of(&VersionEntry::Object(moved.clone())) else {
            return Ok(false);
        };
        self.has_version(key, &expected).await
    }

    /// Makes a damaged version an original again.
    pub async fn revert_version(&self, key: &ObjectKey, moved: &Version) -> Result<(), Error> {
        let revert = VersionsChange::Revert { version: moved.id };
        if !self.change(key, OriginalChange::Versions(revert)).await? {
            return Err(not_reverted("the key is busy"));
        }

        tracing::warn!(bucket = %self.row.name, %key, "a moved version is corrupt and was reverted to its original; move it again");
        Ok(())
    }

    async fn is_intact(&self, key: &ObjectKey, version: &Version) -> Result<bool, Error> {
        let excerpt = Excerpt::new(self.row.id, key, version.clone(), 0..version.size_bytes)?;
        // The stream compares each blob with its checksum.
        let read = outgoing::stream(&self.ctx, excerpt).try_for_each(|_| futures::future::ok(()));
        let Err(error) = read.await else { return Ok(true) };

        if matches!(error.class(), Class::Missing | Class::Corrupt) || self.is_lost(version).await?
        {
            return Ok(false);
        }
        Err(error.into())
    }

    /// Whether each blob has a copy of its recorded size. An archive allows no better check without a restore.
    async fn is_present(&self, version: &Version) -> Result<bool, Error> {
        if self.is_lost(version).await? {
            return Ok(false);
        }

        for blob in blobs(version) {
            if !self.has_copy(blob).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn has_copy(&self, blob: &Blob) -> Result<bool, Error> {
        let mut outcome = Ok(false);
        for copy in &blob.copies {
            let key = copy.key.backend_key(self.ctx.catalog.cluster().cluster);
            let found = async { self.ctx.registry.get(copy.backend)?.head(&key).await };

            match found.await {
                Ok(info) if info.size_bytes == blob.size_bytes => return Ok(true),
                Err(error) if !error.is_not_found() => outcome = Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        outcome
    }

    /// Whether some blob has copies only on backends that an operator has declared lost.
    async fn is_lost(&self, version: &Version) -> Result<bool, Error> {
        let backends = queries::backends(&*self.ctx.catalog, FRESH).await?;
        let is_gone = |copy: &Location| {
            backends.iter().any(|row| row.id == copy.backend && row.state.is_gone())
        };
        Ok(blobs(version).iter().any(|blob| blob.copies.iter().all(is_gone)))
    }
}

fn blobs(version: &Version) -> Vec<&Blob> {
    match &version.body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.iter().map(|part| &part.blob).collect(),
        Body::Manifest { .. } | Body::Original { .. } => Vec::new(),
    }
}

/// Such an object is never the result of a move, and only its client can read it.
fn has_customer_key(version: &Version) -> bool {
    matches!(version.attributes.guards.encryption, Some(Encryption::Customer(_)))
}

fn not_reverted(why: &str) -> Error {
    Error::slow_down(format!("its copy in the cluster is corrupt, and {why}"))
}
