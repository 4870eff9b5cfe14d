//! Names the blobs on a lost disk that the metadata does not know. If the metadata was reset to an earlier
//! state, they may be acknowledged objects. Nothing tells them from deleted objects, so none is copied.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Body, Location, VersionEntry};
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::{BlobKey, BucketName, Catalog, ObjectKey};
use vaultaire_router::salvage::examination::Examination;
use vaultaire_runtime::admin;
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX, ListedBlob};
use vaultaire_storage::backends::disk::pack::UNINDEXED;
use vaultaire_storage::backends::identity::FIRST_GENERATION;

use super::{FRESH, LostDiskContext, Sender};

const UNINDEXED_PACK: &str = "the index of this pack has lost entries";

/// Sends one answer for each unknown blob. Unless `lists_all`, a blob counts only if a restore or a
/// recovery may have removed its row.
pub async fn report(
    ctx: &LostDiskContext,
    disk: &dyn Backend,
    lists_all: bool,
    answers: &Sender,
) -> Result<(), Error> {
    let catalog = ctx.data.proposer.catalog();
    let generation = catalog.cluster().generation;
    let lists_all =
        lists_all || queries::cluster_status(catalog, FRESH).await?.unknown_since.is_some();
    if !lists_all && generation <= FIRST_GENERATION {
        return Ok(());
    }

    let rows = queries::backends(catalog, FRESH).await?;
    let blobs = format!("w/{}/", catalog.cluster().cluster);
    for prefix in [format!("{UNINDEXED}{blobs}"), blobs] {
        let mut after = None;

        loop {
            let page = disk.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.key.clone());

            for listed in page {
                let answer = match BlobKey::from_backend_key(&listed.key, catalog.cluster().cluster)
                {
                    _ if prefix.starts_with(UNINDEXED) => Some(unknown(&listed, UNINDEXED_PACK)),
                    Some(key) if !lists_all && key.generation >= generation => None,
                    Some(key) if !has_row(ctx, key, &rows).await? => {
                        examine(ctx, disk, &listed).await?
                    }
                    _ => None,
                };

                // A failed send means that the caller has left.
                if let Some(answer) = answer
                    && answers.send(Ok(answer)).await.is_err()
                {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

/// The copies that one upload writes share their key, so a row on any backend identifies the blob.
async fn has_row(ctx: &LostDiskContext, key: BlobKey, rows: &[BackendRow]) -> Result<bool, Error> {
    let proposer = &ctx.data.proposer;
    if !proposer.shards().any(|shard| shard == key.shard) {
        return Ok(false);
    }

    for row in rows {
        let copy = Location { backend: row.id, key };
        if queries::blob_row(proposer.catalog(), FRESH, copy).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// None: the current version of its object has the same bytes.
async fn examine(
    ctx: &LostDiskContext,
    disk: &dyn Backend,
    listed: &ListedBlob,
) -> Result<Option<admin::RecoveredBlob>, Error> {
    let found = Examination::of(disk, &listed.key, listed.size_bytes, Some(&ctx.keys)).await;
    let label = &found.attributes;

    let current = current_blobs(ctx.data.proposer.catalog(), &label.bucket, &label.key).await?;
    let is_same = |blob: &Blob| {
        blob.size_bytes == listed.size_bytes && Some(blob.crc64nvme) == found.crc64nvme()
    };
    if current.iter().any(is_same) {
        return Ok(None);
    }

    let obstacle = found.obstacle.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut answer = unknown(listed, &obstacle);
    if let Some(blob) = &mut answer.blob {
        blob.bucket.clone_from(&label.bucket);
        blob.object_key.clone_from(&label.key);
    }
    Ok(Some(answer))
}

async fn current_blobs(catalog: &dyn Catalog, bucket: &str, key: &str) -> Result<Vec<Blob>, Error> {
    let (Ok(bucket), Ok(key)) = (BucketName::parse(bucket), ObjectKey::parse(key)) else {
        return Ok(Vec::new());
    };
    let Some(bucket) = queries::bucket(catalog, FRESH, bucket).await? else {
        return Ok(Vec::new());
    };

    let version = queries::version(catalog, FRESH, bucket.id, key, None).await?;
    Ok(match version.and_then(VersionEntry::object).map(|version| version.body) {
        Some(Body::Whole(blob)) => vec![blob],
        Some(Body::Parts(parts)) => parts.into_iter().map(|part| part.blob).collect(),
        Some(Body::Manifest { .. } | Body::Original { .. }) | None => Vec::new(),
    })
}

fn unknown(listed: &ListedBlob, problem: &str) -> admin::RecoveredBlob {
    admin::RecoveredBlob {
        blob: Some(admin::Loss { size_bytes: listed.size_bytes, ..admin::Loss::default() }),
        problem: problem.to_owned(),
        unknown_key: listed.key.as_str().trim_start_matches(UNINDEXED).to_owned(),
    }
}
