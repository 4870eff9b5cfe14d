//! Changes one key in a migration's source bucket: deletes the stale object there, or writes the cluster's object
//! back for a rollback. Each change reads the key first, commits a *claim* that reserves the key for this worker,
//! and sends the observed state as its condition. So it conflicts neither with an out-of-band write nor with a late
//! request of another worker.

use std::time::Duration;

use futures::future::{self, BoxFuture};
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, StatusCode};
use tokio::time::Instant;
use vaultaire_proto::command::migration::{CLAIM_MS_MIN, Occasion, OriginalChange};
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Body, Checksum, ChecksumAlgorithm, Version};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::migration::{Fingerprint, MigrationTerms};
use vaultaire_proto::row::named_key;
use vaultaire_proto::state::upload::unencrypted_etag;
use vaultaire_proto::{ETag, ObjectKey};
use vaultaire_storage::provider::Provider;
use vaultaire_storage::region::foreign::description;
use vaultaire_storage::source_bucket::listing;
use vaultaire_storage::source_bucket::tags::Original;
use vaultaire_storage::source_bucket::writes::{Content, Expected};

use super::evidence::DeletionEvidence;
use super::{MigratingBucket, Observation, failure};
use crate::checksum;
use crate::encryption::{ALGORITHM, KMS_KEY};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::PinnedVersion;
use crate::reader::ObjectReader;

/// A DELETE is sent within this time after its claim was requested, so that it arrives before the claim expires.
const DELETE_WITHIN: Duration = Duration::from_millis(CLAIM_MS_MIN / 2);

const CLASS: &str = "x-amz-storage-class";

/// A key that this worker alone may change at the source bucket.
struct Claim<'a> {
    bucket: &'a MigratingBucket,
    object: Original<'a>,
    terms: MigrationTerms,
    seen: &'a Observation,
    revision: u64,
    began: Instant,
}

impl MigratingBucket {
    /// Deletes the stale object of a key in the source bucket. False: the key is busy or has changed.
    pub fn delete_remains(
        &self,
        evidence: DeletionEvidence,
        terms: MigrationTerms,
    ) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async move {
            let seen = self.look_cheaply(evidence.key()).await?;
            if !evidence.covers(&seen) {
                return Ok(false);
            }

            let Some(claim) = self.claim(&seen, terms, None).await? else { return Ok(false) };
            let outcome = claim.delete().await;
            claim.release(outcome.map(|()| None), None).await
        })
    }

    /// Writes the current object of a key to the source bucket, which serves it from then on. False: the key is
    /// busy or has changed.
    pub fn write_back<'a>(
        &'a self,
        key: &'a ObjectKey,
        terms: MigrationTerms,
    ) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let seen = self.look(key).await?;
            let Some(head) = &seen.head else { return Ok(false) };

            if let Some(why) = self.obstacle(&seen).await? {
                return Err(unfit(why));
            }

            let Some(returning) = self.etag_at_source(key, head).await? else { return Ok(false) };
            let Some(claim) = self.claim(&seen, terms, Some(returning)).await? else {
                return Ok(false);
            };
            let is_moved = seen.pending_write_back.as_ref().is_some_and(|row| row.is_moved);
            let outcome = match seen.found.is_some() && (is_moved || head.is_original()) {
                true => claim.retag(head).await,
                false => claim.write(head).boxed().await,
            };

            // The cluster then keeps serving its own object.
            if outcome.is_ok() && claim.lacks_redirect(head).await? {
                claim.release(outcome, None).await?;
                return Err(unfit("the source does not store its website redirect".to_owned()));
            }
            claim.release(outcome, Some(head)).await
        })
    }

    /// The ETag that the source bucket will give the object. None: the object was replaced meanwhile.
    async fn etag_at_source(&self, key: &ObjectKey, head: &Version) -> Result<Option<ETag>, Error> {
        if !matches!(head.body, Body::Manifest { .. }) {
            return Ok(Some(unencrypted_etag(head)));
        }

        let with_parts = PinnedVersion::new(self.row.id, key, head).find(&self.ctx).await?;
        Ok(with_parts.as_ref().map(unencrypted_etag))
    }

    /// A HEAD costs a twelfth of a listing, and suffices if it shows the expected object.
    async fn look_cheaply(&self, key: &ObjectKey) -> Result<Observation, Error> {
        if self.key_at_source(key).await? != *key {
            return self.look(key).await;
        }

        let rows = self.beside(key, None).await?;
        let found = match self.original(key) {
            Ok(object) => object.head().await.ok().flatten().and_then(|head| head.fingerprint()),
            Err(_) => None,
        };
        let seen = Observation { found, ..rows };
        if seen.found.is_some() && seen.is_explained() { Ok(seen) } else { self.look(key).await }
    }

    async fn claim<'a>(
        &'a self,
        seen: &'a Observation,
        terms: MigrationTerms,
        returning: Option<ETag>,
    ) -> Result<Option<Claim<'a>>, Error> {
        let Some(revision) = seen.pending_write_back.as_ref().map(|row| row.revision) else {
            return Ok(None);
        };
        if !seen.is_explained() {
            return self.commit_observation(seen, Occasion::Doubt).await.map(|_| None);
        }
        let (began, change) = (
            Instant::now(),
            OriginalChange::Claim { revision, found: seen.found.clone(), returning },
        );
        // If neither side has an object, this command itself ends the pending write-back.
        if !self.change(&seen.key, change).await? || seen.found.is_none() && seen.head.is_none() {
            return Ok(None);
        }
        Ok(Some(Claim {
            bucket: self,
            object: self.original(&seen.key)?,
            terms,
            seen,
            revision,
            began,
        }))
    }
}

