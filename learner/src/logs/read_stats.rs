//! Counts the lines that were skipped or implausible while reading an access log, and turns the counts into warnings.

use serde::Serialize;

use crate::logs::access::{Access, LoggedOperation};
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::reasons::SkipReasons;

/// A log is incomplete if more than this part of its requests are of unknown kinds.
const UNKNOWN_PART: u64 = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReadStats {
    /// None: the format of the log does not identify it.
    #[serde(skip)]
    pub provider: Option<&'static str>,
    pub lines: u64,
    /// Lines that are not valid accesses and were skipped.
    pub garbage: u64,
    pub first_garbage: Option<String>,
    pub garbage_reasons: SkipReasons,
    /// Files in the log's folder that are not logs, such as a README.
    pub foreign_files: u64,
    pub first_foreign_file: Option<String>,
    /// Requests that were logged more than once and are counted once.
    pub copies: u64,
    /// Tables that are there twice and were read once.
    pub copied_files: u64,
    pub first_copied_file: Option<String>,
    /// All reads, and the reads of non-empty objects that sent no bytes.
    pub reads: u64,
    pub empty_reads: u64,
    /// Whether the provider logs reads only on request, and the log has no read, listing or HEAD request.
    #[serde(skip)]
    pub is_write_only: bool,
    /// Lines with an earlier time than the line before, in formats where that should not happen.
    pub backwards: u64,
    /// Whether all times are on the first day of 1970, as happens if they are a spreadsheet's day numbers.
    pub is_of_1970: bool,
    /// Requests that failed, or that neither read, write nor delete an object.
    pub ignored: u64,
    /// Requests of unknown kinds, which were skipped.
    pub unknown: u64,
    pub first_unknown: Option<String>,
    /// Moves by the provider's lifecycle rules. They count towards the current bill; simulated policies make their
    /// own moves.
    pub transitions: u64,
    /// Deletions of current objects by those rules.
    #[serde(skip)]
    pub expirations: u64,
    /// Requests that delete objects without naming them.
    pub keyless: u64,
    /// Deletions of a version ID that no upload or inventory has, and that could have meant another version of the key.
    pub guessed_deletions: u64,
    /// Versions of unknown size, for which the largest read was taken.
    pub guessed: u64,
    /// Accesses left out because the size of their object is unknown.
    pub sizeless: u64,
    /// Reads that sent more than the whole object.
    pub oversent: u64,
    /// Reads of objects that were deleted and not written again.
    pub revived: u64,
    /// Objects of the inventory whose PUT is not in the log.
    pub listed: u64,
    /// Objects of the inventory in a storage class that neither AWS nor a built-in price book has.
    pub unknown_classes: u64,
    pub first_unknown_class: Option<String>,
    pub inventory: InventoryStats,
}

impl ReadStats {
    /// Counts implausible reads. `accesses` are those of one object in time order, not yet joined.
    pub fn count_oddities(&mut self, accesses: &[Access]) {
        let (mut size_bytes, mut is_gone) = (None, false);
        for access in accesses {
            if access.operation.begins() || size_bytes.is_none() {
                size_bytes = access.size_bytes();
            }
            if access.operation == LoggedOperation::Get {
                self.reads += 1;
                self.empty_reads +=
                    u64::from(access.sent_bytes() == Some(0) && size_bytes > Some(0));
                self.revived += u64::from(is_gone);
                self.oversent +=
                    u64::from(size_bytes.is_some() && access.sent_bytes() > size_bytes);
            }
            is_gone = access.operation == LoggedOperation::Delete;
        }
    }

    /// Whether reads that the log does not show could decide a recommendation.
    pub fn may_lack_reads(&self) -> bool {
        self.is_write_only || self.has_many_unknown()
    }

    pub fn has_many_unknown(&self) -> bool {
        self.unknown * UNKNOWN_PART > self.lines
    }

    /// Whether the log may understate the reads of a bucket.
    pub fn may_lack_reads_of(&self, bucket: &str) -> bool {
        self.may_lack_reads()
            || self.inventory.late_buckets.contains_key(bucket)
            || self.inventory.unlogged_buckets.contains(bucket)
    }

