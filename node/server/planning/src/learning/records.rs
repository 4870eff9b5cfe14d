//! Records why objects were moved, so that operators can ask later. Each plan that moves objects stores one file in the
//! internal bucket, with the inputs of its decisions.

use bytes::Bytes;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::{InternalBucket, parse_key};
use vaultaire_learner::planner::record::Record;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::Bucket;

/// The folder of the cluster's own plans. Each adopted bucket has another.
pub const OF_CLUSTER: &str = "learner/";

/// How many plans are kept: more than a year of them.
const PLANS_MAX: usize = 400;

/// The maximum number of records per plan. Those of the best moves are kept.
pub const RECORDS_MAX: usize = 10_000;

/// Stores the records of the plan for the midnight `until_s`, and deletes the oldest plans.
pub async fn store(
    objects: &InternalBucket,
    (bucket, folder): (&Bucket, &str),
    until_s: u64,
    records: impl Iterator<Item = Record>,
) -> Result<(), Error> {
    let lines = records.take(RECORDS_MAX).filter_map(|record| serde_json::to_string(&record).ok());
    let mut lines: Vec<String> = lines.collect();
    if lines.is_empty() {
        return Ok(());
    }
    // Keep the records of an earlier plan for the same midnight.
    let name = plan_name(folder, until_s);
    if let Ok(Some(former)) = objects.get(bucket, &parse_key(&name)?).await {
        let former = String::from_utf8_lossy(&former).into_owned();
        lines.extend(former.lines().take(RECORDS_MAX).map(str::to_owned));
    }
    objects.put(bucket, &name, Bytes::from(lines.join("\n"))).await?;
    let plans = objects.list(bucket, &prefix(folder), "").await?;
    for old in plans.iter().rev().skip(PLANS_MAX) {
        objects.delete(bucket, &old.key).await?;
    }
    Ok(())
}

/// The decision that sent an object to its tier at `sent_s`, or else what the plan for the midnight `until_s`
/// decided about it. Empty: there is none.
pub async fn json_of(
    objects: &InternalBucket,
    folder: &str,
    object: (&str, &str),
    (sent_s, until_s): (Option<u64>, u64),
) -> Result<String, Error> {
    let mut found = find(objects, folder, object, (sent_s, until_s)).await?;
    if found.is_none() && sent_s.is_some() {
        found = find(objects, folder, object, (None, until_s)).await?;
    }
    Ok(found.and_then(|record| serde_json::to_string(&record).ok()).unwrap_or_default())
}

/// Finds the record of an object's move. `sent_s` is when the move was queued, by the access log's clock. If it is
/// `None`, only the plan for the midnight `until_s` is searched.
async fn find(
    objects: &InternalBucket,
    folder: &str,
    (bucket, key): (&str, &str),
    (sent_s, until_s): (Option<u64>, u64),
) -> Result<Option<Record>, Error> {
    let Some(own) = objects.bucket().await? else { return Ok(None) };
    // The plan was for the midnight before the move, or for the next one if an operator started it.
    let midnights = match sent_s {
        Some(sent_s) => sent_s.saturating_sub(DAY_S)..sent_s + DAY_S,
        None => until_s..until_s + 1,
    };
    let before = plan_name(folder, midnights.start.saturating_sub(1));
    let plans = objects.list(&own, &prefix(folder), &before).await?;
    let end = plan_name(folder, midnights.end);
    for plan in plans.iter().take_while(|plan| plan.key.as_str() < end.as_str()) {
        if let Some(bytes) = objects.get(&own, &plan.key).await?
            && let Some(record) = find_record(&String::from_utf8_lossy(&bytes), bucket, key)
        {
            return Ok(Some(record));
        }
    }
    Ok(None)
}

fn prefix(folder: &str) -> String {
    format!("{folder}records/")
}

/// Names sort by time.
fn plan_name(folder: &str, until_s: u64) -> String {
    format!("{}{until_s:012}.jsonl", prefix(folder))
}

fn find_record(records: &str, bucket: &str, key: &str) -> Option<Record> {
    // Skip lines about other objects without parsing them.
    let quoted = serde_json::Value::from(key).to_string();
    let lines = records.lines().filter(|line| line.contains(&quoted));
    let mut records = lines.filter_map(|line| serde_json::from_str::<Record>(line).ok());
    records.find(|record| record.bucket == bucket && record.key == key)
}
