//! Rows of the replication queues: the changes that a destination has not received yet.

use std::ops::Bound;

use crate::id::{BucketId, LinkId, VersionId};
use crate::name::ObjectKey;
use crate::row::link::{Contact, Lane, Link, Unsent, UnsentPlace, UnsentPlaces};
use crate::state::context::Context;
use crate::state::{key, rows};
use crate::tables::{Reader, Tables, prefix_end};

/// Whether a remote is known to be a plain S3 service. That is recorded before a rule names the remote.
pub(crate) fn is_foreign(reader: &dyn Reader, remote: &str) -> bool {
    rows::get::<Contact>(reader, &key::contact(remote)).is_some_and(|contact| contact.is_foreign)
}

/// Changes a link, if there is one.
pub(crate) fn with_link<T>(
    context: &mut Context<'_>,
    bucket: BucketId,
    id: LinkId,
    change: impl FnOnce(&mut Context<'_>, &mut Link) -> T,
) -> Option<T> {
    let row_key = key::link(bucket, id);
    let mut link: Link = rows::get(context.tables, &row_key)?;
    let outcome = change(context, &mut link);
    rows::put(context.tables, row_key, &link);
    Some(outcome)
}

pub(crate) fn next_number(link: &mut Link) -> u64 {
    link.next = link.next.saturating_add(1);
    link.next.saturating_sub(1)
}

/// The bytes that a row sends.
pub(crate) fn bytes_of(row: &Unsent) -> u64 {
    if row.is_whole { row.size_bytes } else { 0 }
}

pub(crate) fn insert(tables: &mut dyn Tables, link: &mut Link, lane: Lane, row: &Unsent) {
    let place = UnsentPlace { link: link.id, lane, number: row.number };
    rows::put(tables, key::unsent(link.bucket, place), row);
    let mut places = places(tables, link.bucket, &row.key, row.version);
    places.push(place);
    rows::put(
        tables,
        key::unsent_places(link.bucket, &row.key, row.version),
        &UnsentPlaces(places),
    );
    let backlog = link.backlog_mut(lane);
    backlog.first = if backlog.count == 0 { row.number } else { backlog.first.min(row.number) };
    backlog.count = backlog.count.saturating_add(1);
    backlog.size_bytes = backlog.size_bytes.saturating_add(bytes_of(row));
}

/// Removes a row, and returns it.
pub(crate) fn take(
    tables: &mut dyn Tables,
    link: &mut Link,
    lane: Lane,
    number: u64,
) -> Option<Unsent> {
    let place = UnsentPlace { link: link.id, lane, number };
    let row_key = key::unsent(link.bucket, place);
    let row: Unsent = rows::get(tables, &row_key)?;
    tables.delete(&row_key);
    let mut places = places(tables, link.bucket, &row.key, row.version);
    places.retain(|other| *other != place);
    let places_key = key::unsent_places(link.bucket, &row.key, row.version);
    match places.is_empty() {
        true => tables.delete(&places_key),
        false => rows::put(tables, places_key, &UnsentPlaces(places)),
    }
    let (bucket, id, backlog) = (link.bucket, link.id, link.backlog_mut(lane));
    backlog.count = backlog.count.saturating_sub(1);
    backlog.size_bytes = backlog.size_bytes.saturating_sub(bytes_of(&row));
    if backlog.count > 0 && backlog.first == number {
        backlog.first =
            page(tables, (bucket, id), lane, number, 1).first().map_or(number, |next| next.number);
    }
    Some(row)
}

/// Removes the rows of a version that is gone.
pub(crate) fn forget(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) {
    for place in places(context.tables, bucket, key, version) {
        with_link(context, bucket, place.link, |context, link| {
            take(context.tables, link, place.lane, place.number)
        });
    }
}

pub fn places(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Vec<UnsentPlace> {
    let row: Option<UnsentPlaces> = rows::get(reader, &key::unsent_places(bucket, key, version));
    row.unwrap_or_default().0
}

/// Whether a version is queued for some region. Lifecycle rules and tiering plans skip it until it is delivered.
pub fn waits(reader: &dyn Reader, bucket: BucketId, key: &ObjectKey, version: VersionId) -> bool {
    reader.get(&key::unsent_places(bucket, key, version)).is_some()
}

/// Rows of a lane, from a number on.
pub fn page(
    reader: &dyn Reader,
    (bucket, link): (BucketId, LinkId),
    lane: Lane,
    from: u64,
    limit: usize,
) -> Vec<Unsent> {
    let from = key::unsent(bucket, UnsentPlace { link, lane, number: from });
    let end = prefix_end(&key::lane(bucket, link, lane)).unwrap_or_default();
    let found = reader.range(Bound::Included(&from), Bound::Excluded(&end)).take(limit);
    found.map(|(row_key, value)| rows::decode(&row_key, &value)).collect()
}

/// The row with the highest number in a lane.
pub(crate) fn last(reader: &dyn Reader, link: &Link, lane: Lane) -> Option<Unsent> {
    if link.backlog(lane).count == 0 {
        return None;
    }

    let first = key::lane(link.bucket, link.id, lane);
    let end = prefix_end(&first)?;
    let last = reader.range_reverse(Bound::Included(&first), Bound::Excluded(&end)).next();
    last.map(|(row_key, value)| rows::decode(&row_key, &value))
}
