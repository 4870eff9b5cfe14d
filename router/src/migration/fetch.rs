//! Moves an *original*, an object whose data is still in the source bucket, to a tier of the cluster. It reads the
//! object, verifies its ETag and its checksum, and commits it with its headers and tags. A multipart object keeps
//! its part boundaries, so that a rollback can write it back with the same ETag.

mod parts;

use std::ops::Range;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use http::header::{IF_MATCH, RANGE};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{Occasion, OriginalChange};
use vaultaire_proto::level::MIGRATED_VERSIONS_LEVEL;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Checksum, ChecksumAlgorithm, ChecksumScope, Part, Version};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::state::upload::etag_of;
use vaultaire_proto::{ETag, ObjectKey};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::provider::Provider;
use vaultaire_storage::source_bucket::tags::{Original, Tags};
use vaultaire_storage::source_bucket::{AnswerBody, SourceRequest};

use super::{FRESH, MigratingBucket, etag_in, failure, locks};
use crate::body::store::{BlobSource, UncommittedBlob, forget_closed};
use crate::error::Error;
use crate::error::code::Code;
use crate::new_version::{NewVersion, Source};
use crate::{attributes, checksum, headers};

/// Waits until the rate limit allows this many bytes. False: moves are paused.
pub type Pace<'a> = &'a (dyn Fn(u64) -> BoxFuture<'a, bool> + Sync + 'a);

/// After this many failures, a source that lists an object but does not return it is taken to stay that way.
const MISMATCHES_MAX: u32 = 3;

/// The move that a transition asks for.
pub struct Fetch<'a> {
    pub bucket: &'a MigratingBucket,
    pub key: &'a ObjectKey,
    pub original: &'a Version,
    pub transition: u64,
    pub failed_attempts: u32,
    pub tier: &'a str,
    /// The class of the tier if that is an archive.
    pub archive: Option<&'a str>,
    pub pace: Pace<'a>,
}

/// The part of an object that one request reads.
enum Piece {
    Whole,
    Part(u16),
    /// Not empty.
    Bytes(Range<u64>),
}

/// The metadata that the source bucket reports for an object.
struct Description<'a> {
    version: NewVersion<'a>,
    checksum: Option<Checksum>,
}

