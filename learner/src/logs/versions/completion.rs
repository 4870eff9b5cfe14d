//! Makes the accesses of a key agree with its versions. Logs omit expirations, some omit the keys of a batch deletion,
//! and none has the uploads before its beginning.

use crate::logs::access::{Access, LoggedOperation};
use crate::logs::versions::link::{Link, LogTimes};

/// Returns how many versions it has added.
pub fn complete_accesses(
    object: u32,
    links: &mut [Link],
    accesses: &mut Vec<Access>,
    times: LogTimes,
) -> u64 {
    let mut is_kept: Vec<bool> =
        accesses.iter().map(|access| access.operation != LoggedOperation::Delete).collect();
    let mut added = Vec::new();
    let mut added_versions = 0;

    for index in 0..links.len() {
        let next_logged_s = links.get(index + 1).and_then(|next| {
            let begins = next.access.is_some() || next.is_missing_from_accesses(times);
            begins.then_some(next.version.written_s)
        });
        let link = &mut links[index];

        if let Some(place) = link.access {
            is_kept[place] = true;
            let size_bytes = accesses[place]
                .size_bytes()
                .or(link.version.size_bytes.filter(|_| !link.is_marker));
            accesses[place] = accesses[place].with_bytes(size_bytes, accesses[place].sent_bytes());
        } else if link.is_missing_from_accesses(times) {
            let listed = Access::new(link.version.written_s, object, LoggedOperation::Listed, 0);
            added.push(listed.with_bytes(link.version.size_bytes, None));
            added_versions += 1;
            link.version.has_accesses = true;
        }

        let end = link.end_as_current().filter(|(at_s, _)| *at_s <= times.last_s);
        if let Some((at_s, line)) = end
            && link.version.has_accesses
            && next_logged_s != Some(at_s)
        {
            let deletion = Access::new(at_s, object, LoggedOperation::Delete, line);
            added.push(deletion.with_bytes(link.version.size_bytes, None));
        }
    }

    let mut is_kept = is_kept.into_iter();
    accesses.retain(|_| is_kept.next() == Some(true));
    accesses.extend(added);
    accesses.sort_by_key(|access| (access.at_s(), access.line));
    added_versions
}

impl Link {
    /// Whether only an inventory shows a version that was current during the log.
    fn is_missing_from_accesses(&self, times: LogTimes) -> bool {
        let version = &self.version;
        let from_s = version.written_s.max(times.first_s);

        !self.is_marker
            && !version.has_accesses
            && !version.is_undated
            && version.written_s <= times.last_s
            && self.end_as_current().is_none_or(|(at_s, _)| at_s > from_s)
    }

    /// When a version was replaced or deleted, and the line by which that is ordered within its second.
    fn end_as_current(&self) -> Option<(u64, u32)> {
        let replaced = self.version.replaced_s.map(|at_s| (at_s, u32::MAX));
        let deleted = self.version.deleted_s.map(|at_s| (at_s, self.deleted_line));

        replaced.into_iter().chain(deleted).min().filter(|_| !self.is_marker)
    }
}
