//! Copies a multipart object from a migration's source bucket into a multipart upload of the cluster, so that an
//! interrupted move continues after its last part.

use std::ops::Range;

use futures::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE};
use http::{Method, StatusCode};
use vaultaire_proto::command::migration::{OriginalChange, upload_of_move};
use vaultaire_proto::command::{PutPart, Target};
use vaultaire_proto::object::Part;
use vaultaire_proto::{Operation, UploadId};
use vaultaire_storage::source_bucket::AnswerBody;

use super::{Description, Fetch, Piece, overtaken, stays, unproven};
use crate::body::store::forget_closed;
use crate::error::Error;
use crate::migration::MigratingBucket;
use crate::{limits, lookup, lost_parts};

/// Each part number that the upload skipped costs a request, while other moves wait.
const SKIPPED_NUMBERS_MAX: u16 = 256;

/// The smallest part that S3 accepts before the last one.
const PART_BYTES_MIN: u64 = 5 << 20;

const NO_PARTS: &str = "the source does not return its parts";

impl Fetch<'_> {
    /// Fetches the parts as they were uploaded.
    pub(super) async fn fetch_parts(
        &self,
        description: &Description<'_>,
    ) -> Result<Vec<Part>, Error> {
        let count = self.original.etag.parts;
        let mut parts = self.begin_upload(description).await?;

        let lost = Box::pin(lost_parts::numbers(&self.bucket.ctx, &Vec::from_iter(&parts))).await?;
        if let Some(first_lost) = lost.first() {
            parts.retain(|part| part.number < *first_lost);
        }

        while parts.len() < usize::from(count) {
            let next = parts.last().map_or(1, |part| part.number + 1);
            let fetched_bytes: u64 = parts.iter().map(|part| part.blob.content_bytes()).sum();
            let is_last = parts.len() + 1 == usize::from(count);

            let (number, body, size_bytes) = if fetched_bytes < self.original.size_bytes {
                self.wait(self.original.size_bytes / u64::from(count)).await?;
                self.read_next_part(next).await?
            } else if is_last {
                // MinIO and SeaweedFS do not serve an empty part. The ETag shows whether there was one.
                (next, stream::empty().boxed(), 0)
            } else {
                return Err(unproven(NO_PARTS));
            };
            parts.push(self.add_part(description, number, body, size_bytes).await?);
        }
        Ok(parts)
    }

    /// Fetches the object in as many ranges as its ETag has parts. They replace what was fetched before.
    pub(super) async fn fetch_ranges(
        &self,
        description: &Description<'_>,
    ) -> Result<Vec<Part>, Error> {
        let former = self.begin_upload(description).await?;
        let mut parts: Vec<Part> = Vec::new();

        for range in ranges(self.original.size_bytes, self.original.etag.parts) {
            let next = parts.last().map_or(1, |part| part.number + 1);
            let number = former.get(parts.len()).map_or(next, |part| part.number);
            let size_bytes = range.end - range.start;

            self.wait(size_bytes).await?;
            let body = self.read_range(range).await?;
            parts.push(self.add_part(description, number, body, size_bytes).await?);
        }
        Ok(parts)
    }

    async fn read_range(&self, range: Range<u64>) -> Result<AnswerBody, Error> {
        if range.is_empty() {
            return Ok(stream::empty().boxed());
        }

        let expected =
            format!("bytes {}-{}/{}", range.start, range.end - 1, self.original.size_bytes);
        let answer = self.read(Method::GET, Piece::Bytes(range)).await?;
        if answer.headers().get(CONTENT_RANGE).is_none_or(|found| *found != expected) {
            return Err(stays("the source returns neither its parts nor ranges of it"));
        }
        Ok(answer.into_body())
    }

    /// Returns the parts of an earlier attempt.
    async fn begin_upload(&self, description: &Description<'_>) -> Result<Vec<Part>, Error> {
        let MigratingBucket { ctx, row, .. } = self.bucket;
        let attributes = description.version.attributes();

        let begin = OriginalChange::BeginMove {
            transition: self.transition,
            attributes: attributes.clone(),
        };
        self.bucket.change(self.key, begin).await?;

        let page = (0, self.original.etag.parts.into());
        let stored = lookup::parts(ctx, row, self.key, self.upload(), page).await?;
        let (begun, stored) = stored.ok_or_else(overtaken)?;
        if begun.attributes.guards.encryption != attributes.guards.encryption {
            return Err(stays("encryption was enabled during its move; move it again"));
        }
        Ok(stored.into_iter().map(|row| row.part).collect())
    }

    /// The first part from a number on, with its number and its size.
    async fn read_next_part(&self, first: u16) -> Result<(u16, AnswerBody, u64), Error> {
        for number in first..=limits::PART_NUMBER_MAX.min(first + SKIPPED_NUMBERS_MAX) {
            let (head, body) = match self.read(Method::GET, Piece::Part(number)).await {
                Err(error) if error.status() == StatusCode::RANGE_NOT_SATISFIABLE => continue,
                Err(error) if error.status() == StatusCode::BAD_REQUEST => break,
                answer => answer?.into_parts(),
            };

            let is_part =
                head.status == StatusCode::PARTIAL_CONTENT || self.original.etag.parts == 1;
            let length = head.headers.get(CONTENT_LENGTH).and_then(|text| text.to_str().ok());
            match length.and_then(|text| text.parse().ok()) {
                Some(size_bytes) if is_part => return Ok((number, body, size_bytes)),
                Some(_) | None => break,
            }
        }
        Err(unproven(NO_PARTS))
    }

    async fn add_part(
        &self,
        description: &Description<'_>,
        number: u16,
        body: AnswerBody,
        size_bytes: u64,
    ) -> Result<Part, Error> {
        let MigratingBucket { ctx, row, .. } = self.bucket;
        let (part, written) = self.store(description, number, body, size_bytes).await?;

        let target =
            Target { bucket: row.id, bucket_generation: row.generation, key: self.key.clone() };
        let Part { md5, checksum, blob, .. } = part.clone();
        let put = PutPart {
            target,
            upload: self.upload(),
            number,
            md5,
            checksum,
            blob,
            digest: md5,
            ignores_quota: false,
        };

        let committed = self.bucket.commit(self.key, Operation::PutPart(put)).await;
        committed.inspect_err(|error| forget_closed(ctx, error, &written))?;
        Ok(part)
    }

    fn upload(&self) -> UploadId {
        let MigratingBucket { ctx, row, .. } = self.bucket;
        upload_of_move(ctx.shard(row, self.key), row.id, self.key, self.transition)
    }
}

/// Splits an object so that a rollback can upload the same parts, if its size allows that.
fn ranges(size_bytes: u64, count: u16) -> Vec<Range<u64>> {
    let count = u64::from(count);
    let even_bytes = size_bytes.div_ceil(count);
    let is_large = size_bytes >= PART_BYTES_MIN * (count - 1);
    let part_bytes = if is_large { even_bytes.max(PART_BYTES_MIN) } else { even_bytes };

    let start = |place: u64| size_bytes.min(place * part_bytes);
    (0..count).map(|place| start(place)..start(place + 1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_the_object_in_parts_that_s3_accepts() {
        const MIN: u64 = PART_BYTES_MIN;
        assert_eq!(ranges(MIN + 2, 2), [0..MIN, MIN..MIN + 2]);
        assert_eq!(ranges(MIN, 2), [0..MIN, MIN..MIN]);
        assert_eq!(ranges(4 * MIN + 1, 2), [0..2 * MIN + 1, 2 * MIN + 1..4 * MIN + 1]);
        assert_eq!(ranges(10, 3), [0..4, 4..8, 8..10]);
    }
}
