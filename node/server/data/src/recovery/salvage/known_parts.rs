//! Completes multipart uploads for salvage. An upload that was open at the time of the backup has its first parts in
//! the restored catalog, and its later parts in blobs without a row. Re-creating the object needs both.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::object::Location;
use vaultaire_proto::row::UploadPart;
use vaultaire_proto::{BucketId, Consistency, ObjectKey};
use vaultaire_router::salvage::examination::Examination;

use super::candidates::{Candidate, Candidates};
use crate::recovery::RecoveryContext;

/// The most parts of an upload, as in S3.
const PARTS_MAX: usize = 10_000;

const FRESH: Consistency = Consistency::Linearizable;

/// Adds the known parts of a key's open uploads to the contents that they belong to.
pub async fn add(
    ctx: &RecoveryContext,
    (bucket, key): (BucketId, &ObjectKey),
    found: &mut Candidates,
) -> Result<(), Error> {
    let names = found.upload_names();
    if names.is_empty() {
        return Ok(());
    }

    // The key itself sorts before all others with this prefix.
    let catalog = ctx.proposer.catalog();
    let prefix = key.to_string();
    let list = ListUploads { bucket, prefix, limit: queries::PAGE, ..ListUploads::default() };

    for item in queries::list_uploads(catalog, FRESH, list).await?.items {
        let ListItem::Entry(upload) = item else { continue };
        if upload.key != *key {
            break;
        }

        let open = queries::parts(catalog, FRESH, bucket, key.clone(), upload.id, 0, PARTS_MAX);
        let Some((_, rows)) = open.await? else { continue };
        let own_name = format!("upload {}", upload.id);

        for row in &rows {
            for copy in &row.part.blob.copies {
                // A copy on a lost backend still shows that the object has this part.
                let closed = ctx.registry.get(copy.backend).err();
                let reason = closed.map(|error| format!("a part cannot be read: {error}"));

                for name in &names {
                    if belongs_to(ctx, (row, *copy), &own_name, name).await {
                        found.add(Candidate::of_known_part(*copy, row, name, reason.clone()));
                    }
                }
            }
        }
    }
    Ok(())
}

/// Whether a known part belongs to this content. If the object has moved since, reconciliation has relinked the part to
/// a copy whose label names its version.
async fn belongs_to(
    ctx: &RecoveryContext,
    (row, copy): (&UploadPart, Location),
    upload_name: &str,
    name: &str,
) -> bool {
    if !name.starts_with("version ") {
        return name == upload_name;
    }
    let Ok(backend) = ctx.registry.get(copy.backend) else { return true };

    let key = copy.key.backend_key(ctx.proposer.catalog().cluster().cluster);
    let keys = Some(&*ctx.keys);
    let examined = Box::pin(Examination::of(&*backend, &key, row.part.blob.size_bytes, keys)).await;

    // A part that cannot be examined is included. It then fails the salvage, instead of being silently left out.
    let label = examined.attributes.version;
    label == format!("part {} of {name}", row.part.number)
        || label.is_empty() && examined.obstacle.is_some()
}
