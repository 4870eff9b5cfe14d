//! Keeps the PostgreSQL table `objects` equal to the catalog. An event only names the key to refresh: the values
//! come from a snapshot of the shards that is taken while the database's lock is held. Each write is therefore at
//! least as new as all earlier ones, on any node, whether it is a repeat, an event or part of the nightly load.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use vaultaire_cluster::catalog::views::ShardViews;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListedObject, queries};
use vaultaire_proto::{BucketName, Consistency, ObjectKey, VersionId};
use vaultaire_router::http_date::iso8601;

use crate::inventory::columns::{self, ObjectColumn};
use crate::inventory::context::AnalyticsContext;
use crate::inventory::facts::{BucketFacts, ObjectFacts, ObjectScan, current};
use crate::inventory::file::Cell;
use crate::inventory::off_runtime;
use crate::postgres::connection::{Connection, rows_of, storable};

/// Only the nightly load computes these columns. An event keeps them unless the object was replaced.
const OF_READS: [&str; 2] = ["last_read_date", "reads_30d"];

/// How many rows one statement removes at most, so that it ends in time.
const SWEPT_MAX: usize = 20_000;

/// A transaction that holds the lock.
pub struct ObjectWriter<'a> {
    ctx: &'a AnalyticsContext,
    database: &'a Connection,
    views: ShardViews,
}

/// Two JSON arrays.
struct EncodedObjects {
    rows: String,
    keys: String,
    count: u64,
}

impl<'a> ObjectWriter<'a> {
    pub async fn begin(ctx: &'a AnalyticsContext, database: &'a Connection) -> Result<Self, Error> {
        database.begin().await?;
        Ok(Self { ctx, database, views: ShardViews::take(&ctx.groups).await? })
    }

    /// Updates the rows of these keys to the current state of their objects.
    pub async fn refresh(&self, name: &BucketName, keys: BTreeSet<ObjectKey>) -> Result<(), Error> {
        let bucket = match queries::bucket(
            self.ctx.proposer.catalog(),
            Consistency::Linearizable,
            name.clone(),
        )
        .await?
        {
            Some(row) => Some(BucketFacts::read(self.ctx, &row).await?),
            None => None,
        };
        let generation = self.ctx.proposer.catalog().cluster().generation;
        let (_, (present, gone)) = off_runtime(self.views.clone(), move |views| {
            let (mut present, mut gone) = (Vec::new(), Vec::new());
            for key in keys.into_iter().filter(fits) {
                match bucket.as_ref().and_then(|bucket| find(views, bucket, &key)) {
                    Some(facts) => present.push(facts),
                    None => gone.push(key.as_str().to_owned()),
                }
            }
            Ok((encode(views, generation, present), json!(gone).to_string()))
        })
        .await?;
        // Statistics may still call the bucket empty, so the planner is left no choice but to look each key up.
        let delete = "DELETE FROM vaultaire.objects WHERE ctid = ANY (ARRAY(SELECT (SELECT ctid FROM vaultaire.objects WHERE bucket = $1 AND key = gone) \
            FROM json_array_elements_text($2::json) AS gone))";
        self.database.ask(delete, &[name.as_str(), &gone]).await?;
        self.database.ask(&upsert(&OF_READS), &[&present.rows]).await.map(drop)
    }

    /// Writes the next page of a scan, and removes what the table has between its keys. Returns its number of rows.
    pub async fn load_page(
        &self,
        name: &BucketName,
        scan: ObjectScan,
    ) -> Result<(ObjectScan, u64), Error> {
        let (views, generation) =
            (self.views.clone(), self.ctx.proposer.catalog().cluster().generation);
        let after = bound(&scan);
        let (scan, page) =
            off_runtime(scan, move |scan| Ok(encode(&views, generation, scan.page(&views)?)))
                .await?;
        self.remove_others(name.as_str(), (after, bound(&scan)), &page.keys).await?;
        self.database.ask(&upsert(&[]), &[&page.rows]).await?;
        Ok((scan, page.count))
    }