impl<'a> Fetch<'a> {
    /// Returns whether the object was moved. After a permanent failure the move is given up. After an error it
    /// is tried again.
    pub fn run(self) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let error = match self.attempt().await {
                Ok(()) => return Ok(true),
                Err(error) => error,
            };
            match error.status() {
                StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED => {
                    // If the object has changed at the source, this ends or blocks the move.
                    self.bucket.observe(self.key, Occasion::Doubt).await?;
                    if self.failed_attempts < MISMATCHES_MAX {
                        return Err(error);
                    }

                    let reason = format!(
                        "the source does not return the object that it lists ({}); upload it again \
                         through the cluster, or delete it",
                        error.code()
                    );
                    self.give_up(reason).await
                }
                StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN => {
                    self.give_up(error.message().to_owned()).await
                }
                _ => Err(error),
            }
        })
    }

    async fn give_up(&self, reason: String) -> Result<bool, Error> {
        tracing::warn!(bucket = %self.bucket.row.name, key = %self.key, reason, "an object remains in the source bucket");
        let change = OriginalChange::Stay { transition: self.transition, reason };
        self.bucket.change(self.key, change).await.map(|_| false)
    }

    async fn attempt(&self) -> Result<(), Error> {
        if self.bucket.row.rules.adoption != Some(AdoptionMode::Owned) {
            return Err(stays("the migration of its bucket is being rolled back"));
        }
        if self.original.etag.parts > 0 {
            return self.move_parts().await;
        }

        self.wait(self.original.size_bytes).await?;
        let (head, body) = self.read(Method::GET, Piece::Whole).await?.into_parts();
        let description = self.describe(&head.headers).await?;
        let (part, written) = self.store(&description, 1, body, self.original.size_bytes).await?;

        let parts = std::slice::from_ref(&part);
        if let Err(error) = self.verify(&description, parts) {
            self.excuse(error).await?;
        }

        let committed = self.commit(description, parts, Some(part.clone())).await;
        committed.inspect_err(|error| forget_closed(&self.bucket.ctx, error, &written))
    }

    async fn move_parts(&self) -> Result<(), Error> {
        let headers = self.read(Method::HEAD, Piece::Whole).await?.into_parts().0.headers;
        let description = self.describe(&headers).await?;

        let fetched = self.fetch_parts(&description).await;
        let parts =
            match fetched.and_then(|parts| self.verify(&description, &parts).map(|()| parts)) {
                Ok(parts) => parts,
                Err(error) => {
                    self.excuse(error).await?;
                    // The source may have returned the wrong bytes for a part number.
                    Box::pin(self.fetch_ranges(&description)).await?
                }
            };
        self.commit(description, &parts, None).await
    }

    /// Succeeds if the error says that the bytes cannot be verified, and an operator has accepted that.
    async fn excuse(&self, error: Error) -> Result<(), Error> {
        let MigratingBucket { ctx, row, .. } = self.bucket;
        if !error.is(Code::BadDigest) {
            return Err(error);
        }

        let terms = queries::bucket_extras(&*ctx.catalog, FRESH, row.id).await?.migration.terms;
        if !terms.accepts_unverified {
            return Err(stays(&format!(
                "{}; to accept it as it is, run `vaultaire adopt {} --accept-unverified` and move \
                 it again, or copy it onto itself through the cluster",
                error.message(),
                row.name
            )));
        }

        tracing::warn!(bucket = %row.name, key = %self.key, reason = error.message(), "an object is moved without verification");
        Ok(())
    }

    async fn wait(&self, size_bytes: u64) -> Result<(), Error> {
        (self.pace)(size_bytes)
            .await
            .then_some(())
            .ok_or_else(|| Error::slow_down("moves are paused"))
    }

    fn object(&self) -> Result<Original<'a>, Error> {
        Ok(Original { version: self.original.source_id(), ..self.bucket.original(self.key)? })
    }

    async fn read(&self, method: Method, piece: Piece) -> Result<Response<AnswerBody>, Error> {
        let object = self.object()?;
        let number;
        let mut request = SourceRequest { method, key: object.key, ..SourceRequest::default() };
        request.query.extend(object.version.map(|id| ("versionId", id)));

        match piece {
            Piece::Whole => {}
            Piece::Part(part) => {
                number = part.to_string();
                request.query.push(("partNumber", &number));
            }
            Piece::Bytes(range) => {
                let text = format!("bytes={}-{}", range.start, range.end - 1);
                request.headers.extend(HeaderValue::try_from(text).map(|value| (RANGE, value)));
            }
        }

        // SeaweedFS compares the condition with the current version, whichever one is named. MinIO compares it with the
        // encrypted ETag of a folder marker. The response's ETag is checked anyway.
        if object.version.is_none() && self.original.size_bytes > 0 {
            request.headers.insert(IF_MATCH, headers::etag(self.original.etag));
        }
        request.headers.insert("x-amz-checksum-mode", HeaderValue::from_static("ENABLED"));
        let answer = object.client.send(request).await.map_err(failure)?;
        match etag_in(answer.headers()) == Some(self.original.etag) {
            true => Ok(answer),
            false => Err(Error::new(Code::PreconditionFailed)),
        }
    }

    async fn describe(&self, headers: &HeaderMap) -> Result<Description<'a>, Error> {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let mut attributes = attributes::of_any_class(&attributes::as_utf8(headers))?;
        attributes.tags = self.tags(headers).await?;

        let known = &self.original.attributes.guards;
        let (retention, legal_hold) = if self.original.has_unread_locks() {
            locks::read(self.object()?, headers).await.map_err(failure)?
        } else {
            (known.retention, known.legal_hold)
        };
        attributes.guards.retention = retention;
        attributes.guards.legal_hold = legal_hold;

        let MigratingBucket { ctx, row, .. } = self.bucket;
        let storage_class = &self.original.attributes.storage_class;
        let source = Source::Migration { headers, storage_class };
        let version = NewVersion::decide(ctx, (row, self.key), attributes, source).await?;

        let checksum = checksum::ALL.into_iter().find_map(|algorithm| {
            let value = text(checksum::header(algorithm))?;
            let scope = match value.split_once('-') {
                None => ChecksumScope::FullObject,
                Some((_, count)) if count.parse() == Ok(self.original.etag.parts) => {
                    ChecksumScope::Composite
                }
                // MinIO gives the copy of a multipart object the checksum of parts that the copy does not have.
                Some(_) => return None,
            };
            let value = checksum::decode(algorithm, value.split('-').next()?).ok()?;
            Some(Checksum { algorithm, scope, value })
        });

        // Salvage orders blobs by this time, so a move must not make a version newer.
        let version = version.migrated_from(self.original.modified).in_tier(Some(self.tier));
        Ok(Description { version, checksum })
    }

    /// AWS omits the header that counts tags for a key that may not read them. MinIO and SeaweedFS send it
    /// with the GET of any object but a folder marker, which saves a request for each small object without tags.
    async fn tags(&self, headers: &HeaderMap) -> Result<Tags, Error> {
        let provider = self.bucket.client().capabilities().provider;
        let is_get = self.original.etag.parts == 0;
        let is_folder = self.key.as_str().ends_with('/');
        let has_count =
            is_get && !is_folder && matches!(provider, Provider::Minio | Provider::SeaweedFs);
        if has_count && !headers.contains_key("x-amz-tagging-count") {
            return Ok(Tags::new());
        }

        match self.object()?.tags().await {
            Err(error) if error.has_status(StatusCode::NOT_IMPLEMENTED) => Ok(Tags::new()),
            tags => tags.map_err(failure)?.ok_or_else(|| Error::new(Code::NoSuchKey)),
        }
    }

    async fn store(
        &self,
        description: &Description<'_>,
        number: u16,
        body: AnswerBody,
        size_bytes: u64,
    ) -> Result<(Part, UncommittedBlob), Error> {
        let ctx = &self.bucket.ctx;
        let bytes = body.map_err(|error| StorageError::Body { source: error.into() }).boxed();
        let source = BlobSource::of_stored(bytes, size_bytes, description.kind().0);
        let written = if self.original.etag.parts > 0 {
            let label = format!("part {number} of move {}", self.transition);
            description.version.write_part(ctx, label, source).await
        } else {
            description.version.write(ctx, source).await
        };
        // A body that breaks off is no client's fault here.
        let written = written.map_err(|error| Error::slow_down(error.message().to_owned()))?;
        let checksum = Some(written.checksum.value.clone());
        Ok((Part { number, md5: written.md5, checksum, blob: written.blob.clone() }, written))
    }

    fn verify(&self, description: &Description<'_>, parts: &[Part]) -> Result<(), Error> {
        let etag = match parts {
            [whole] if self.original.etag.parts == 0 => ETag::whole(whole.md5),
            _ => etag_of(parts),
        };
        // The ETag of an SSE-KMS object is not an MD5.
        let has_md5 = !matches!(
            description.version.attributes().guards.encryption,
            Some(Encryption::Named { .. })
        );

        let size_bytes: u64 = parts.iter().map(|part| part.blob.content_bytes()).sum();
        if has_md5 && etag != self.original.etag || size_bytes != self.original.size_bytes {
            return Err(unproven("its bytes do not match its ETag"));
        }
        if description.checksum.is_some() && description.checksum_of(parts) != description.checksum
        {
            return Err(unproven("its bytes do not match its checksum"));
        }
        Ok(())
    }

    /// The shard checks the size.
    async fn commit(
        &self,
        description: Description<'_>,
        parts: &[Part],
        whole: Option<Part>,
    ) -> Result<(), Error> {
        let checksum = description.checksum_of(parts);
        let (transition, archive) = (self.transition, self.archive.map(str::to_owned));
        let change = OriginalChange::Move {
            transition,
            attributes: description.version.into_attributes(),
            checksum,
            whole,
            archive,
            marks_version: self.bucket.ctx.catalog.supports(MIGRATED_VERSIONS_LEVEL),
        };
        self.bucket.change(self.key, change).await?.then_some(()).ok_or_else(overtaken)
    }
}

impl Description<'_> {
    fn kind(&self) -> (ChecksumAlgorithm, ChecksumScope) {
        let default = (ChecksumAlgorithm::Crc64Nvme, ChecksumScope::FullObject);
        self.checksum.as_ref().map_or(default, |sum| (sum.algorithm, sum.scope))
    }

    fn checksum_of(&self, parts: &[Part]) -> Option<Checksum> {
        let values =
            parts.iter().map(|part| Some((part.checksum.as_deref()?, part.blob.content_bytes())));
        match (self.kind(), &values.collect::<Option<Vec<_>>>()?[..]) {
            ((algorithm, scope @ ChecksumScope::FullObject), [(value, _)]) => {
                Some(Checksum { algorithm, scope, value: value.to_vec() })
            }
            ((algorithm, scope), values) => checksum::join(algorithm, scope, values),
        }
    }
}

fn stays(why: &str) -> Error {
    Error::with(Code::InvalidRequest, why.to_owned())
}

fn unproven(why: &str) -> Error {
    Error::with(Code::BadDigest, why.to_owned())
}

fn overtaken() -> Error {
    Error::slow_down("it was changed meanwhile")
}
