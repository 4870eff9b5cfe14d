//! A shard's own copy of the bucket and backend configuration from the control group (I10). Each push carries a
//! generation counter, and older generations are ignored, so a late push cannot undo a newer one.

use crate::command::ConfigureBucket;
use crate::id::{BackendId, BucketId};
use crate::response::Response;
use crate::row::source_bucket::AdoptionMode;
use crate::row::{BackendState, BucketPhase, ShardBackend, ShardBucket, Versioning};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{epoch, rows};
use crate::tables::{Reader, scan};

/// Stores a bucket's configuration, and reports whether this shard has nothing in the bucket.
pub(crate) fn configure_bucket(context: &mut Context<'_>, configure: &ConfigureBucket) -> Response {
    let row_key = key::shard_bucket(configure.bucket);
    let former: Option<ShardBucket> = rows::get(context.tables, &row_key);
    if former.is_none_or(|row| row.generation <= configure.generation) {
        let row = ShardBucket {
            generation: configure.generation,
            phase: configure.phase,
            versioning: configure.versioning,
            objects: former.map_or(0, |row| row.objects),
            size_bytes: former.map_or(0, |row| row.size_bytes),
            compression_saved_bytes: former.map_or(0, |row| row.compression_saved_bytes),
            share: former.and_then(|row| row.share),
            shared: former.and_then(|row| row.shared),
            has_only_timed_ids: former.is_some_and(|row| row.has_only_timed_ids),
            has_aliases: former.is_some_and(|row| row.has_aliases),
            adoption: configure.adoption,
        };
        rows::put(context.tables, row_key, &row);

        let is_cutover = former.is_some_and(|row| row.adoption == Some(AdoptionMode::Indexing))
            && row.adoption == Some(AdoptionMode::Owned);
        if is_cutover && row.versioning != Versioning::Off {
            let now = context.now;
            rows::pending_write_back::count(context, configure.bucket, |all| {
                all.cutover = Some(now)
            });
        }

        if row.phase == BucketPhase::Deleted {
            context.tables.delete(&key::shard_events(configure.bucket));
            rows::link::forget_bucket(context, configure.bucket);
        }
    }
    Response::Configured { empty: is_empty(context.tables, configure.bucket) }
}

/// Whether a bucket has no object, version, delete marker or upload in this shard.
pub fn is_empty(reader: &dyn Reader, bucket: BucketId) -> bool {
    !has_versions(reader, bucket) && !has_rows(reader, Prefix::Upload, bucket)
}

pub(crate) fn has_versions(reader: &dyn Reader, bucket: BucketId) -> bool {
    has_rows(reader, Prefix::Head, bucket) || has_rows(reader, Prefix::Version, bucket)
}

fn has_rows(reader: &dyn Reader, prefix: Prefix, bucket: BucketId) -> bool {
    scan(reader, &key::rows_of_bucket(prefix, bucket)).next().is_some()
}

pub(crate) fn configure_backend(
    context: &mut Context<'_>,
    backend: BackendId,
    generation: u64,
    state: BackendState,
) -> Response {
    let row_key = key::shard_backend(backend);
    let former: Option<ShardBackend> = rows::get(context.tables, &row_key);
    if former.is_none_or(|row| row.generation <= generation) {
        let row = ShardBackend {
            generation,
            state,
            live_blobs: former.map_or(0, |row| row.live_blobs),
            live_bytes: former.map_or(0, |row| row.live_bytes),
        };
        rows::put(context.tables, row_key, &row);
        if state.is_gone() {
            epoch::skip_gone_backends(context);
        }
    }
    Response::Done
}