    /// Removes the rows after one key and up to another, except those in the JSON array `kept`.
    pub async fn remove_others(
        &self,
        bucket: &str,
        (after, until): (String, String),
        kept: &str,
    ) -> Result<(), Error> {
        let sweep = format!(
            "WITH seen AS (SELECT ctid, key FROM vaultaire.objects WHERE bucket = $1 AND key > $2 AND key <= $3 ORDER BY key LIMIT {SWEPT_MAX}), \
             gone AS (DELETE FROM vaultaire.objects WHERE ctid = ANY (ARRAY( \
                SELECT ctid FROM seen WHERE key NOT IN (SELECT json_array_elements_text($4::json))))) \
             SELECT max(key) FROM seen HAVING count(*) = {SWEPT_MAX}"
        );
        let mut next = Some(after);
        while let Some(after) = next {
            next = self.database.ask(&sweep, &[bucket, &after, &until, kept]).await?.pop();
        }
        Ok(())
    }
}

/// A string that sorts after every key.
pub fn end_of_keys() -> String {
    char::MAX.to_string().repeat(ObjectKey::LEN_MAX / char::MAX.len_utf8() + 1)
}

/// The scan's position, cut at any NUL character. No key of the table lies between the cut key and the whole one.
fn bound(scan: &ObjectScan) -> String {
    scan.position().and_then(|key| key.split('\0').next()).map_or_else(end_of_keys, str::to_owned)
}

/// A key with a NUL character is not stored: with a replacement character, it could equal another object's key.
fn fits(key: &ObjectKey) -> bool {
    !key.as_str().contains('\0')
}

fn find(views: &ShardViews, bucket: &Arc<BucketFacts>, key: &ObjectKey) -> Option<ObjectFacts> {
    let object = ListedObject { key: key.clone(), version: views.object(bucket.row.id, key)? };
    Some(bucket.describe(Some(views), current(object), None))
}

fn table_columns() -> Vec<ObjectColumn> {
    let left_out = [&columns::RARE[..], &["IsLatest", "IsDeleteMarker"]].concat();
    columns::ALL.iter().copied().filter(|own| !left_out.contains(&own.column.title)).collect()
}

/// Rows that are the same are not written again.
fn upsert(kept: &[&str]) -> String {
    let list = |of: &dyn Fn(&str) -> String| {
        Vec::from_iter(table_columns().iter().map(|own| of(own.column.name))).join(", ")
    };
    let (names, former) = (list(&str::to_owned), list(&|name| format!("known.{name}")));
    let new = list(&|name| match kept.contains(&name) {
        true => format!(
            "CASE WHEN known.last_modified_date = excluded.last_modified_date THEN known.{name} END"
        ),
        false => format!("excluded.{name}"),
    });
    format!(
        "INSERT INTO vaultaire.objects AS known ({names}, sequencer) SELECT {names}, sequencer FROM {} ON CONFLICT (bucket, key) \
         DO UPDATE SET ({names}, sequencer) = ({new}, excluded.sequencer) WHERE ({former}) IS DISTINCT FROM ({new})",
        rows_of("objects")
    )
}

fn encode(views: &ShardViews, generation: u32, mut objects: Vec<ObjectFacts>) -> EncodedObjects {
    objects.retain(|facts| fits(&facts.key));
    let columns = table_columns();
    let rows = objects.iter().map(|facts| {
        let position = VersionId {
            generation,
            index: views.log_index(facts.bucket.row.id, &facts.key),
            sub: u32::MAX,
        };
        let cells =
            columns.iter().filter_map(|own| Some((own.column.name, to_json((own.cell)(facts)?))));
        Value::from_iter(cells.chain([("sequencer", sequencer(position).into())])).to_string()
    });
    let keys = Value::from_iter(objects.iter().map(|facts| facts.key.as_str())).to_string();
    EncodedObjects {
        rows: format!("[{}]", Vec::from_iter(rows).join(",")),
        keys,
        count: objects.len() as u64,
    }
}

/// The `sequencer` of an event, in the format of webhook messages.
pub fn sequencer(position: VersionId) -> String {
    position.to_string().to_ascii_uppercase()
}

fn to_json(cell: Cell) -> Value {
    match cell {
        Cell::Text(text) => storable(&text).into(),
        Cell::Pairs(pairs) => {
            pairs.iter().map(|(name, value)| (storable(name), storable(value))).collect()
        }
        Cell::Number(number) => number.into(),
        Cell::Real(real) => real.into(),
        Cell::Flag(flag) => flag.into(),
        // Years after 9999 get a sign, which PostgreSQL does not read.
        Cell::Time(time) => iso8601(time).trim_start_matches('+').into(),
    }
}