    /// Warnings for the reader of the results. Empty: the log is fine.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(line) = &self.first_garbage {
            warnings.push(format!(
                "{} of {} lines are not accesses and were skipped, {}; the first is {line:?}",
                self.garbage, self.lines, self.garbage_reasons
            ));
        }
        if let Some(path) = &self.first_foreign_file {
            warnings.push(format!(
                "{} files are not logs and were skipped; the first is {path}",
                self.foreign_files
            ));
        }
        if self.copies > 0 {
            warnings.push(format!(
                "{} requests were logged more than once, by their ids, and are counted once",
                self.copies
            ));
        }
        if let Some(path) = &self.first_copied_file {
            warnings.push(format!(
                "{} files are copies of others and count once; the first is {path}",
                self.copied_files
            ));
        }
        if self.empty_reads * 2 > self.reads {
            warnings.push(format!(
                "{} of {} reads sent no bytes, so that reading seems to be free in every tier: does the log lack the bytes that were sent?",
                self.empty_reads, self.reads
            ));
        }
        if self.backwards > 0 {
            warnings.push(format!(
                "{} lines were earlier than the one before; they were sorted",
                self.backwards
            ));
        }
        if self.is_of_1970 {
            warnings.push(
                "all times are on the first day of 1970: are they seconds, and not the day numbers of a spreadsheet?"
                    .to_owned(),
            );
        }
        if let Some(kind) = &self.first_unknown {
            warnings.push(format!(
                "{} of {} lines are requests of a kind that is not known and were skipped; the first is {kind:?}",
                self.unknown, self.lines
            ));
        }
        if self.keyless > 0 {
            warnings.push(format!(
                "{} requests deleted objects without saying which; these are charged as if they were still there",
                self.keyless
            ));
        }
        if self.guessed_deletions > 0 {
            warnings.push(format!(
                "{} deletions name a version ID that no upload or inventory has, so versions were \
                 matched by size and order; an inventory with all versions from the end of the log \
                 makes that more exact",
                self.guessed_deletions
            ));
        }
        if self.guessed > 0 {
            warnings.push(format!(
                "the size of {} versions is unknown, so the largest read is used instead; an \
                 inventory gives exact sizes",
                self.guessed
            ));
        }
        if self.is_write_only {
            warnings.push(
                "the log has only writes and deletions, so no rule with retrieval fees is recommended: enable the logging of reads".to_owned(),
            );
        }
        if self.has_many_unknown() {
            warnings.push(
                "the requests of unknown kinds may be reads, so no rule with retrieval fees is recommended".to_owned(),
            );
        }
        if self.sizeless > 0 {
            warnings.push(format!(
                "{} accesses were left out, because the object size is unknown; the costs are too low \
                 and the savings may be too high, unless you add inventories that list these objects, \
                 such as one from the start of the log",
                self.sizeless
            ));
        }
        if self.oversent > 0 {
            warnings.push(format!(
                "{} reads sent more bytes than their object has; they are charged as they stand: is that what one request sent?",
                self.oversent
            ));
        }
        if self.revived > 0 {
            warnings.push(format!(
                "{} reads came after their object was deleted, which is charged as being there again: does the log lack a PUT?",
                self.revived
            ));
        }
        warnings.extend(self.inventory.warnings());
        if let Some(name) = &self.first_unknown_class {
            warnings.push(format!(
                "{} objects of the inventory are in a storage class that no built-in price book has; the first is {name:?}: does your own book have it?",
                self.unknown_classes
            ));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_hardly_be_is_told() {
        use LoggedOperation::{Delete, Get, Put};
        let access = |(operation, size_bytes, sent_bytes)| {
            Access::new(9, 0, operation, 1).with_bytes(size_bytes, sent_bytes)
        };
        let warnings = |of_object: &[_]| {
            let mut stats = ReadStats::default();
            stats.count_oddities(&of_object.iter().copied().map(access).collect::<Vec<_>>());
            stats.warnings().join("\n")
        };
        let odd = warnings(&[
            (Put, Some(5), None),
            (Get, None, Some(6)),
            (Get, Some(9), Some(5)),
            (Delete, None, None),
            (Get, Some(5), None),
            (Get, Some(5), None),
        ]);
        assert!(odd.contains("1 reads sent more bytes than their object has"), "{odd}");
        assert!(odd.contains("1 reads came after their object was deleted"), "{odd}");
        let usual = [
            (Get, Some(5), Some(5)),
            (Delete, None, None),
            (Put, Some(9), None),
            (Get, None, Some(9)),
        ];
        assert_eq!(warnings(&usual), "");
    }
}
