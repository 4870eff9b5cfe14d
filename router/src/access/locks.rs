//! The permissions of Object Lock: to bypass governance retention, and to see the locks of a version.

use vaultaire_proto::row::Bucket;

use crate::access::{self, Existing, Wanted};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::object_lock::{BYPASS, HOLD, MODE, UNTIL};
use crate::reply::Reply;

/// Whether the sender asks to end retentions of the governance mode, and may do so.
pub async fn bypasses_governance(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<bool, Error> {
    let asked = wanted.call.header(BYPASS).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    if !asked || bucket.rules.lock.is_none() {
        return Ok(false);
    }
    let wanted = Wanted { actions: &["s3:BypassGovernanceRetention"], ..wanted };
    access::check(ctx, bucket, wanted).await?;
    Ok(true)
}

/// Marks a response whose lock headers may have been removed, whether or not the object has locks.
/// Only callers within the process see it.
#[derive(Clone, Copy, Debug)]
pub struct LocksHidden;

/// Marks a response of a source bucket that may have Object Lock. It omits the locks that the cluster's key may not read.
#[derive(Clone, Copy, Debug)]
pub struct LocksUnconfirmed;

/// Whether [`hide_unpermitted`] has anything to decide about a response to GET or HEAD.
pub fn may_need_hiding(call: &Call, bucket: &Bucket, reply: &Reply) -> bool {
    let has_locks = [MODE, UNTIL, HOLD].iter().any(|name| reply.headers().contains_key(*name));
    has_locks || call.identity.is_local && bucket.rules.lock.is_some()
}

/// Removes the lock headers that the sender has no permission to read, as S3 does.
pub async fn hide_unpermitted(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    existing: Existing<'_>,
    reply: &mut Reply,
) -> Result<(), Error> {
    const NEEDED: [(&[&str], &[&str]); 2] =
        [(&["s3:GetObjectRetention"], &[MODE, UNTIL]), (&["s3:GetObjectLegalHold"], &[HOLD])];

    for (actions, headers) in NEEDED {
        let wanted = Wanted { actions, existing, ..Wanted::of(call) };
        if access::refusal(ctx, bucket, wanted).await?.is_some() {
            for name in headers {
                reply.headers_mut().remove(*name);
            }
            reply.extensions_mut().insert(LocksHidden);
        }
    }
    Ok(())
}
