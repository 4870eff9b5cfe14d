//! Orders the versions and delete markers of one key. An inventory has those that exist at one time, and a log those
//! that are written during another, so most of the work is to recognize a version that both have.

use std::collections::{BTreeSet, HashMap};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::logs::access::{Access, LoggedOperation};
use crate::logs::version_id::VersionId;
use crate::logs::versions::LAG_S;
use crate::logs::versions::evidence::RowKind;
use crate::logs::versions::history::KnownVersion;
use crate::logs::versions::link::{Link, LogTimes};

/// How far the time of an upload in a log may be from the one in an inventory.
const SAME_UPLOAD_S: u64 = 300;

/// A multipart upload is dated when it begins, and logged when it completes.
const MULTIPART_UPLOAD_S: u64 = DAY_S;

/// How many uploads around the time of a listed version are compared with it.
const NEIGHBOURS_MAX: usize = 16;

/// Oldest first. `created` has the ID that each line of the log created.
pub fn links(
    accesses: &[Access],
    created: &HashMap<u32, VersionId>,
    listed: Vec<Link>,
    times: LogTimes,
) -> Vec<Link> {
    let mut links = logged_links(accesses, created);
    let unmatched = merge_listed(&mut links, listed, times);

    // Of versions with the same time, the listed noncurrent ones are the older.
    links.splice(0..0, unmatched);
    links.sort_by_key(|link| link.version.written_s);

    drop_removed_markers(&mut links);
    add_unseen_version(&mut links, accesses, times);
    set_replaced_times(&mut links);
    links
}

fn logged_links(accesses: &[Access], created: &HashMap<u32, VersionId>) -> Vec<Link> {
    let writes = accesses.iter().enumerate();
    let writes = writes.filter(|(_, access)| access.operation != LoggedOperation::Get);

    let links = writes.map(|(index, access)| Link {
        version: KnownVersion {
            size_bytes: access.size_bytes(),
            written_s: access.at_s(),
            has_accesses: true,
            ..KnownVersion::default()
        },
        id: created.get(&access.line).copied(),
        is_marker: access.operation == LoggedOperation::Delete,
        access: Some(index),
        ..Link::default()
    });
    links.collect()
}

/// Adds to the logged links what the inventories say of them. Returns the listed links that the log lacks.
fn merge_listed(logged: &mut [Link], mut listed: Vec<Link>, times: LogTimes) -> Vec<Link> {
    let by_id = logged
        .iter()
        .enumerate()
        .filter_map(|(index, link)| Some(((link.id?, link.is_marker), index)));
    let by_id: HashMap<(VersionId, bool), usize> = by_id.collect();
    let open = logged.iter().enumerate().map(|(index, link)| (link.version.written_s, index));
    let mut open: BTreeSet<(u64, usize)> = open.collect();

    // A noncurrent version with the time of the current one must not take its upload.
    listed.sort_by_key(|link| link.listed_as == Some(RowKind::Noncurrent));

    // The surest matches come first.
    for tolerance_s in [None, Some(SAME_UPLOAD_S), Some(MULTIPART_UPLOAD_S)] {
        listed.retain(|link| {
            let index = match tolerance_s {
                None => link.id.and_then(|id| by_id.get(&(id, link.is_marker)).copied()),
                Some(tolerance_s) => nearest(link, logged, &open, tolerance_s, times),
            };
            let index =
                index.filter(|index| open.remove(&(logged[*index].version.written_s, *index)));

            index.inspect(|index| logged[*index].take_listing(link)).is_none()
        });
    }

    listed.sort_by_key(|link| link.listed_as);
    listed
}

