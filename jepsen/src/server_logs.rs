//! Searches the servers' logs for panics and internal errors. A history cannot show them: a worker
//! survives its panic, and the checker treats a 500 as an unknown outcome.

use std::path::Path;

use crate::error::Error;

const FAILURE_SIGNS: &str = include_str!("../../tests/src/failure_signs.txt");

/// Logs are in the run's directory, or in that of a region or a source bucket directly below it.
const DEPTH_MAX: u8 = 1;

/// The first failure in each log of a run.
pub fn failures(dir: &Path) -> Result<Vec<String>, Error> {
    failures_below(dir, DEPTH_MAX)
}

fn failures_below(dir: &Path, depth: u8) -> Result<Vec<String>, Error> {
    let mut found = Vec::new();

    for entry in std::fs::read_dir(dir).map_err(Error::file("list", dir))? {
        let path = entry.map_err(Error::file("list", dir))?.path();

        if path.extension().is_some_and(|extension| extension == "log") {
            let bytes = std::fs::read(&path).map_err(Error::file("read", &path))?;
            let text = String::from_utf8_lossy(&bytes);
            let first = text.lines().find(|line| is_failure(line));
            found.extend(first.map(|line| format!("{}: {line}", path.display())));
        } else if depth > 0 && path.is_dir() {
            found.extend(failures_below(&path, depth - 1)?);
        }
    }
    Ok(found)
}

/// Whether the first reason for which a server stops is that its journal or tables had no space.
pub fn stops_for_space(log: &str) -> bool {
    const NO_SPACE: &str = "No space left on device";
    let Some(stop) = log.lines().find(|line| line.contains("this process stops")) else {
        return false;
    };

    // After a write fails in one thread, the tables tell all others only that they are poisoned.
    let were_tables_full =
        log.lines().any(|line| line.contains("fjall") && line.contains(NO_SPACE));
    stop.contains(NO_SPACE) || (stop.contains("Poisoned") && were_tables_full)
}

fn is_failure(line: &str) -> bool {
    let mut signs = FAILURE_SIGNS.lines().filter(|sign| !sign.is_empty() && !sign.starts_with('#'));
    signs.any(|sign| line.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_in_a_region_is_a_failure_and_a_503_is_not() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("eu")).unwrap();
        std::fs::write(dir.path().join("node-0.log"), r#"{"status":503}"#).unwrap();
        std::fs::write(dir.path().join("eu/node-0.log"), "ready\nthread 'a' panicked").unwrap();

        let found = failures(dir.path()).unwrap();

        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].ends_with("eu/node-0.log: thread 'a' panicked"), "{found:?}");
    }
}
