//! The nightly load of a PostgreSQL database: it adds the rows that are missing and removes those that are
//! outdated. It can be interrupted at any point, and repeated.

use futures::future::BoxFuture;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::{MOVES, moves};
use vaultaire_learner::digest::events::Note;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::audit::{Attribution, AuditRecord};
use vaultaire_proto::row::events::Webhook;
use vaultaire_proto::row::inventory::NightlyRun;
use vaultaire_proto::{BucketId, BucketName, Consistency, GroupId, Operation, TimeMs};
use vaultaire_router::http_date::iso8601;

use crate::inventory::context::AnalyticsContext;
use crate::inventory::facts::{BucketFacts, ObjectScan, dollars};
use crate::inventory::reads::ReadLog;
use crate::inventory::run::observed;
use crate::inventory::{accesses, covered};
use crate::postgres::changes::UserNames;
use crate::postgres::connection::{Connection, SUMS_MAX, storable};
use crate::postgres::objects::{ObjectWriter, end_of_keys};

/// Replaces the sums of the day that is its parameter.
const SUM_UP: &str = "WITH sums AS (INSERT INTO vaultaire.buckets (day, bucket, tier, objects, size, month_usd) \
    SELECT $1::date, bucket, coalesce(tier, ''), count(*), sum(size), sum(month_usd) FROM vaultaire.objects GROUP BY 2, 3 \
    ON CONFLICT (day, bucket, tier) DO UPDATE SET objects = excluded.objects, size = excluded.size, month_usd = excluded.month_usd RETURNING bucket, tier) \
    DELETE FROM vaultaire.buckets WHERE day = $1::date AND (bucket, tier) NOT IN (TABLE sums)";

/// Loads a database, and records the outcome.
pub fn attempt<'a>(
    ctx: &'a AnalyticsContext,
    row: &'a Webhook,
) -> BoxFuture<'a, Result<NightlyRun, Error>> {
    Box::pin(async move {
        let subject = format!("database {}", row.name);
        let configured =
            row.database.as_ref().map(|database| database.load.configured).unwrap_or_default();
        let attempt = observed(ctx, (&subject, configured), everything(ctx, row)).await;
        ctx.control
            .propose(
                &subject,
                Operation::NoteLoad { name: row.name.clone(), attempt: attempt.clone() },
            )
            .await?;
        Ok(attempt)
    })
}

async fn everything(ctx: &AnalyticsContext, row: &Webhook) -> Result<u64, Error> {
    let (database, today) =
        (&Connection::open(ctx, row).await?, iso8601(ctx.proposer.clock().now()));
    database.make_tables().await?;
    let objects = buckets(ctx, database, None).await?;
    remove_former_buckets(ctx, database).await?;
    database.ask_within(SUMS_MAX, SUM_UP, &[&today]).await?;
    savings(ctx, database).await?;
    recorded_moves(ctx, database).await?;
    for group in 0..=ctx.proposer.catalog().cluster().shards {
        audit_records(ctx, database, GroupId(group)).await?;
    }
    Ok(objects)
}

/// Loads the objects of one bucket or of all, and counts them.
pub async fn buckets(
    ctx: &AnalyticsContext,
    database: &Connection,
    only: Option<BucketId>,
) -> Result<u64, Error> {
    let (log, mut objects) = (ReadLog::read(ctx).await?, 0);
    for bucket in covered(ctx, only).await? {
        let mut scan = ObjectScan::new(BucketFacts::read(ctx, &bucket).await?, log.of(&bucket));
        let mut has_name = true;
        while has_name && !scan.is_over() {
            let writer = ObjectWriter::begin(ctx, database).await?;
            has_name = bucket_named(ctx, bucket.name.as_str()).await? == Some(bucket.id);
            if has_name {
                let (rest, count) = writer.load_page(&bucket.name, scan).await?;
                (scan, objects) = (rest, objects + count);
            }
            database.commit().await?;
        }
    }
    Ok(objects)
}

async fn remove_former_buckets(ctx: &AnalyticsContext, database: &Connection) -> Result<(), Error> {
    let mut after = String::new();
    while let Some(name) = database
        .ask("SELECT bucket FROM vaultaire.objects WHERE bucket > $1 ORDER BY 1 LIMIT 1", &[&after])
        .await?
        .pop()
    {
        let writer = ObjectWriter::begin(ctx, database).await?;
        if bucket_named(ctx, &name).await?.is_none() {
            writer.remove_others(&name, (String::new(), end_of_keys()), "[]").await?;
        }
        database.commit().await?;
        after = name;
    }
    Ok(())
}

