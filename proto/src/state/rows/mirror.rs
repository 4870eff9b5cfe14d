//! Whether a shard mirrors a bucket, so that all its deletions replicate to the other sites.

use crate::id::BucketId;
use crate::row::replication::ShardReplication;
use crate::state::{key, rows};
use crate::tables::Reader;

pub(crate) fn is_on(reader: &dyn Reader, bucket: BucketId) -> bool {
    let row: Option<ShardReplication> = rows::get(reader, &key::shard_replication(bucket));
    row.is_some_and(|row| row.is_mirrored)
}
