//! The admin call `ReadAdoptedBucket`, which streams the input files of `vaultaire simulate --adopted`: the bucket's
//! lines of the access log, and an inventory built from a listing. Both use the name of the source bucket, since
//! lifecycle rules are set there. Neither file is held in memory.

use std::fmt::Write;
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::url_encoded;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_storage::source_bucket::azure::objects::tier_of;
use vaultaire_storage::source_bucket::listing::{KeyRange, ListedOriginal, Listing, Scope};
use vaultaire_storage::source_bucket::survey;

use super::{Adopted, store, with_source};
use crate::learning::PlanningContext;
use crate::learning::log_files::{CHUNKS_MAX, Chunks, INVENTORY, send_file, send_log};

/// Marks the end of the stream. Without it, an inventory cut short by a stopping node would look complete.
pub const END: &str = ".end";

const HEADER: &str = "Bucket,Key,Size,LastModifiedDate,StorageClass,IsLatest\n";

pub async fn stream(
    ctx: &Arc<PlanningContext>,
    request: admin::ReadAdoptedBucketRequest,
) -> Result<Answers<admin::ReadAccessLogResponse>, Error> {
    let adopted =
        with_source(&ctx.proposer, names::find_any_bucket(&ctx.proposer, &request.name).await?)
            .await?;
    let shared = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, CHUNKS_MAX, |chunks| async move {
        if request.with_log {
            let Adopted { row, source_bucket } = &adopted;
            // An earlier bucket may have had the name.
            let since_s = shared.planner.notes.clock.of(row.created).0 / 1000;
            let (here, there) = (row.name.to_string(), source_bucket.name.clone());
            let select = move |at_s, bucket: &str| {
                (at_s >= since_s && bucket == here).then(|| there.clone())
            };
            send_log(&shared, &chunks, Some(Arc::new(select))).await?;
        }
        if request.with_inventory {
            send_inventory(&shared, &adopted, &chunks).await?;
        }
        send_file(&chunks, END.to_owned(), b"\n").await;
        Ok(())
    }))
}

async fn send_inventory(
    ctx: &PlanningContext,
    Adopted { source_bucket, .. }: &Adopted,
    chunks: &Chunks,
) -> Result<(), Error> {
    let failed = |error| store::failure(source_bucket, &error);
    let client = store::client(&ctx.planner, source_bucket).map_err(failed)?;
    let has_versions = survey::of(&client)
        .await
        .map_err(failed)?
        .versioning
        .is_some_and(|status| !status.is_empty());
    let mut listing = Listing::new(
        &client,
        if has_versions { Scope::AllVersions } else { Scope::CurrentObjects(KeyRange::default()) },
    );
    let mut is_wanted = send_file(chunks, INVENTORY.to_owned(), HEADER.as_bytes()).await;
    while is_wanted && let Some(page) = listing.next_page().await.map_err(failed)? {
        let mut lines = String::new();
        for ListedOriginal { key, size_bytes, modified, storage_class, is_latest, .. } in page {
            let class = if source_bucket.azure_account.is_empty() {
                &storage_class
            } else {
                tier_of(&storage_class)
            };
            let (key, class) = (url_encoded(&key), url_encoded(class));
            let modified = modified.replace([',', '"', '\n', '\r'], " ");
            let _ = writeln!(
                lines,
                "{},{key},{size_bytes},{modified},{class},{is_latest}",
                source_bucket.name
            );
        }
        is_wanted = !chunks.is_closed() && send_file(chunks, String::new(), lines.as_bytes()).await;
    }
    Ok(())
}
