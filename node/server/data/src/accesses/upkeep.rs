//! Keeps the access log small: merges the parts of each past day into one object, and deletes old
//! days.
//!
//! **Nothing is counted twice, and nothing is lost.** The merged object appears only when it has
//! all parts of the day. From then on readers ignore the parts, which are deleted next, or after a
//! restart. A day is not merged while parts of it may still be written.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use vaultaire_cluster::error::Error;
use vaultaire_learner::logs::csv;
use vaultaire_proto::TimeMs;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::row::Bucket;

use super::objects::{InternalBucket, ListedObject};
use super::{MOVES, PREFIX};

/// The file name of a day's merged object. It sorts after the parts of the day.
const WHOLE: &str = "whole";

/// A day is merged this long after its end: by then nodes have stored their lines, or lost them.
const MERGED_AFTER_S: u64 = 2 * DAY_S;

/// How many days with entries are kept. Their age does not count, as a clock may be wrong.
pub const DAYS_MAX: usize = 540;

/// The newest days are never merged, whatever the clock says.
const UNMERGED_DAYS: usize = 2;

/// A day with more bytes is not merged, since its parts are large enough.
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Selects the objects that make up the log: of a merged day, only the merged object.
pub fn current(listed: Vec<ListedObject>) -> Vec<ListedObject> {
    let whole: BTreeSet<String> =
        listed.iter().filter(|one| is_whole(one)).map(|one| day_of(one).to_owned()).collect();
    listed.into_iter().filter(|one| is_whole(one) || !whole.contains(day_of(one))).collect()
}

/// Merges and deletes the days that are due. `now` is a time on the log's clock.
pub async fn run(objects: &InternalBucket, now: TimeMs) -> Result<(), Error> {
    let Some(bucket) = objects.bucket().await? else { return Ok(()) };
    let now_s = now.0 / 1000;
    for prefix in [PREFIX, MOVES] {
        let mut days: BTreeMap<String, Vec<ListedObject>> = BTreeMap::new();
        for one in objects.all(&bucket, prefix).await? {
            days.entry(day_of(&one).to_owned()).or_default().push(one);
        }
        let over = day_prefix(prefix, now_s.saturating_sub(MERGED_AFTER_S));
        for (index, (day, parts)) in days.iter().enumerate() {
            match day_action(index, days.len(), *day < over) {
                DayAction::Delete => {
                    for part in parts {
                        objects.delete(&bucket, &part.key).await?;
                    }
                }
                DayAction::Merge => {
                    if let Err(error) = merge_day(objects, &bucket, day, parts).await {
                        tracing::warn!(day, %error, "a day of the access log could not be compacted");
                    }
                }
                DayAction::Keep => {}
            }
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DayAction {
    Delete,
    Merge,
    Keep,
}

/// Chooses the action for the day at `index` among `days` days, where 0 is the oldest.
fn day_action(index: usize, days: usize, is_over: bool) -> DayAction {
    if index < days.saturating_sub(DAYS_MAX) {
        DayAction::Delete
    } else if is_over && index < days.saturating_sub(UNMERGED_DAYS) {
        DayAction::Merge
    } else {
        DayAction::Keep
    }
}

fn day_prefix(prefix: &str, at_s: u64) -> String {
    let Date { year, month, day } = Date::of_day(at_s / DAY_S);
    format!("{prefix}{year:04}/{month:02}/{day:02}")
}

fn day_of(listed: &ListedObject) -> &str {
    listed.key.as_str().rsplit_once('/').map_or("", |(day, _)| day)
}

fn is_whole(listed: &ListedObject) -> bool {
    listed.key.as_str().rsplit('/').next().is_some_and(|name| name.starts_with(WHOLE))
}

async fn merge_day(
    objects: &InternalBucket,
    bucket: &Bucket,
    day: &str,
    parts: &[ListedObject],
) -> Result<(), Error> {
    if !parts.iter().any(is_whole) {
        let size_bytes: u64 = parts.iter().map(|part| part.size_bytes).sum();
        if parts.len() < 2 || size_bytes > MERGED_BYTES_MAX {
            return Ok(());
        }
        let mut lines = Vec::new();
        for part in parts {
            // If a part is gone, leave the day for the next run: it would not be complete.
            let Some(bytes) = objects.get(bucket, &part.key).await? else { return Ok(()) };
            lines.extend(bytes);
        }
        let failed = |why: String| Error::Engine { what: "gzip", why };
        let (whole, kind) = match day.starts_with(PREFIX) {
            true => {
                let joined = tokio::task::spawn_blocking(move || csv::join_tables(&lines)).await;
                let joined = joined.map_err(|error| failed(error.to_string()))?;
                (joined.map_err(|error| failed(error.to_string()))?, "csv.gz")
            }
            false => (lines, "jsonl"),
        };
        objects.put(bucket, &format!("{day}/{WHOLE}.{kind}"), Bytes::from(whole)).await?;
    }
    for part in parts.iter().filter(|part| !is_whole(part)) {
        objects.delete(bucket, &part.key).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::ObjectKey;

    use super::*;

    fn listed(names: &[&str]) -> Vec<ListedObject> {
        let one =
            |name: &&str| ListedObject { key: ObjectKey::parse(name).unwrap(), size_bytes: 1 };
        names.iter().map(one).collect()
    }

    #[test]
    fn a_clock_far_ahead_deletes_no_day_and_leaves_the_newest_alone() {
        let actions = |days: usize, over: usize| -> Vec<DayAction> {
            (0..days).map(|index| day_action(index, days, index < over)).collect()
        };
        let expected = [DayAction::Merge, DayAction::Merge, DayAction::Keep, DayAction::Keep];
        assert_eq!(actions(4, 2), expected);
        // With a wrong clock every day seems to be over.
        assert_eq!(actions(4, 4), actions(4, 2));
        assert_eq!(actions(1, 1), [DayAction::Keep]);
        let many = actions(DAYS_MAX + 2, 0);
        assert_eq!(many[..3], [DayAction::Delete, DayAction::Delete, DayAction::Keep]);
        assert!(!many[2..].contains(&DayAction::Delete));
    }

    #[test]
    fn parts_of_a_whole_day_are_none_of_the_log() {
        let all = listed(&[
            "accesses/2026/12/18/101010-node-1-1-1.csv.gz",
            "accesses/2026/12/18/whole.csv.gz",
            "accesses/2026/12/19/101010-node-1-1-2.csv.gz",
        ]);
        assert_eq!(current(all.clone()), all[1..]);
        assert_eq!(day_prefix(PREFIX, 1_790_000_000), "accesses/2026/09/21");
    }
}
