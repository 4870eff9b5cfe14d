//! Fills in missing object sizes. All accesses to a version share one size, which any of them may
//! contain. Otherwise it comes from an inventory, from the parts of its upload, or from the largest read.

use crate::logs::access::{Access, ByteCount, LoggedOperation};
use crate::logs::read_options::LogDialect;
use crate::logs::read_stats::ReadStats;

/// Completes the accesses of one object, in time order. In a provider's log, versions of unknown
/// size are left out.
pub fn fill_in(
    accesses: &mut Vec<Access>,
    stored_bytes: Option<u64>,
    dialect: LogDialect,
    stats: &mut ReadStats,
) {
    let mut versions = accesses.chunk_by_mut(continues).peekable();
    let mut is_first = true;
    while let Some(version) = versions.next() {
        // An inventory knows only the last version.
        let stored_bytes = stored_bytes.filter(|_| versions.peek().is_none());
        let known = match dialect {
            // In our own format, a line does not take its size from other lines.
            LogDialect::Contract => stored_bytes,
            LogDialect::Provider => size_bytes(version).or(stored_bytes),
        };
        complete_version(version, known, is_first, (dialect, &mut *stats));
        // If this version is left out, the next one counts as the first.
        is_first &= version[0].requests == 0;
    }
    accesses.retain(|access| access.requests > 0);
}

/// Gives each multipart upload without a known size the sum of its parts, which `uploaded_bytes` finds by the time of
/// its completion.
pub fn take_from_parts(
    accesses: &mut [Access],
    stored_bytes: Option<u64>,
    uploaded_bytes: impl Fn(u64) -> Option<u64>,
) {
    let mut versions = accesses.chunk_by_mut(continues).peekable();

    while let Some(version) = versions.next() {
        let is_listed = stored_bytes.is_some() && versions.peek().is_none();
        let is_upload = version[0].operation == LoggedOperation::Put;
        if !is_upload || is_listed || size_bytes(version).is_some() {
            continue;
        }

        // The first parts may be older than the log.
        let reads = version.iter().filter_map(Access::sent_bytes);
        let bytes = uploaded_bytes(version[0].at_s()).map(|bytes| reads.fold(bytes, u64::max));
        version[0].size = ByteCount::new(bytes);
    }
}

/// A version ends with a DELETE or before the next version.
fn continues(one: &Access, next: &Access) -> bool {
    one.operation != LoggedOperation::Delete && !next.operation.begins()
}

fn size_bytes(version: &[Access]) -> Option<u64> {
    version.iter().find_map(Access::size_bytes)
}

fn complete_version(
    version: &mut [Access],
    known: Option<u64>,
    is_first: bool,
    (dialect, stats): (LogDialect, &mut ReadStats),
) {
    // S3 accepts a DELETE of a missing object, which needs no size.
    let is_needed = is_first || version[0].operation != LoggedOperation::Delete;
    let size_bytes = match (known, dialect) {
        (Some(known), _) => known,
        // An object that is gone is in no inventory, and one such line must not refuse a whole table.
        (None, LogDialect::Contract) => match version[0].sent_bytes() {
            Some(sent)
                if version[0].operation == LoggedOperation::Get
                    && version[0].size_bytes().is_none() =>
            {
                let told = size_bytes(version);
                stats.guessed += u64::from(told.is_none());
                told.or_else(|| version.iter().filter_map(Access::sent_bytes).max()).unwrap_or(sent)
            }
            _ => return,
        },
        (None, LogDialect::Provider) if !is_needed => return,
        (None, LogDialect::Provider) => match version.iter().filter_map(Access::sent_bytes).max() {
            Some(most) => {
                stats.guessed += 1;
                most
            }
            None => {
                stats.sizeless += version.len() as u64;
                version.iter_mut().for_each(|access| access.requests = 0);
                return;
            }
        },
    };
    for access in version.iter_mut().filter(|access| access.size_bytes().is_none()) {
        access.size = ByteCount::new(Some(size_bytes));
    }
}
