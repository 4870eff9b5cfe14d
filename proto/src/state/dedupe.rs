//! Makes each command take effect once (I6). The response to a request ID is stored for as long as a
//! retry can use it, and a command past its deadline changes nothing. Expired responses are deleted, a
//! bounded number per log entry.

use std::ops::Bound;

use crate::command::profile::RepeatRule;
use crate::command::retries::RetryScope;
use crate::command::{Command, Operation};
use crate::planted::{self, PlantedFault};
use crate::rejection::{Rejection, Retry};
use crate::response::{RememberedAnswer, Response};
use crate::state::context::{ApplyResult, Context};
use crate::state::{clock, garbage, key, rows, tombstone};
use crate::stored::Stored;
use crate::tables::Tables;
use crate::time::TimeMs;

/// Expired rows that are deleted per command of an entry: as many as a command can add at most
/// (`CompleteUpload` adds two), so the backlog does not grow.
const EXPIRED_PER_COMMAND: usize = 2;

const BATCH_DELAY_MS: u64 = 1000;
const BATCH_COMMANDS: usize = 64;

/// How long the proposer of a new blob may still be waiting. A later duplicate finds the blob's row.
const PROPOSER_WAIT_MS: u64 = 60 * 1000;

/// Executes a command unless it was answered before or is past its deadline.
///
/// Step 5a: if the command brings bytes that have a row already, the same proposal was applied
/// before, and this one must neither change nor collect anything. Step 5b: if the bytes are new but
/// the request was answered, the sender has repeated its upload, and the new bytes become garbage.
pub(crate) fn once(
    context: &mut Context<'_>,
    command: &Command,
    execute: fn(&mut Context<'_>, &Command) -> ApplyResult,
) -> Response {
    if planted::is(PlantedFault::DedupeOff) {
        return execute(context, command).unwrap_or_else(Response::Rejected);
    }
    let digest = digest_of(&command.operation);
    let answered: Option<RememberedAnswer> =
        digest.and_then(|_| rows::get(context.tables, &key::answered(command.request)));
    // The digest must match, since another request may have used the same id.
    let repeated = answered.filter(|row| Some(row.digest) == digest && applies_to(row, command));
    let new_blob = command.operation.profile().new_blob;
    if let Some(new_blob) = new_blob
        && garbage::is_known(context.tables, new_blob)
    {
        if planted::is(PlantedFault::DedupeCollects) {
            garbage::discard_new(context, new_blob);
        }
        return repeated.map_or(Response::Rejected(Rejection::Unknown), |row| row.response);
    }
    if new_blob.is_none()
        && let Some(row) = repeated
    {
        return row.response;
    }
    if context.now > command.not_after {
        return Response::Rejected(Rejection::Expired);
    }
    if let (Some(new_blob), Some(row)) = (new_blob, &repeated) {
        garbage::discard_new(context, new_blob);
        return row.response.clone();
    }
    let response = execute(context, command).unwrap_or_else(Response::Rejected);
    if let Some(digest) = digest
        && is_final(&response)
    {
        remember(context, command, digest, &response);
    }
    response
}

/// A call with an idempotency key had no effect if it was rejected, so only the same proposal gets the
/// stored rejection. The deadline identifies that proposal.
fn applies_to(row: &RememberedAnswer, command: &Command) -> bool {
    let has_key = command.operation.retry_scope() == Some(RetryScope::IdempotencyKey);
    let is_rejection = matches!(row.response, Response::Rejected(_));

    !(has_key && is_rejection) || row.expires_at == command.not_after
}

/// When no retry can use the response any more.
fn expiry_of(context: &Context<'_>, command: &Command, response: &Response) -> TimeMs {
    let latest = context.now.plus_ms(context.settings.dedupe_ms);
    let has_blob = command.operation.profile().new_blob.is_some();
    let is_rejection = matches!(response, Response::Rejected(_));

    match command.operation.retry_scope() {
        Some(RetryScope::Proposal { .. }) if has_blob => context.now.plus_ms(PROPOSER_WAIT_MS),
        Some(RetryScope::Proposal { .. }) => command.not_after.min(latest),
        Some(RetryScope::IdempotencyKey) if is_rejection => command.not_after,
        Some(RetryScope::IdempotencyKey) | None => latest,
    }
}

fn remember(context: &mut Context<'_>, command: &Command, digest: [u8; 16], response: &Response) {
    let row_key = key::answered(command.request);
    let expires_at = expiry_of(context, command, response);
    if let Some(former) = rows::get::<RememberedAnswer>(context.tables, &row_key) {
        context.tables.delete(&key::expiry(former.expires_at, &row_key));
    }
    context.tables.put(key::expiry(expires_at, &row_key), Vec::new());
    let row = RememberedAnswer { digest, response: response.clone(), expires_at };
    rows::put(context.tables, row_key, &row);
}

/// Like [`delete_expired`], but lets rows accumulate, because a scan costs much more than a deletion.
pub(super) fn delete_expired_batch(tables: &mut dyn Tables, commands: usize) {
    let (now, expired_until) = clock::get(tables);
    if now >= expired_until.plus_ms(BATCH_DELAY_MS) {
        delete_expired(tables, commands.max(BATCH_COMMANDS));
    }
}

/// Deletes remembered answers that have expired, up to a limit that grows with `commands`.
pub fn delete_expired(tables: &mut dyn Tables, commands: usize) {
    let (now, expired_until) = clock::get(tables);
    let limit = commands.saturating_mul(EXPIRED_PER_COMMAND);
    // Starting where the last call stopped avoids the tombstones of the rows it deleted.
    let from = key::expiry(expired_until, &[]);
    let to = key::expiry(now, &[]);
    let expired: Vec<_> = tables
        .range(Bound::Included(&from), Bound::Excluded(&to))
        .take(limit)
        .map(|(row_key, _)| row_key)
        .collect();
    let mut reached = expired_until;
    for row_key in &expired {
        if let Some((at, target)) = key::split_expiry(row_key) {
            if !tombstone::postpone_expiry(tables, target, now) {
                tables.delete(target);
            }
            reached = at;
        }
        tables.delete(row_key);
    }
    if reached > expired_until {
        clock::put(tables, now, reached);
    }
}

/// Whether an answer is remembered. Rejections after which the same request may be tried again are
/// not.
fn is_final(response: &Response) -> bool {
    !matches!(response, Response::Rejected(rejection) if rejection.retry() == Retry::Again)
}

/// Identifies what the client asked for, without the fields that a retry may change. None: the
/// answer is not remembered.
fn digest_of(operation: &Operation) -> Option<[u8; 16]> {
    let has_key = operation.retry_scope() == Some(RetryScope::IdempotencyKey);
    let operation = operation.innermost();

    match operation.profile().repeat {
        RepeatRule::Harmless if !(has_key && operation.overwrites_setting()) => None,
        RepeatRule::ByDigest(digest) => Some(*digest),
        RepeatRule::Harmless | RepeatRule::Remembered => {
            let plain = operation.clone().without_generation();
            Some(xxhash_rust::xxh3::xxh3_128(&plain.encode()).to_be_bytes())
        }
    }
}
