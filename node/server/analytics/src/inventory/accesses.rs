//! Exports the access log as an inventory table, with one run (set of files) for each day. Exported days are kept
//! even after the access log has expired them.

use std::io::Cursor;

use bytes::Bytes;
use chrono::{NaiveDate, NaiveTime};
use flate2::bufread::MultiGzDecoder;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::accesses::{PREFIX, upkeep};
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::{ObjectKey, TimeMs};

use crate::inventory::context::AnalyticsContext;
use crate::inventory::destination::Destination;
use crate::inventory::file::{Cell, Cells, Column, ColumnKind};
use crate::inventory::off_runtime;

const COLUMNS: [Column; 6] = [
    Column { title: "Timestamp", name: "timestamp", kind: ColumnKind::Time },
    Column { title: "Bucket", name: "bucket", kind: ColumnKind::Text },
    Column { title: "Key", name: "key", kind: ColumnKind::Text },
    Column { title: "Operation", name: "operation", kind: ColumnKind::Text },
    Column { title: "Size", name: "size", kind: ColumnKind::Number },
    Column { title: "Bytes", name: "bytes", kind: ColumnKind::Number },
];

const LINES_AT_ONCE: usize = 5000;

type Lines = csv::Reader<MultiGzDecoder<Cursor<Bytes>>>;

/// Writes the days that may have grown since the last run, and returns the number of rows.
pub async fn write(
    ctx: &AnalyticsContext,
    destination: &Destination<'_>,
    last_run: Option<TimeMs>,
) -> Result<u64, Error> {
    let (objects, mut rows) = (&ctx.history.objects, 0);
    let _not_while_it_is_tidied = ctx.history.lock.lock().await;
    let parts = parts_since(objects, PREFIX, last_run).await?;
    let days = Vec::from_iter(parts.chunk_by(|one, next| one.0 == next.0));
    for day in days {
        let mut delivery = destination.replace(day[0].0, COLUMNS.to_vec());
        for (_, key) in day {
            let Some(part) = objects.get_listed(key).await? else { continue };
            let mut lines = csv::Reader::from_reader(MultiGzDecoder::new(Cursor::new(part)));
            while !lines.is_done() {
                let cells;
                (lines, cells) = off_runtime(lines, next_cells).await?;
                delivery.add(cells).await?;
            }
        }
        rows += delivery.finish().await?;
    }
    Ok(rows)
}

/// The parts of a log in order, each with its day. Days that ended well before `since` are omitted.
pub async fn parts_since(
    objects: &InternalBucket,
    prefix: &str,
    since: Option<TimeMs>,
) -> Result<Vec<(TimeMs, ObjectKey)>, Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(Vec::new()) };
    let since = since.map(|since| since.min(objects.proposer.clock().now()));
    let dated =
        upkeep::current(objects.all(&bucket, prefix).await?).into_iter().filter_map(|part| {
            let (day, _) =
                NaiveDate::parse_and_remainder(part.key.as_str().strip_prefix(prefix)?, "%Y/%m/%d")
                    .ok()?;
            Some((
                TimeMs(day.and_time(NaiveTime::MIN).and_utc().timestamp_millis().try_into().ok()?),
                part.key,
            ))
        });
    Ok(dated.filter(|(day, _)| Some(day.plus_ms(2 * DAY_S * 1000)) > since).collect())
}

fn next_cells(lines: &mut Lines) -> Result<Cells, Error> {
    let mut cells = Vec::new();
    for line in lines.records().take(LINES_AT_ONCE) {
        let line = line.map_err(|error| Error::engine("the access log", error))?;
        let text = |place| Some(Cell::Text(line.get(place).unwrap_or_default().to_owned()));
        let number = |place| line.get(place)?.parse::<u64>().ok();
        // A merged day repeats the header line of each part.
        let Some(at_s) = number(0) else { continue };
        cells.extend([
            Some(Cell::Time(TimeMs(at_s * 1000))),
            text(1),
            text(2),
            text(3),
            number(4).map(Cell::Number),
            number(5).map(Cell::Number),
        ]);
    }
    Ok(cells)
}
