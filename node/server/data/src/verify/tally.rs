//! Counts the findings that decide whether a check has failed, and whether deletions may begin after a recovery.

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{FindingKind, LetUnknownGoRequest, VerifySummary};

use crate::verify::Finding;

#[derive(Debug, Default)]
pub struct Tally {
    /// Blobs without a row, including the unexamined ones.
    pub unknown: u64,
    pub unexamined: u64,
    /// Why the first of them is unexamined.
    pub first_reason: String,
    /// Unknown blobs under Object Lock that are not salvaged.
    pub locked: u64,
    pub unlisted_backends: u64,
}

impl Tally {
    pub fn count(&mut self, finding: &Finding) {
        let is_about_backend = finding.backend_key.is_empty() && finding.unchecked_copies == 0;
        if finding.kind == FindingKind::Unreadable && is_about_backend {
            self.unlisted_backends += 1;
        }
        if matches!(finding.kind, FindingKind::Unswept | FindingKind::Orphan) {
            self.unknown += 1;
            self.locked += u64::from(finding.is_locked);
        }

        if !finding.unexamined_reason.is_empty() {
            self.unexamined += 1;
            if self.first_reason.is_empty() {
                self.first_reason.clone_from(&finding.unexamined_reason);
            }
        }
    }

    /// Fails unless the operator has accepted the loss of everything that was counted.
    pub fn ensure_accepted(&self, accepted: &LetUnknownGoRequest) -> Result<(), Error> {
        let Self { unknown, unexamined, first_reason, locked, unlisted_backends } = self;
        let refuse = |reason: String| Err(Error::Unmet(format!("nothing was deleted: {reason}")));

        if *unlisted_backends > 0 {
            return refuse(format!(
                "{unlisted_backends} backend(s) do not answer, so their blobs are not listed; \
                 bring them back online, or remove them with `vaultaire backend remove NAME \
                 --lost`"
            ));
        }
        if *unexamined > accepted.unexamined_max {
            return refuse(format!(
                "{unexamined} blob(s) could not be examined, and may hold the only copies of \
                 objects (the first: {first_reason}); remove the causes that `vaultaire cluster \
                 reconcile` lists, or discard these blobs with --accept-loss"
            ));
        }
        if unexamined + locked > accepted.unexamined_max {
            return refuse(format!(
                "{locked} blob(s) are under Object Lock and not salvaged; salvage all versions of their keys \
                 from oldest to newest, since each becomes the current one, with \
                 `vaultaire cluster salvage s3://BUCKET/KEY --content ID --replace-older`. If a client has \
                 written to a key since, then restore its version with a copy. Or discard \
                 them with --accept-loss {}",
                unexamined + locked
            ));
        }
        match accepted.unknown_max.filter(|max| unknown > max) {
            Some(max) => {
                refuse(format!("{unknown} blob(s) are unknown, and --discard accepts {max}"))
            }
            None => Ok(()),
        }
    }
}

/// The number of findings, without the keys that a sweep will still delete.
pub fn problem_count(summary: &VerifySummary) -> u64 {
    [
        summary.orphans,
        summary.dangling,
        summary.checksum_mismatches,
        summary.size_mismatches,
        summary.unreadable,
        summary.inconsistent,
    ]
    .into_iter()
    .fold(0, u64::saturating_add)
}
