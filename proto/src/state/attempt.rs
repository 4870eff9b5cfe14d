//! Rejects an attempt of an S3 call that arrives after its own retry.
//!
//! A stalled node can hold a request while the client times out, retries elsewhere and writes again.
//! Executing the first attempt then would undo the later write. Processes can share an invocation ID,
//! so a match proves nothing: the attempt gets an error that clients retry, and never a stored response.

use crate::command::Command;
use crate::command::retries::{Attempt, LatestRetry};
use crate::rejection::Rejection;
use crate::state::context::Context;
use crate::state::{garbage, key, rows};

/// A signature is valid for 15 minutes. The rest allows for a client's clock that is ahead.
const RETRY_KEPT_MS: u64 = 20 * 60 * 1000;

pub(super) fn of(command: &Command) -> Option<Attempt> {
    command.operation.retry_scope()?.attempt()
}

/// Rejects a late attempt, and records a retry.
pub(super) fn admit(context: &mut Context<'_>, command: &Command) -> Result<(), Rejection> {
    let Some(attempt) = of(command) else { return Ok(()) };
    let row_key = key::latest_retry(attempt.call);
    let latest: Option<LatestRetry> = rows::get(context.tables, &row_key);

    // A process that starts after the retry cannot have signed before it.
    if latest.is_some_and(|row| attempt.number < row.number && attempt.signed_at < row.signed_at) {
        if let Some(new_blob) = command.operation.profile().new_blob {
            garbage::discard_new(context, new_blob);
        }
        return Err(Rejection::LateAttempt);
    }

    // First attempts are nearly all requests, and leave no row.
    if attempt.is_retry() {
        let Attempt { mut number, mut signed_at, .. } = attempt;
        let expires_at = context.now.plus_ms(RETRY_KEPT_MS);

        // The slow retry of another process must not end the protection of this one's.
        if let Some(former) = latest {
            number = number.max(former.number);
            signed_at = signed_at.max(former.signed_at);
            context.tables.delete(&key::expiry(former.expires_at, &row_key));
        }
        context.tables.put(key::expiry(expires_at, &row_key), Vec::new());
        rows::put(context.tables, row_key, &LatestRetry { number, signed_at, expires_at });
    }
    Ok(())
}
