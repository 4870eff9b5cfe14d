//! Reads the rows of buckets in the control group.

use crate::id::{BucketId, UserId};
use crate::name::BucketName;
use crate::rejection::Rejection;
use crate::row::{Bucket, BucketExtras, BucketPhase};
use crate::state::context::Context;
use crate::state::{key, rows};
use crate::tables::{Reader, scan};

/// The bucket that has this name now.
pub fn by_name(reader: &(impl Reader + ?Sized), name: &BucketName) -> Option<Bucket> {
    let id = reader.get(&key::bucket_by_name(name.as_str()))?;
    let id: [u8; 8] = id.as_ref().try_into().ok()?;
    rows::get(reader, &key::bucket(BucketId(u64::from_be_bytes(id))))
}

/// The settings of a bucket that are stored separately from its main row.
pub fn extras(reader: &dyn Reader, id: BucketId) -> BucketExtras {
    rows::get(reader, &key::bucket_extras(id)).unwrap_or_default()
}

/// The buckets of a user, by name.
pub fn of_owner(reader: &dyn Reader, owner: UserId) -> Vec<Bucket> {
    scan(reader, &key::bucket_by_owner(owner, ""))
        .filter_map(|(_, id)| {
            let id: [u8; 8] = id.as_ref().try_into().ok()?;
            rows::get(reader, &key::bucket(BucketId(u64::from_be_bytes(id))))
        })
        .collect()
}

pub(crate) fn get_open(context: &Context<'_>, id: BucketId) -> Result<Bucket, Rejection> {
    let row: Bucket = rows::get(context.tables, &key::bucket(id)).ok_or(Rejection::NoSuchBucket)?;
    match row.phase {
        BucketPhase::Deleted => Err(Rejection::NoSuchBucket),
        BucketPhase::Deleting => Err(Rejection::OperationAborted),
        // One change at a time: the next would have to wait for the same shards anyway.
        BucketPhase::Open if !row.settled => Err(Rejection::OperationAborted),
        BucketPhase::Open => Ok(row),
    }
}
