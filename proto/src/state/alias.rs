//! The index from aliases to version IDs. An *alias* is the version ID that a migrated version had in its source
//! bucket, and that clients still use. `version::find` resolves aliases through this index for every command and
//! query.

use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::row::ShardBucket;
use crate::state::{key, rows};
use crate::tables::{Reader, Tables};

/// The id of the version whose alias has the id `alias`.
pub(crate) fn resolve(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    alias: VersionId,
) -> Option<VersionId> {
    rows::get(reader, &key::version_alias(bucket, key, alias))
}

/// Whether a version of the bucket has or had an alias in this shard.
pub(crate) fn has_any(reader: &dyn Reader, bucket: BucketId) -> bool {
    let row: Option<ShardBucket> = rows::get(reader, &key::shard_bucket(bucket));
    row.is_some_and(|row| row.has_aliases)
}

pub(crate) fn add(
    tables: &mut dyn Tables,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    if let Some(alias) = entry.alias().and_then(VersionId::of_name) {
        rows::put(tables, key::version_alias(bucket, key, alias), &entry.id());
        rows::update::<ShardBucket>(tables, key::shard_bucket(bucket), |row| {
            row.has_aliases = true
        });
    }
}

pub(crate) fn remove(
    tables: &mut dyn Tables,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    let Some(alias) = entry.alias().and_then(VersionId::of_name) else { return };
    let row_key = key::version_alias(bucket, key, alias);

    // Two regions that migrated the same source may have given one alias to two versions.
    let indexed: Option<VersionId> = rows::get(&*tables, &row_key);
    if indexed == Some(entry.id()) {
        tables.delete(&row_key);
    }
}
