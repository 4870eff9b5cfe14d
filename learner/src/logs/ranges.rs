//! Joins range requests, as video players and parallel downloads send them, into one read.
//!
//! Partial reads of one version within 10 minutes become one read with all their bytes and
//! requests, as each request is paid for. A joined read never exceeds the object and never spans
//! midnight, when objects may move, so it costs the same as its requests.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::logs::access::{Access, ByteCount, LoggedOperation};

/// How long after the first request others can belong to the same read.
pub const MERGED_WITHIN_S: u64 = 600;

/// Joins the range requests of one object. Accesses are ordered by time, and the first one of each
/// version has its size.
pub fn fold(accesses: &mut Vec<Access>) {
    let mut kept = 0;
    // The index of the partial read that the next one may join.
    let mut open: Option<usize> = None;
    let mut size_bytes = None;
    for index in 0..accesses.len() {
        let access = accesses[index];
        if access.operation != LoggedOperation::Get {
            (open, size_bytes) = (None, None);
        }
        size_bytes = size_bytes.or(access.size_bytes());
        if access.operation == LoggedOperation::Delete {
            size_bytes = None;
        }
        if access.operation == LoggedOperation::Get && is_ranged(&access, size_bytes) {
            let both = open.and_then(|open| merged(&accesses[open], &access, size_bytes));
            if let (Some(both), Some(open)) = (both, open) {
                accesses[open] = both;
                continue;
            }
            open = Some(kept);
        }
        accesses[kept] = access;
        kept += 1;
    }
    accesses.truncate(kept);
}

fn is_ranged(access: &Access, size_bytes: Option<u64>) -> bool {
    access.is_part() || access.sent_bytes().zip(size_bytes).is_some_and(|(sent, size)| sent < size)
}

/// The two as one read. None: they are separate.
fn merged(first: &Access, next: &Access, size_bytes: Option<u64>) -> Option<Access> {
    let (from_s, to_s) = (first.at_s(), next.at_s());
    let requests = first.requests.checked_add(next.requests)?;
    if to_s - from_s > MERGED_WITHIN_S || from_s / DAY_S != to_s / DAY_S {
        return None;
    }
    if first.is_server_side() != next.is_server_side() || first.is_inside() != next.is_inside() {
        return None;
    }
    // The length of these parts is unknown. Together they are taken to be at most the object.
    if first.is_part() && next.is_part() {
        return Some(Access { requests, ..*first });
    }
    let sent = first.sent_bytes()?.checked_add(next.sent_bytes()?)?;
    let fits = size_bytes.is_some_and(|size| sent <= size);
    fits.then(|| Access { requests, sent: ByteCount::new(Some(sent)), ..*first })
}