/// The table identifies buckets by name, and another bucket may have taken that name.
async fn bucket_named(ctx: &AnalyticsContext, name: &str) -> Result<Option<BucketId>, Error> {
    let Ok(name) = BucketName::parse(name) else { return Ok(None) };
    let found = queries::bucket(ctx.proposer.catalog(), Consistency::Linearizable, name).await?;
    Ok(found.filter(|row| !row.rules.is_forwarded()).map(|row| row.id))
}

/// Loads the savings ledger. A new price book changes all of its days.
async fn savings(ctx: &AnalyticsContext, database: &Connection) -> Result<(), Error> {
    let days = ctx.ledger.savings().await?.unwrap_or_default().days;
    let Some(first) = days.first() else { return Ok(()) };
    let rows = Vec::from_iter(days.iter().map(|day| json!({ "day": day.day, "all_hot_usd": dollars(day.all_hot), "paid_usd": dollars(day.paid) })));
    database.begin().await?;
    database.ask("DELETE FROM vaultaire.savings WHERE day >= $1::date", &[&first.day]).await?;
    database.insert(("savings", "day, all_hot_usd, paid_usd"), rows).await?;
    database.commit().await
}

async fn recorded_moves(ctx: &AnalyticsContext, database: &Connection) -> Result<(), Error> {
    let (objects, known) = (&ctx.history.objects, latest(ctx, database, "moves WHERE true").await?);
    for (_, key) in accesses::parts_since(objects, MOVES, known).await? {
        let part = objects.get_listed(&key).await?.unwrap_or_default();
        for lines in Vec::from_iter(String::from_utf8_lossy(&part).lines()).chunks(queries::PAGE) {
            let rows = Vec::from_iter(lines.iter().filter_map(|line| {
                let (at_s, bucket, key, Note::Moved(tier)) = moves::parse(line)? else { return None };
                Some(json!({ "at": iso8601(TimeMs(at_s * 1000)), "bucket": bucket, "key": storable(&key), "tier": tier }))
            }));
            database.insert(("moves", "at, bucket, key, tier"), rows).await?;
        }
    }
    Ok(())
}

/// Records come newest first, so all go in one transaction: the next load would not see a gap.
async fn audit_records(
    ctx: &AnalyticsContext,
    database: &Connection,
    group: GroupId,
) -> Result<(), Error> {
    let known = latest(ctx, database, &format!("audit WHERE shard = {}", group.0)).await?;
    let (mut before, mut users) = (u64::MAX, UserNames::default());
    database.begin().await?;
    loop {
        let mut page = queries::audit_records(
            ctx.proposer.catalog(),
            Consistency::Linearizable,
            group,
            before,
            None,
            String::new(),
            queries::PAGE,
        )
        .await?;
        page.retain(|record| Some(record.at) >= known);
        if page.is_empty() {
            return database.commit().await;
        }
        let mut rows = Vec::new();
        for AuditRecord { number, at, attribution } in page {
            let Attribution {
                user,
                access_key,
                via,
                address,
                action,
                subject,
                principal,
                details,
                ..
            } = attribution;
            let who = users.of(ctx, user).await?;
            rows.push(json!({
                "at": iso8601(at), "who": who, "via": via, "address": address, "access_key": access_key,
                "action": action, "subject": storable(&subject), "shard": group.0, "number": number,
                "principal": storable(&principal), "details": details,
            }));
            before = number;
        }
        database
            .insert(
                ("audit", "at, who, via, address, access_key, action, subject, shard, number, principal, details"),
                rows,
            )
            .await?;
    }
}

/// The time of the newest of some rows, ignoring those that a wrong clock has dated in the future.
async fn latest(
    ctx: &AnalyticsContext,
    database: &Connection,
    rows: &str,
) -> Result<Option<TimeMs>, Error> {
    let question = format!(
        "SELECT (extract(epoch FROM at) * 1000)::int8::text FROM vaultaire.{rows} AND at <= $1::timestamptz ORDER BY at DESC LIMIT 1"
    );
    let found = database.ask(&question, &[&iso8601(ctx.proposer.clock().now())]).await?;
    Ok(found.first().and_then(|text| text.parse().ok()).map(TimeMs))
}
