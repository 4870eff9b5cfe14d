//! Rows of links. A link is a bucket with one replication destination.

use crate::id::BucketId;
use crate::row::link::{Contact, LANES, Link, Taken};
use crate::row::tombstone::remote_bucket_id;
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// Deletes what a shard knows of a bucket that is gone. It had no versions, so only removals can
/// be queued, which the sender purges in pages.
pub(crate) fn forget_bucket(context: &mut Context<'_>, bucket: BucketId) {
    for link in of_bucket(context.tables, Some(bucket)) {
        let row_key = key::link(bucket, link.id);
        if LANES.into_iter().any(|lane| link.backlog(lane).count > 0) {
            rows::put(context.tables, row_key, &Link { is_removed: true, skipped: 0, ..link });
        } else {
            context.tables.delete(&row_key);
        }
    }
    for taken in rows::all::<Taken>(context.tables, &key::rows_of_bucket(Prefix::Taken, bucket)) {
        context.tables.delete(&key::taken(bucket, taken.source));
    }
    context.tables.delete(&key::shard_replication(bucket));
}

/// The links of one bucket, or of all.
pub fn of_bucket(reader: &dyn Reader, bucket: Option<BucketId>) -> Vec<Link> {
    let prefix = bucket.map_or(key::all(Prefix::Link), |id| key::rows_of_bucket(Prefix::Link, id));
    rows::all(reader, &prefix)
}

/// The destination as it is named in records of its removals. None: it has not answered yet.
pub(crate) fn destination_of(context: &Context<'_>, link: &Link) -> Option<u64> {
    let contact: Contact = rows::get(context.tables, &key::contact(&link.remote))?;
    Some(remote_bucket_id(contact.heard?.cluster, link.destination_id?))
}

pub(crate) fn note_taken(context: &mut Context<'_>, bucket: BucketId, taken: Option<Taken>) {
    let Some(taken) = taken else { return };

    let row_key = key::taken(bucket, taken.source);
    if rows::get::<Taken>(context.tables, &row_key).is_none_or(|row| row.number <= taken.number) {
        rows::put(context.tables, row_key, &taken);
    }
}