impl Claim<'_> {
    async fn delete(&self) -> Result<(), Error> {
        if self.seen.found.is_none() {
            return Ok(());
        }
        let expected = self.condition(self.terms.checks_deletions).await?;
        let expected = if planted::is(PlantedFault::SourceDeletedBlindly) {
            Expected::Anything
        } else {
            expected
        };
        if self.began.elapsed() > DELETE_WITHIN {
            return Err(Error::new(Code::PreconditionFailed));
        }
        self.object.delete(expected).await.map_err(failure)
    }

    /// If the store does not enforce conditions, a last read of the key replaces them.
    async fn condition(&self, is_checked: bool) -> Result<Expected, Error> {
        let etag = self.seen.found.as_ref().map(|found| found.etag);
        match is_checked {
            true => Ok(etag.map_or(Expected::Nothing, Expected::Object)),
            false if self.find().await?.map(|found| found.etag) == etag => Ok(Expected::Anything),
            false => Err(Error::new(Code::PreconditionFailed)),
        }
    }

    async fn find(&self) -> Result<Option<Fingerprint>, Error> {
        // A failure of this listing says nothing about an earlier request, so it counts as an unknown outcome.
        listing::find(self.object.client, self.object.key)
            .await
            .map_err(|error| unknown(&failure(error)))
    }

    /// Some stores, such as MinIO, accept the header and drop it.
    async fn lacks_redirect(&self, sent: &Version) -> Result<bool, Error> {
        if sent.attributes.headers.website_redirect.is_none() {
            return Ok(false);
        }

        let stored = self.object.head().await.map_err(failure)?;
        Ok(!stored.is_some_and(|stored| stored.has_redirect()))
    }

    /// MinIO evaluates no condition on an object with SSE-C, and without the key a HEAD fails in the same way.
    async fn can_check_write(&self) -> bool {
        let is_minio = self.object.client.capabilities().provider == Provider::Minio;
        let has_customer_key = is_minio
            && self.seen.found.is_some()
            && self
                .object
                .head()
                .await
                .is_err_and(|error| error.has_status(StatusCode::BAD_REQUEST));

        self.terms.checks_writes && !has_customer_key
    }

    /// Writes back only the tags, since the source bucket still has the bytes.
    async fn retag(&self, head: &Version) -> Result<Option<Fingerprint>, Error> {
        let tags = match self.object.tags().await {
            Err(error) if error.has_status(StatusCode::NOT_IMPLEMENTED) => None,
            tags => tags.map_err(failure)?,
        };
        if tags.unwrap_or_default() != head.attributes.tags {
            self.object.set_tags(&head.attributes.tags).await.map_err(failure)?;
        }
        Ok(self.seen.found.clone())
    }

    async fn write(&self, head: &Version) -> Result<Option<Fingerprint>, Error> {
        let version = PinnedVersion::new(self.bucket.row.id, &self.seen.key, head)
            .find(&self.bucket.ctx)
            .await?;
        let version = version.ok_or_else(|| Error::new(Code::PreconditionFailed))?;
        ObjectReader::new(self.bucket.ctx.clone()).check_readable(&version)?;

        let mut headers = describe(&version)?;
        // MinIO refuses a class before it has read the body, which a large PUT sees as a broken connection.
        let is_minio = self.object.client.capabilities().provider == Provider::Minio;
        if is_minio && version.attributes.storage_class != "REDUCED_REDUNDANCY" {
            headers.remove(CLASS);
        }

        let etag = match self.upload(&version, headers.clone()).await {
            Err(error) if error.is(Code::InvalidStorageClass) && headers.contains_key(CLASS) => {
                headers.remove(CLASS);
                self.upload(&version, headers).await?
            }
            etag => etag?,
        };

        let found = self.find().await?.filter(|found| ETag::parse(&etag) == Ok(found.etag));
        found.map(Some).ok_or_else(|| {
            Error::slow_down("the source bucket does not list it after it was written")
        })
    }

    /// Returns the ETag.
    async fn upload(&self, version: &Version, headers: HeaderMap) -> Result<String, Error> {
        if version.etag.parts > 0 {
            return self.write_parts(version, headers).await;
        }

        // SeaweedFS takes the folder of `d/x` for an object `d/`, and refuses `If-None-Match`.
        let is_folder =
            self.object.key.ends_with('/') && self.object.client.capabilities().has_folders();
        let expected = self.condition(!is_folder && self.can_check_write().await).await?;
        self.object.put(headers, self.content(version, 0)?, expected).await.map_err(failure)
    }

    async fn write_parts(&self, version: &Version, headers: HeaderMap) -> Result<String, Error> {
        let mut upload = self.object.begin_upload(headers).await.map_err(failure)?;
        let outcome = async {
            for place in 0..usize::from(version.etag.parts) {
                upload.add(self.content(version, place)?).await.map_err(failure)?;
            }

            let expected = self.condition(self.can_check_write().await).await?;
            upload.complete(expected).await.map_err(failure)
        };
        let outcome = outcome.await;
        if outcome.is_err() {
            upload.abort().await;
        }
        outcome
    }

    fn content(&self, version: &Version, place: usize) -> Result<Content, Error> {
        let MigratingBucket { ctx, row, .. } = self.bucket;
        let bytes = ObjectReader::new(ctx.clone()).blob(row.id, &self.seen.key, version, place)?;
        // Ending the stream early aborts the request.
        let bytes = bytes.scan((), |(), chunk| {
            future::ready(
                chunk
                    .inspect_err(
                        |error| tracing::warn!(%error, "an object cannot be read for write-back"),
                    )
                    .ok(),
            )
        });
        let part = match &version.body {
            Body::Parts(parts) => parts.get(place),
            Body::Whole(_) | Body::Manifest { .. } | Body::Original { .. } => None,
        };
        let checksum = chosen_checksum(version).and_then(|sum| {
            let value = part.map_or(Some(&sum.value), |part| part.checksum.as_ref())?;
            Some((checksum::name(sum.algorithm), checksum::encode_part(value)))
        });
        let (size_bytes, md5) = match part {
            Some(part) => (part.blob.content_bytes(), part.content_md5()),
            None => (version.size_bytes, unencrypted_etag(version).md5),
        };
        Ok(Content { bytes: bytes.boxed(), size_bytes, md5, checksum })
    }

    /// After an unknown outcome the claim is left to expire, since the request may still take effect.
    async fn release(
        &self,
        outcome: Result<Option<Fingerprint>, Error>,
        sent: Option<&Version>,
    ) -> Result<bool, Error> {
        let is_write = sent.is_some();
        let (found, sent) = match &outcome {
            Ok(found) => (found.clone(), sent),
            Err(error) if error.status().is_client_error() => (self.seen.found.clone(), None),
            Err(error) => return Err(error.clone()),
        };
        let (returned, tags) =
            sent.map(|version| (version.id, version.attributes.tags.clone())).unzip();
        let change = OriginalChange::Release {
            claim: self.revision,
            found,
            returned,
            tags: tags.unwrap_or_default(),
        };
        let is_released = self.bucket.change(&self.seen.key, change).await?;
        match outcome {
            Err(error) if error.status() == StatusCode::PRECONDITION_FAILED => {
                let now = self.bucket.look(&self.seen.key).await?;
                self.bucket.commit_observation(&now, Occasion::Doubt).await?;

                // Nothing has changed, so the next attempt would fail in the same way.
                let is_unchanged = now.found == self.seen.found && now.head == self.seen.head;
                if is_unchanged && is_write {
                    return Err(unfit("the source refuses a condition that holds".to_owned()));
                }
                Ok(false)
            }
            Ok(Some(found))
                if sent.is_some_and(|version| version.size_bytes != found.size_bytes) =>
            {
                Err(unfit(format!("the source lists it with {} bytes", found.size_bytes)))
            }
            outcome => outcome.map(|_| is_released),
        }
    }
}

