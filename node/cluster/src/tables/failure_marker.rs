//! Records on disk that the metadata tables have failed, so that the next start verifies their files.

use std::fs::File;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// Exists from a failure of the tables until all their files have been verified.
pub const FAILURE_MARKER: &str = "failed";

static OPEN_TABLES: Mutex<Option<PathBuf>> = Mutex::new(None);

pub fn report_failures_to(directory: &Path) {
    *OPEN_TABLES.lock() = Some(directory.to_owned());
}

/// The process is about to abort, so an error cannot be handled.
pub fn report_failure() {
    if let Some(directory) = &*OPEN_TABLES.lock() {
        _ = File::create(directory.join(FAILURE_MARKER));
    }
}
