//! Adds a new version to its key: as the newest one, or at its place in the order if it comes from another region.

use crate::command::Target;
use crate::object::{Version, VersionEntry};
use crate::planted::{self, PlantedFault};
use crate::response::{PutOutcome, Response};
use crate::row::{ShardBucket, Versioning};
use crate::state::cause::Happening;
use crate::state::context::Context;
use crate::state::{
    alias, events, key, order, pending_write_back, release, rows, unlink, unsent, version,
};

/// Makes `new` the current version, as the bucket's versioning requires. Its blobs must be live.
pub(crate) fn newest(
    context: &mut Context<'_>,
    target: &Target,
    row: &ShardBucket,
    mut new: Version,
) -> Response {
    let Target { bucket, key, .. } = target;
    if row.shared.is_some() {
        let entry = VersionEntry::Object(new.clone());
        new.replication.status = unsent::queue_written(context, *bucket, key, &entry);
    }
    let mut replaced = None;
    match row.versioning {
        Versioning::Off => {
            replaced = version::head(context.tables, *bucket, key);
            if let Some(former) = &replaced {
                release::version(context, *bucket, former);
            }
        }
        Versioning::Enabled => {
            version::adopt_null_head(context, *bucket, key);
            let row_key = key::version(*bucket, key, new.id);
            rows::put(context.tables, row_key, &VersionEntry::Object(new.clone()));
        }
        Versioning::Suspended => {
            replace_null(context, target, &VersionEntry::Object(new.clone()));
        }
    }
    version::update_counters(context, *bucket, |row| {
        row.size_bytes = row.size_bytes.saturating_add(new.size_bytes);
        row.compression_saved_bytes =
            row.compression_saved_bytes.saturating_add(new.compression_saved_bytes);
    });
    version::set_head(context, *bucket, key, Some(&new));
    pending_write_back::note_write(context, target, row, replaced.as_ref());
    if context.cause.is_some() {
        let entry = VersionEntry::Object(new.clone());
        events::report(context, *bucket, key, Happening::Created, &entry);
    }
    Response::Put(PutOutcome {
        version: new.id,
        null: new.null,
        etag: new.etag,
        checksum: new.checksum,
        size_bytes: new.size_bytes,
        compression_saved_bytes: new.compression_saved_bytes,
        modified: new.modified,
    })
}

/// While versioning is suspended, a write replaces the null version.
pub(crate) fn replace_null(context: &mut Context<'_>, target: &Target, entry: &VersionEntry) {
    let Target { bucket, key, .. } = target;
    version::adopt_null_head(context, *bucket, key);
    let row_key = key::null_version(*bucket, key);
    if let Some(former) = rows::get::<VersionEntry>(context.tables, &row_key) {
        unlink::remove_entry(context, *bucket, key, &former);
    }
    rows::put(context.tables, row_key, entry);
}

/// Stores an entry in the order of its ID. Returns the key's newest entry, if that is another one.
pub(crate) fn in_order(
    context: &mut Context<'_>,
    Target { bucket, key, .. }: &Target,
    entry: &VersionEntry,
) -> Option<VersionEntry> {
    order::share(context, *bucket);
    order::note_seen(context, *bucket, entry.id());
    version::adopt_null_head(context, *bucket, key);
    let newest = version::newest(context.tables, *bucket, key);
    if planted::is(PlantedFault::MarkerRemovesVersion)
        && let (VersionEntry::DeleteMarker(_), Some(newest)) = (entry, &newest)
    {
        unlink::remove_entry(context, *bucket, key, newest);
    }

    let newer = newest.filter(|newest| newest.id() > entry.id());
    if newer.is_none() {
        unsent::queue_arrived(context, *bucket, key, entry);
    } else {
        unsent::queue_noncurrent_arrival(context, *bucket, key, entry);
    }
    rows::put(context.tables, version::row_key(*bucket, key, entry), entry);
    alias::add(context.tables, *bucket, key, entry);
    version::update_counters(context, *bucket, |row| {
        row.size_bytes = row.size_bytes.saturating_add(entry.size_bytes());
        row.compression_saved_bytes =
            row.compression_saved_bytes.saturating_add(entry.compression_saved_bytes());
    });
    if newer.is_none() || planted::is(PlantedFault::LastArrivalWins) {
        version::set_head(context, *bucket, key, entry.clone().object().as_ref());
    }

    let happening = match entry {
        VersionEntry::Object(_) => Happening::Created,
        VersionEntry::DeleteMarker(_) => Happening::MarkerCreated,
    };
    events::report(context, *bucket, key, happening, entry);
    newer
}