/// The unmatched upload or deletion that most likely created a listed link.
fn nearest(
    link: &Link,
    logged: &[Link],
    open: &BTreeSet<(u64, usize)>,
    tolerance_s: u64,
    times: LogTimes,
) -> Option<usize> {
    let KnownVersion { written_s, size_bytes, is_undated, .. } = link.version;
    let may_be_same = |index: &usize| {
        let other = &logged[*index];
        other.is_marker == link.is_marker && (other.id.is_none() || link.id.is_none())
    };

    if is_undated {
        let last = open.last().map(|(_, index)| *index).filter(may_be_same);
        return last.filter(|_| link.listed_as == Some(RowKind::Current));
    }

    let is_multipart = tolerance_s > SAME_UPLOAD_S;
    if is_multipart && written_s < times.first_s {
        return None;
    }

    let from_s = written_s.saturating_sub(SAME_UPLOAD_S);
    let before = open.range((from_s, 0)..(written_s, 0)).rev().take(NEIGHBOURS_MAX);
    let after = open.range((written_s, 0)..(written_s + tolerance_s + 1, 0)).take(NEIGHBOURS_MAX);
    let candidates = before.chain(after).map(|(_, index)| *index).filter(may_be_same);

    // Logs may count the signatures of a chunked upload as its bytes.
    let has_other_size = |index: &usize| {
        let other = logged[*index].version.size_bytes;
        !link.is_marker && other.is_some() && other != size_bytes
    };
    candidates.filter(|index| !is_multipart || !has_other_size(index)).min_by_key(|index| {
        (has_other_size(index), logged[*index].version.written_s.abs_diff(written_s))
    })
}

/// If a version is listed as current long after a delete marker, a client has removed the marker.
fn drop_removed_markers(links: &mut Vec<Link>) {
    let mut current_at_s = None;

    links.retain(|link| {
        if link.is_marker {
            return current_at_s.is_none_or(|at_s| at_s < link.version.written_s + LAG_S);
        }

        let listed = link.version.listed.filter(|_| link.listed_as == Some(RowKind::Current));
        current_at_s = listed.map(|listed| listed.at_s);
        true
    });
}

/// A log that begins by reading or deleting a key shows a version that no inventory may list.
fn add_unseen_version(links: &mut Vec<Link>, accesses: &[Access], times: LogTimes) {
    let Some(first) = accesses.first() else { return };
    let shows_version = match first.operation {
        LoggedOperation::Get => true,
        LoggedOperation::Delete => first.size_bytes().is_some(),
        LoggedOperation::Put | LoggedOperation::Listed => false,
    };

    let is_listed = |link: &Link| {
        !link.is_marker && link.access.is_none() && link.version.written_s <= first.at_s()
    };
    if !shows_version || links.iter().any(is_listed) {
        return;
    }

    let version = KnownVersion {
        size_bytes: first.size_bytes(),
        written_s: times.first_s,
        is_undated: true,
        has_accesses: true,
        ..KnownVersion::default()
    };
    let place = links.partition_point(|link| link.version.written_s < times.first_s);
    links.insert(place, Link { version, ..Link::default() });
}

fn set_replaced_times(links: &mut [Link]) {
    let mut next_s = None;

    for link in links.iter_mut().rev() {
        let version = &mut link.version;
        let noncurrent_at_s = version
            .listed
            .filter(|_| link.listed_as == Some(RowKind::Noncurrent))
            .map(|listed| listed.at_s);

        let known_s = link.stated_noncurrent_s.into_iter().chain(next_s).min();
        version.replaced_s = match (known_s, noncurrent_at_s) {
            (known_s, None) => known_s,
            (Some(known_s), Some(at_s)) if known_s <= at_s + LAG_S && !version.is_undated => {
                Some(known_s)
            }
            // The inputs lack its successor. A logged version was current for some time at least.
            (known_s, Some(at_s)) if version.has_accesses => {
                Some(known_s.map_or(at_s, |known_s| known_s.min(at_s)))
            }
            (_, Some(_)) => Some(version.written_s),
        }
        .map(|at_s| at_s.max(version.written_s));

        next_s = Some(version.written_s);
    }
}
