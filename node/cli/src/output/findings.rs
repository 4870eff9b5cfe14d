//! Prints the progress and findings of a comparison of metadata and backends, for `verify`, `cluster reconcile` and
//! `cluster salvage`.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::output::{Output, bare, line, print_note};

const LINE_EVERY: Duration = Duration::from_secs(10);

const BAR: &str = "{msg} {wide_bar} {pos}/{len} blobs, {per_sec}, {eta} left";

/// A bar on a terminal, and a line now and then in a log.
pub struct Progress {
    bar: ProgressBar,
    /// None: the output is JSON, or the bar is visible.
    line_at: Option<Instant>,
    phase: admin::VerifyPhase,
}

impl Progress {
    pub fn new(output: Output) -> Self {
        let is_logged = output == Output::People && !output.is_watched();
        let line_at = is_logged.then(|| Instant::now() + LINE_EVERY);
        Self { bar: output.bar(BAR, 0), line_at, phase: admin::VerifyPhase::Unspecified }
    }

    pub fn show(&mut self, progress: &admin::VerifyProgress) {
        let (step, done) = match progress.phase() {
            admin::VerifyPhase::Catalog => ("1/3 bytes", progress.blobs),
            admin::VerifyPhase::Versions => ("2/3 versions", progress.named_copies),
            admin::VerifyPhase::Backends => ("3/3 keys", progress.listed_keys),
            admin::VerifyPhase::Unspecified => return,
        };
        if std::mem::replace(&mut self.phase, progress.phase()) != progress.phase() {
            self.bar.reset();
            self.bar.set_message(step);
        }
        let total = progress.total_objects.max(done);
        self.bar.set_length(total);
        self.bar.set_position(done);
        if self.line_at.is_some_and(|at| at <= Instant::now()) {
            self.line_at = Some(Instant::now() + LINE_EVERY);
            print_note(&format!("{step}: {done} of {total} blobs"));
        }
    }

    /// Prints a line above the bar.
    pub fn line(&self, text: &str) -> Result<(), Error> {
        self.bar.suspend(|| line(text))
    }

    pub fn finish(self) {
        self.bar.finish_and_clear();
    }
}

/// The backend, and the blob's key unless the finding concerns the whole backend.
pub fn place(finding: &admin::VerifyFinding) -> String {
    let backend = bare(&finding.backend);
    match finding.backend_key.as_str() {
        "" => backend.to_owned(),
        key => format!("{backend} {key}"),
    }
}

pub fn finding_to_json(finding: &admin::VerifyFinding) -> Value {
    json!({
        "kind": kind(finding),
        "backend": bare(&finding.backend),
        "backend_key": finding.backend_key,
        "bucket": bare(&finding.bucket),
        "object_key": finding.object_key,
        "version_id": finding.version_id,
        "detail": finding.detail,
        "unchecked_copies": finding.unchecked_copies,
        "written_ms": finding.written_ms,
        "size_bytes": finding.size_bytes,
        "unexamined_reason": finding.unexamined_reason,
    })
}

pub fn kind(finding: &admin::VerifyFinding) -> &'static str {
    match finding.kind() {
        admin::FindingKind::Orphan => "orphan",
        admin::FindingKind::Unswept => "unswept",
        admin::FindingKind::FoundAgain => "found_again",
        admin::FindingKind::Dangling => "dangling",
        admin::FindingKind::ChecksumMismatch => "checksum_mismatch",
        admin::FindingKind::SizeMismatch => "size_mismatch",
        admin::FindingKind::Unreadable => "unreadable",
        admin::FindingKind::Inconsistent => "inconsistent",
        admin::FindingKind::Unspecified => "unknown",
    }
}

/// The most differences in the JSON output. All are counted.
pub const FINDINGS_MAX: usize = 1000;
