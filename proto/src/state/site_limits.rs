//! Limits the number of buckets that joined sites share, because each needs a replication link to every other site.

use std::collections::BTreeSet;

use crate::rejection::Rejection;
use crate::row::BucketExtras;
use crate::row::replication::{LINKS_MAX, ReplicationRule};
use crate::site::subject::SubjectKind;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// Refuses another shared bucket if its rules would exceed the limit. The buckets of other sites are never
/// refused, since their objects would stay unprotected; the status reports an excess.
pub(crate) fn check_room(reader: &dyn Reader, bucket: &str) -> Result<(), Rejection> {
    let entry = rows::site::get(reader, &SubjectKind::Bucket.named(bucket));
    if entry.is_some_and(|entry| entry.is_excluded()) {
        return Ok(());
    }
    check_room_for_any(reader)
}

pub(crate) fn check_room_for_any(reader: &dyn Reader) -> Result<(), Rejection> {
    let added = rows::site::peers(reader).iter().filter(|peer| !peer.is_pending).count();
    if added == 0 {
        return Ok(());
    }

    let links_of = |extras: &BucketExtras| {
        extras.replication.rules.iter().map(ReplicationRule::link).collect::<BTreeSet<_>>().len()
    };
    let all: Vec<BucketExtras> = rows::all(reader, &key::all(Prefix::BucketExtras));
    if all.iter().map(links_of).fold(added, usize::saturating_add) > LINKS_MAX {
        return Err(Rejection::TooManyLinks);
    }
    Ok(())
}
