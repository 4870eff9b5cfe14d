//! Re-creates a multipart object whose metadata is lost from the blobs of its parts, by a new upload with the same part
//! boundaries. So the object gets its former ETag, and may exceed the limit of a single PUT.

use vaultaire_proto::command::{CompleteUpload, CreateUpload, ListedPart, PutPart};
use vaultaire_proto::object::{ChecksumAlgorithm, ChecksumScope};
use vaultaire_proto::{Operation, Response, UploadId};

use super::{Destination, FoundBlob, Salvager, decide, rewrite};
use crate::call::Context;
use crate::checksum;
use crate::error::Error;
use crate::error::map::unexpected;
use crate::new_version::NewVersion;
use crate::ops::put_object::finish_write;

impl Salvager {
    /// `parts` has the copies of part 1, then those of part 2, and so on.
    pub async fn assemble(
        &self,
        to: Destination<'_>,
        parts: &[Vec<FoundBlob>],
    ) -> Result<(), Error> {
        let ctx = &*self.0;
        let version = decide(ctx, to, parts.first().map_or(&[], Vec::as_slice)).await?;

        let create = CreateUpload {
            target: to.target(),
            owner: to.bucket.owner,
            attributes: version.attributes().clone(),
            checksum: None,
            policy_facts: String::new(),
        };
        let created = to.commit(ctx, Operation::CreateUpload(create), 0).await?;
        let Response::UploadCreated { upload } = created else {
            return Err(unexpected("create upload"));
        };

        let completed = complete(ctx, to, &version, upload, parts).await;
        if completed.is_err() {
            let abort = Operation::AbortUpload { target: to.target(), upload };
            if let Err(error) = to.commit(ctx, abort, 0).await {
                tracing::warn!(%upload, error = error.message(), "the upload of a failed salvage was not aborted");
            }
        }
        completed
    }
}

async fn complete(
    ctx: &Context,
    to: Destination<'_>,
    version: &NewVersion<'_>,
    upload: UploadId,
    parts: &[Vec<FoundBlob>],
) -> Result<(), Error> {
    let mut listed = Vec::new();
    let mut sums = Vec::new();

    for (number, copies) in (1..).zip(parts) {
        let label = format!("part {number} of upload {upload}");
        let written = rewrite(ctx, version, &label, copies).await?;

        let put = PutPart {
            target: to.target(),
            upload,
            number,
            md5: written.md5,
            checksum: None,
            blob: written.blob.clone(),
            digest: written.md5,
            ignores_quota: false,
        };
        let committed = to.commit(ctx, Operation::PutPart(put), written.blob.content_bytes()).await;
        finish_write(ctx, committed, &written).await?;

        listed.push(ListedPart { number, md5: written.md5, checksum: None });
        sums.push((written.checksum.value.clone(), written.blob.content_bytes()));
    }

    let sums: Vec<_> = sums.iter().map(|(value, size)| (value.as_slice(), *size)).collect();
    let complete = CompleteUpload {
        target: to.target(),
        upload,
        parts: listed,
        condition: to.condition(),
        checksum: checksum::join(ChecksumAlgorithm::Crc64Nvme, ChecksumScope::FullObject, &sums),
        size_bytes: None,
    };
    let size_bytes = sums.iter().map(|(_, size)| size).sum();
    match to.commit(ctx, Operation::CompleteUpload(complete), size_bytes).await? {
        Response::Put(_) => Ok(()),
        _ => Err(unexpected("complete upload")),
    }
}
