//! The end of a benchmark program: it prints its result as a line of JSON, or the error.

pub mod names;

use std::io::Write;
use std::process::ExitCode;

use serde_json::Value;

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The smallest of these sorted numbers that is at least as large as this share of them.
pub fn rank(sorted: &[u32], share: f64) -> u32 {
    let at = (sorted.len() as f64 * share) as usize;
    sorted.get(at.min(sorted.len().saturating_sub(1))).copied().unwrap_or(0)
}

pub fn print_result(found: Result<Value, Error>) -> ExitCode {
    let written =
        found.and_then(|line| writeln!(std::io::stdout().lock(), "{line}").map_err(Error::from));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If stderr is closed, the error can be reported nowhere.
            let _ = writeln!(std::io::stderr().lock(), "error: {error}");
            ExitCode::FAILURE
        }
    }
}
