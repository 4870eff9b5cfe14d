//! Reads and writes the metering records, which are objects in the internal bucket. Each holds running totals and is
//! replaced as a whole, so a repeated write counts nothing twice.
//!
//! ```text
//! metering/2026-12-20/usage-1-3-8.json   the requests of generation 1, node 3, incarnation 8
//! metering/2026-12-20/stored.json        the scans of that day
//! metering/write-times.json              log positions by time
//! metering/hot-tier.json                 the hot tier of the last plan
//! metering/missing.json                  the copies that `verify` has found missing
//! metering-disks/2026-12-20/stored.json  the scans of cold disks on that day
//! ```

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::{InternalBucket, is_lost, json, parse_key};
use vaultaire_data::accesses::upkeep::DAYS_MAX;
use vaultaire_data::accesses::writer::NodeRun;
use vaultaire_learner::metering::quantities::{ByBucket, Records, StoredDay, Usage, add_usage};
use vaultaire_proto::ObjectKey;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::row::Bucket;

pub const WRITE_TIMES: &str = "metering/write-times.json";
pub const HOT_TIER: &str = "metering/hot-tier.json";

const STORED: &str = "stored.json";

const READS_IN_FLIGHT: usize = 16;

/// Cloud backends and cold disks have separate series of records, which begin on different days.
#[derive(Clone, Copy, Debug)]
pub enum Series {
    Clouds,
    Disks,
}

impl Series {
    fn prefix(self) -> &'static str {
        match self {
            Self::Clouds => "metering/",
            Self::Disks => "metering-disks/",
        }
    }
}

/// The record of a day, as it is listed.
struct Listed {
    key: ObjectKey,
    day: u64,
    is_scan: bool,
}

/// The cluster's time, which a demonstration does not speed up.
pub fn now_s(objects: &InternalBucket) -> u64 {
    objects.proposer.clock().now().0 / 1000
}

pub fn usage_name(day: u64, generation: u32, NodeRun { node, incarnation }: NodeRun) -> String {
    let prefix = Series::Clouds.prefix();
    format!("{prefix}{}/usage-{generation}-{node}-{incarnation}.json", Date::of_day(day))
}

pub fn stored_name(series: Series, day: u64) -> String {
    format!("{}{}/{STORED}", series.prefix(), Date::of_day(day))
}

pub async fn has_begun(objects: &InternalBucket, series: Series) -> Result<bool, Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(false) };
    Ok(!list(objects, &bucket, series).await?.is_empty())
}

/// None: there is no such record, or it is lost or unreadable.
pub async fn get<T: DeserializeOwned>(
    objects: &InternalBucket,
    name: &str,
) -> Result<Option<T>, Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(None) };
    let key = parse_key(name)?;
    Ok(parse(get_bytes(objects, &bucket, &key).await?))
}

pub async fn put(
    objects: &InternalBucket,
    name: &str,
    record: &(impl Serialize + Sync),
) -> Result<(), Error> {
    let bytes = json(record)?;
    let bucket = match objects.bucket().await? {
        Some(bucket) if bucket.settled => bucket,
        Some(_) | None => objects.make_bucket().await?,
    };
    objects.put(&bucket, name, bytes).await
}

/// Reads all records that are needed to price a period.
pub async fn read(
    objects: &InternalBucket,
    series: Series,
    time_s: Range<u64>,
) -> Result<Records, Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(Records::default()) };
    let mut listed = list(objects, &bucket, series).await?;

    let days = time_s.start / DAY_S..time_s.end.div_ceil(DAY_S);
    let scanned: BTreeSet<u64> =
        listed.iter().filter(|one| one.is_scan).map(|one| one.day).collect();
    let scan_before = scanned.range(..days.start).next_back().copied();
    let scan_after = scanned.range(days.end..).next().copied();
    let is_adjacent =
        |one: &Listed| one.is_scan && [scan_before, scan_after].contains(&Some(one.day));
    listed.retain(|one| days.contains(&one.day) || is_adjacent(one));

    let mut records = Records { first_day: scanned.first().copied(), ..Records::default() };
    for batch in listed.chunks(READS_IN_FLIGHT) {
        let mut reads = Vec::new();
        for one in batch {
            reads.push(get_bytes(objects, &bucket, &one.key));
        }

        let contents = try_join_all(reads).await?;
        for (one, bytes) in batch.iter().zip(contents) {
            if add(&mut records, one, bytes).is_none() {
                records.damaged_days.insert(one.day);
            }
        }
    }
    Ok(records)
}

/// Keeps as many days as the access log does. Their age does not count, as a clock may be wrong.
pub async fn delete_oldest(objects: &InternalBucket, series: Series) -> Result<(), Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(()) };
    let listed = list(objects, &bucket, series).await?;

    let days: BTreeSet<u64> = listed.iter().map(|one| one.day).collect();
    let Some(first_kept) = days.into_iter().nth_back(DAYS_MAX - 1) else { return Ok(()) };
    for one in listed {
        if one.day < first_kept {
            objects.delete(&bucket, &one.key).await?;
        }
    }
    Ok(())
}

async fn list(
    objects: &InternalBucket,
    bucket: &Bucket,
    series: Series,
) -> Result<Vec<Listed>, Error> {
    let all = objects.all(bucket, series.prefix()).await?;
    Ok(all.into_iter().filter_map(|one| Listed::of(one.key, series)).collect())
}

async fn get_bytes(
    objects: &InternalBucket,
    bucket: &Bucket,
    key: &ObjectKey,
) -> Result<Option<Bytes>, Error> {
    match objects.get(bucket, key).await {
        Err(error) if is_lost(&error) => {
            tracing::warn!(%key, %error, "a metering record is lost");
            Ok(None)
        }
        found => found,
    }
}

/// None: the record is lost or unreadable.
fn add(records: &mut Records, listed: &Listed, bytes: Option<Bytes>) -> Option<()> {
    if listed.is_scan {
        let scans: StoredDay = parse(bytes)?;
        records.stored.insert(listed.day, scans);
    } else {
        let usage: ByBucket<Usage> = parse(bytes)?;
        add_usage(records.usage.entry(listed.day).or_default(), &usage);
    }
    Some(())
}

fn parse<T: DeserializeOwned>(bytes: Option<Bytes>) -> Option<T> {
    serde_json::from_slice(&bytes?).ok()
}

impl Listed {
    /// None: it is not the record of a day.
    fn of(key: ObjectKey, series: Series) -> Option<Self> {
        let (date, name) = key.as_str().strip_prefix(series.prefix())?.split_once('/')?;
        let day = Date::parse(date)?.day_number();
        let is_scan = name == STORED;
        (is_scan || name.starts_with("usage-")).then_some(Self { key, day, is_scan })
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::NodeId;

    use super::*;

    #[test]
    fn names_tell_the_day_and_the_kind() {
        let read = |name: &str| {
            Listed::of(parse_key(name).unwrap(), Series::Clouds)
                .map(|listed| (listed.day, listed.is_scan))
        };
        let run = NodeRun { node: NodeId(3), incarnation: 8 };

        assert_eq!(read(&usage_name(20_545, 1, run)), Some((20_545, false)));
        assert_eq!(read(&stored_name(Series::Clouds, 20_545)), Some((20_545, true)));
        assert_eq!(read(&stored_name(Series::Disks, 20_545)), None);
        assert_eq!(read(WRITE_TIMES), None);
    }
}