/// The source bucket cannot hold the object as it is.
fn unfit(why: String) -> Error {
    Error::with(Code::InvalidRequest, why)
}

fn unknown(error: &Error) -> Error {
    Error::slow_down(error.message().to_owned())
}

/// Every object has CRC-64/NVME unless its client chose another. AWS adds that by itself, and other stores may refuse it.
fn chosen_checksum(version: &Version) -> Option<&Checksum> {
    version.checksum.as_ref().filter(|sum| sum.algorithm != ChecksumAlgorithm::Crc64Nvme)
}

/// The headers of a write-back. The source bucket's default encryption applies, unless the object came from there
/// with a KMS key.
fn describe(version: &Version) -> Result<HeaderMap, Error> {
    let key_id = match &version.attributes.guards.encryption {
        Some(Encryption::Named { id, number: 0, .. })
            if !id.is_empty() && named_key::name_of(id) != named_key::OF_RING =>
        {
            Some(id.clone())
        }
        Some(_) | None => None,
    };
    let of_parts = chosen_checksum(version).filter(|_| version.etag.parts > 0);
    let more = [
        (ALGORITHM, key_id.as_ref().map(|_| "aws:kms".to_owned())),
        (KMS_KEY, key_id),
        (CLASS, Some(version.attributes.storage_class.clone())),
        ("x-amz-checksum-algorithm", of_parts.map(|sum| checksum::name(sum.algorithm).to_owned())),
        ("x-amz-checksum-type", of_parts.map(|sum| checksum::scope_name(sum.scope).to_owned())),
    ];
    let headers = description::of_attributes(&version.attributes);
    let headers =
        headers.and_then(|mut headers| description::set_all(&mut headers, more).map(|()| headers));
    headers.map_err(|error| Error::with(Code::InvalidArgument, error.to_string()))
}
