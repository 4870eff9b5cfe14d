//! Writes one run (report) of an inventory. It shows all buckets as of one moment, however long it takes.

use futures::future::BoxFuture;
use vaultaire_cluster::catalog::views::ShardViews;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::inventory::{Inventory, NightlyRun};
use vaultaire_proto::{Operation, TimeMs};

use crate::inventory::columns::{self, ObjectColumn};
use crate::inventory::context::AnalyticsContext;
use crate::inventory::destination::{Delivery, Destination};
use crate::inventory::facts::{BucketFacts, ObjectScan};
use crate::inventory::reads::ReadLog;
use crate::inventory::{ACCESSES, accesses, covered, off_runtime};

/// Writes an inventory, and records the outcome.
pub fn attempt<'a>(
    ctx: &'a AnalyticsContext,
    row: &'a Inventory,
) -> BoxFuture<'a, Result<NightlyRun, Error>> {
    Box::pin(async move {
        let subject = format!("inventory {}", row.id);
        let attempt = observed(ctx, (&subject, row.run.configured), write(ctx, row)).await;
        ctx.control
            .propose(
                &subject,
                Operation::NoteInventory {
                    bucket: row.bucket,
                    id: row.id.clone(),
                    attempt: attempt.clone(),
                },
            )
            .await?;
        Ok(attempt)
    })
}

async fn write(ctx: &AnalyticsContext, row: &Inventory) -> Result<u64, Error> {
    let buckets = covered(ctx, row.bucket).await?;
    let source = match (row.bucket, buckets.first()) {
        (None, _) => None,
        (Some(_), None) => {
            return Err(Error::Unmet("the cluster no longer owns this adopted bucket".to_owned()));
        }
        (Some(_), source) => source,
    };
    let destination = Destination::open(ctx, row, source).await?;
    if source.is_none() && row.id == ACCESSES {
        return accesses::write(ctx, &destination, row.run.completed).await;
    }
    let log = ReadLog::read(ctx).await?;
    log.publish(&ctx.history.objects, &buckets).await?;
    let columns = columns::of(row);
    let mut delivery = destination.begin(columns.iter().map(|own| own.column).collect()).await?;
    let rows = deliver(ctx, (row, &columns), (&buckets, &log), &mut delivery).await;
    if rows.is_err() {
        delivery.discard().await;
    } else if let Err(error) = destination.remove_old_runs().await {
        tracing::warn!(id = row.id, %error, "old inventory runs could not be deleted");
    }
    rows
}

async fn deliver(
    ctx: &AnalyticsContext,
    (row, columns): (&Inventory, &[ObjectColumn]),
    (buckets, log): (&[Bucket], &ReadLog),
    delivery: &mut Delivery<'_>,
) -> Result<u64, Error> {
    let views = ShardViews::take(&ctx.groups).await?;
    for bucket in buckets {
        let mut scan =
            ObjectScan::new(BucketFacts::read(ctx, bucket).await?, log.of(bucket)).limited_by(row);
        while !scan.is_over() {
            let (views, columns) = (views.clone(), columns.to_vec());
            let cells;
            (scan, cells) =
                off_runtime(scan, move |scan| Ok(columns::cells(&columns, &scan.page(&views)?)))
                    .await?;
            delivery.add(cells).await?;
        }
    }
    delivery.finish().await
}

const PROBLEM_LEN_MAX: usize = 1000;

/// Runs an export that counts its rows, one at a time on this node, and returns the outcome.
pub async fn observed(
    ctx: &AnalyticsContext,
    (subject, configured): (&str, TimeMs),
    work: impl Future<Output = Result<u64, Error>>,
) -> NightlyRun {
    let _one_at_a_time = ctx.nightly_work.lock().await;
    let (began, outcome) = (ctx.proposer.clock().now(), work.await);
    let run =
        NightlyRun { tried: Some(ctx.proposer.clock().now()), ..NightlyRun::since(configured) };
    match outcome {
        Ok(rows) => {
            tracing::info!(subject, rows, "a nightly export is complete");
            NightlyRun { completed: Some(began), rows, ..run }
        }
        Err(error) => {
            tracing::warn!(subject, %error, "a nightly export failed; will retry");
            NightlyRun { problem: problem(&error), ..run }
        }
    }
}

/// The text of an error, as the catalog stores it.
pub fn problem(error: &Error) -> String {
    error.to_string().chars().take(PROBLEM_LEN_MAX).collect()
}
